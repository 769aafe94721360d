#!/bin/sh
# compiler.sh
#	What a build needs, as the documentation says: with the network, as root.

# This layer stays from run to run, and the last run may have been interrupted.
dpkg --configure -a
apt-get update
apt-get install -y --no-install-recommends make git ccache lintian ca-certificates
cd /sources || exit
# build.sh runs the other command of this block.
eval "$(test/deploy/pages/block.sh packages.md 'make deb' | sed '/^make deb$/d; s/sudo //g')"
id builder >/dev/null 2>&1 || useradd --create-home builder
install -d -m 1777 /var/cache/ccache
