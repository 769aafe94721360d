#!/bin/sh
# install.sh
#	Installs the packages on a minimal Debian system as docs/packages.md describes.  Runs as root, with
#	network access.

cd /built || exit
eval "$(/sources/test/deploy/pages/block.sh packages.md 'create_main_cluster' |
	sed 's/sudo //g; s/install -y/& --no-install-recommends/')"
