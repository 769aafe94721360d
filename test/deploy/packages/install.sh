#!/bin/sh
# install.sh
#	Installs the packages on a bare Debian as docs/packages.md says: with the network, as root.

cd /built || exit
eval "$(/sources/test/deploy/pages/block.sh packages.md 'create_main_cluster' |
	sed 's/sudo //g; s/install -y/& --no-install-recommends/; s/postgresql-15-/postgresql-[0-9][0-9]-/')"
