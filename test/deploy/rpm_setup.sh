#!/bin/sh
# rpm_setup.sh
#	Installs what rpm.sh needs.  Runs as root, with the network.

apt-get update
apt-get install -y --no-install-recommends rpm rpmlint
