#!/bin/sh
# ansible_setup.sh
#	Installs what ansible.sh needs on its hosts and its control node.  Runs as root, with the network.

apt-get update
apt-get install -y --no-install-recommends systemd systemd-sysv dbus adduser sudo openssh-server openssh-client \
	python3-apt ansible-core ansible-lint
apt-get install -y --download-only pgbackrest postgresql-15-hypopg
rm -f /usr/sbin/policy-rc.d

# All hosts share this system image, so one SSH key gives the control node access to all of them.
if [ ! -e /root/.ssh/id_ed25519 ]; then
	ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
	cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
	echo "10.0.0.* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
fi
systemctl mask apt-daily.timer apt-daily-upgrade.timer

# The hosts have no network, so the role must find the package lists up to date.
mkdir -p /var/lib/apt/periodic
touch /var/lib/apt/periodic/update-success-stamp
