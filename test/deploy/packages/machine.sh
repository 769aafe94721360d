#!/bin/sh
# machine.sh
#	A Debian that boots, with what the packages depend on: with the network, as root.

apt-get update
apt-get install -y --no-install-recommends systemd systemd-sysv dbus adduser
# Where services may start.
rm /usr/sbin/policy-rc.d
