# pg_quorum: a PGXS extension, with the programs pg_quorum and pg_quorum_witness.
#
#   make && sudo make install       build and install; PG_CONFIG=... selects the installation
#   make installcheck               run the SQL tests against a running server
#   sudo make drill                 start three servers, kill the leader and watch the failover
#   sudo make test                  run every test
#   make deb, make dist             build Debian packages in build/deb, release archives in build/dist
#
# test/rules.mk defines and lists all test targets.

PG_CONFIG ?= pg_config
CC = gcc
ifneq ($(word 2,$(PG_CONFIG)),)
override PG_CONFIG := $(shell control/pg_config.sh '$(subst ','\'',$(PG_CONFIG))')
endif
export PG_CONFIG

# What root makes here for a user, with sudo, is that user's: otherwise his next make would be refused.
give_back = [ -z "$$SUDO_UID" ] || [ "$$(stat -c %u .)" != "$$SUDO_UID" ] || find . -xdev -user root -exec chown -h "$$SUDO_UID:$$SUDO_GID" {} +

all:

MODULE_big = pg_quorum
CORE_SRC = $(sort $(wildcard src/core/*.c))
NET_SRC = $(sort $(wildcard src/net/*.c))
HTTP_SRC = $(sort $(wildcard src/http/*.c))
SHARED_SRC = $(sort $(wildcard src/shared/*.c))
PG_SRC = $(sort $(wildcard src/pg/*.c src/pg/*/*.c src/features/*/*.c))
SRC_HEADERS = $(sort $(wildcard src/core/*.h src/net/*.h src/http/*.h src/shared/*.h src/pg/*.h src/pg/*/*.h src/features/*/*.h))
OBJS = $(CORE_SRC:.c=.o) $(NET_SRC:.c=.o) $(HTTP_SRC:.c=.o) $(SHARED_SRC:.c=.o) $(PG_SRC:.c=.o)

EXTENSION = control/pg_quorum
DATA = $(sort $(wildcard control/pg_quorum--*.sql))
REGRESS = $(sort $(patsubst sql/%.sql,%,$(wildcard sql/*.sql)))

BIN_VERSION := $(shell sed -n "s/^default_version = '\(.*\)'/\1/p" control/pg_quorum.control)
# A changed header compiles the files that include it.
DEPENDENCIES = -MMD -MP
# Last comes the directory of libpq: its pg_config.h may be that of a newer release.
PG_CPPFLAGS = $(DEPENDENCIES) -Isrc -Isrc/pg -Ibuild/http -idirafter $(shell $(PG_CONFIG) --includedir) -DPGQ_VERSION='"$(BIN_VERSION)"'
OPENSSL_LIBS = -lssl -lcrypto
# Calls within the library go straight there: some of them are made for every statement.
SHLIB_LINK += -Wl,-Bsymbolic-functions $(libpq) $(OPENSSL_LIBS)
# What an older minor release has not got shows here, not when the library is loaded.
PG_CFLAGS = -Werror=implicit-function-declaration
ifeq ($(WERROR),1)
PG_CFLAGS += -Wall -Wextra -Werror
# the server's own headers are not ours to judge
PG_CPPFLAGS += -isystem $(shell $(PG_CONFIG) --includedir-server)
endif
EXTRA_CLEAN = $(OBJS:.o=.d) build tmp_check tmp_regress results regression.diffs regression.out log

# No bitcode for the JIT: nothing here is called per row, and clang need not be there.
override with_llvm = no

PGXS := $(wildcard $(shell $(PG_CONFIG) --pgxs 2>/dev/null))
ifneq ($(PGXS),)
include $(PGXS)

# What is installed names no link of the build: pg_config.sh makes one for a path with a blank.
# For the shell, between single quotes.
lasting = $(subst ','\'',$(subst $(CURDIR)/build/postgresql/,$(shell readlink build/postgresql)/,$(1)))
rpathdir = $(call lasting,$(libdir))
ifneq ($(and $(DESTDIR),$(findstring $(CURDIR)/build/postgresql/,$(libdir))),)
$(error DESTDIR needs a path of PostgreSQL without a blank or quote: install without it)
endif

# PGXS knows nothing of settings that change between two runs.
$(OBJS): build/flags
build/flags: FORCE
	@[ '$(with_ssl)' = openssl ] || { echo "pg_quorum requires a PostgreSQL built with OpenSSL (--with-ssl=openssl), and that of $(PG_CONFIG) is not: set PG_CONFIG" >&2; exit 1; }
	@echo '#include <openssl/ssl.h>' | $(CC) $(filter-out $(DEPENDENCIES),$(CPPFLAGS)) -E - >/dev/null 2>&1 || \
		{ echo "pg_quorum requires the headers of OpenSSL 1.1.1 or later: install libssl-dev or openssl-devel (sudo test/install-deps.sh)" >&2; exit 1; }
	@mkdir -p build
	@echo '$(PGXS) $(CC) $(CPPFLAGS) $(CFLAGS)' | cmp -s - $@ || echo '$(PGXS) $(CC) $(CPPFLAGS) $(CFLAGS)' > $@

# The command: PGXS makes either a library or a program in one Makefile, so this one is ours.
# From 17 on libpq_pgport means libpq alone.
BIN_SRC = $(sort $(wildcard src/bin/*.c src/bin/*/*.c))
BIN_OBJS = $(BIN_SRC:src/bin/%.c=build/bin/%.o)
COMMAND_OBJS = $(BIN_OBJS) $(SHARED_SRC:.c=.o) src/http/http_cluster_health.o src/net/secret_keys.o
# The witness is a program of its own: with core and transport, without libpq.
WITNESS_SRC = $(sort $(wildcard src/witness/*.c))
WITNESS_OBJS = $(CORE_SRC:.c=.o) $(HTTP_SRC:.c=.o) $(patsubst src/%.c,build/frontend/%.o,$(NET_SRC) $(WITNESS_SRC)) \
	$(addprefix build/bin/base/,options.o token.o file_io.o normalize_text_encoding.o)

all: build/bin/pg_quorum build/bin/pg_quorum_witness
build/bin/pg_quorum: $(COMMAND_OBJS)
	$(CC) $(CFLAGS) $^ $(LDFLAGS) $(LDFLAGS_EX) -L$(pkglibdir) -lpgfeutils -lpgcommon -lpgport $(libpq) $(OPENSSL_LIBS) -lm -o $@
build/bin/pg_quorum_witness: $(WITNESS_OBJS)
	$(CC) $(CFLAGS) $^ $(LDFLAGS) $(LDFLAGS_EX) -L$(pkglibdir) -lpgcommon -lpgport $(OPENSSL_LIBS) -lm -o $@
build/frontend/%.o: src/%.c build/flags
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -DFRONTEND $(CPPFLAGS) -idirafter $(includedir) -c -o $@ $<
build/bin/%.o: src/bin/%.c build/flags
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -DFRONTEND $(CPPFLAGS) -idirafter $(includedir) -c -o $@ $<

-include $(wildcard $(OBJS:.o=.d) $(BIN_OBJS:.o=.d) $(WITNESS_OBJS:.o=.d))

# The manual page, from the manual.
all: build/pg_quorum.1
build/pg_quorum.1: docs/command.md src/bin/man.pl control/pg_quorum.control
	@mkdir -p $(@D)
	perl src/bin/man.pl $(BIN_VERSION) < docs/command.md > $@
install: install-man
install-man: build/pg_quorum.1
	$(MKDIR_P) '$(DESTDIR)$(mandir)/man1'
	$(INSTALL_DATA) $< '$(DESTDIR)$(mandir)/man1/pg_quorum.1'
uninstall: uninstall-man
uninstall-man:
	rm -f '$(DESTDIR)$(mandir)/man1/pg_quorum.1'

install: install-bin
# The unit names the directory of the programs; where units go is for the package to say.
install-bin: build/bin/pg_quorum build/bin/pg_quorum_witness
	$(MKDIR_P) '$(DESTDIR)$(bindir)' '$(DESTDIR)$(datadir)/pg_quorum'
	$(INSTALL_PROGRAM) $^ '$(DESTDIR)$(bindir)'
	BINDIR='$(call lasting,$(bindir))' perl src/witness/unit.pl src/witness/pg_quorum-witness.service >build/pg_quorum-witness.service
	$(INSTALL_DATA) build/pg_quorum-witness.service docs/monitoring/alerts.yml docs/monitoring/dashboard.json docs/monitoring/exporter.yml '$(DESTDIR)$(datadir)/pg_quorum'
	@$(give_back)
uninstall: uninstall-bin
uninstall-bin:
	rm -f '$(DESTDIR)$(bindir)/pg_quorum' '$(DESTDIR)$(bindir)/pg_quorum_witness'
	rm -rf '$(DESTDIR)$(datadir)/pg_quorum'
.PHONY: install-bin uninstall-bin install-man uninstall-man
else
all install uninstall installcheck:
	@echo "$(PG_CONFIG) does not name a PostgreSQL with PGXS: install postgresql-server-dev-NN (sudo test/install-deps.sh) or set PG_CONFIG" >&2; exit 1
clean:
	rm -rf $(OBJS) $(MODULE_big).so $(EXTRA_CLEAN)
endif

# Style and script of the /status page, as strings.
build/http/http_page_parts.h: src/http/page.pl src/http/page.css src/http/page.js
	@mkdir -p $(@D)
	perl $^ >$@
src/http/http_status_page.o src/http/http_router.o: build/http/http_page_parts.h
build/http/drill_report_style.h: src/http/page.pl src/bin/drill/report.css
	@mkdir -p $(@D)
	perl $^ >$@
build/bin/drill/drill_html_report.o: build/http/drill_report_style.h

# ---- packages -----------------------------------------------------------------------------

# Debian packages in build/deb, for the release that PG_CONFIG names: docs/packages.md.
deb:
	@PACKAGING=1 test/install-deps.sh
	@control/deb.sh

# The archives of a release, out of the last commit: the zip is for PGXN.
dist:
	@control/dist.sh

.PHONY: all deb dist FORCE

# Building and installing do not need the tests.
-include test/rules.mk
