# rules.mk
#	  Packages, release archives and the manual as a site; see docs/packages.md.
#
##
## Packages and manual
##   docs              build the manual as a site in build/site
##   command-reference renew docs/command.md from the --help texts and option tables
##   deb               build Debian packages in build/deb
##   dist              build the release archives of the last commit in build/dist
##   freeze-sql        store the assembled update script of a release in control, with its checksum
##   version           copy the version in control/pg_quorum.control to the chart, the RPM and the image tags

docs:
	@MKDOCS=1 test/install-deps.sh
	@control/site.sh

command-reference: build/bin/pg_quorum
	@perl src/bin/reference.pl $< <docs/command.md >build/command.md && cp build/command.md docs/command.md

deb:
	@PACKAGING=1 test/install-deps.sh
	@control/deb.sh

dist:
	@control/dist.sh

freeze-sql: $(UPDATE_SQL)
	@[ -n '$<' ] || { echo 'the SQL objects of $(BIN_VERSION) are already frozen' >&2; exit 1; }
	cp $< control
	sha256sum control/$(<F) >>test/release/sql.sha256
	perl control/update/assemble.pl --digests $(BIN_VERSION) >control/update/released.txt
	sed -i '/^ \*\//q' control/update/handwritten.sql

version:
	@control/version.sh

.PHONY: docs command-reference deb dist freeze-sql version
