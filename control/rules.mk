# rules.mk
#	  Packages, release archives and the manual as a site; see docs/packages.md.
#
##
## Packages and manual
##   docs              build the manual as a site in build/site
##   deb               build Debian packages in build/deb
##   dist              build the release archives of the last commit in build/dist

docs:
	@MKDOCS=1 test/install-deps.sh
	@control/site.sh

deb:
	@PACKAGING=1 test/install-deps.sh
	@control/deb.sh

dist:
	@control/dist.sh

.PHONY: docs deb dist
