#!/bin/sh
# compiler.sh
#	Installs the build dependencies as docs/packages.md describes.  Runs as root, with network access.

# This file system layer is reused, so finish any installation that an earlier run left incomplete.
dpkg --configure -a
apt-get update
apt-get install -y --no-install-recommends make git ccache lintian ca-certificates
cd /sources || exit
# Run the manual's block without "make deb", which build.sh runs later.
eval "$(test/deploy/pages/block.sh packages.md 'make deb' | sed '/^make deb$/d; s/sudo //g')"
id builder >/dev/null 2>&1 || useradd --create-home builder
install -d -m 1777 /var/cache/ccache
