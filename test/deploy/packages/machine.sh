#!/bin/sh
# machine.sh
#	Installs systemd and the other packages that make a test host bootable.  Runs as root, with network
#	access.

apt-get update
apt-get install -y --no-install-recommends systemd systemd-sysv dbus adduser
# The hosts have no network, and docs/production.md installs these.
apt-get install -y --no-install-recommends --download-only pgbackrest cron
# Allow packages to start their services.
rm /usr/sbin/policy-rc.d
