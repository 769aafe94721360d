# rules.mk
#	  Packages and release archives; see docs/packages.md.
#
##
## Packages
##   deb               build Debian packages in build/deb
##   dist              build the release archives of the last commit in build/dist

deb:
	@PACKAGING=1 test/install-deps.sh
	@control/deb.sh

dist:
	@control/dist.sh

.PHONY: deb dist
