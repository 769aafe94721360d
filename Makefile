# pg_quorum: a PGXS extension.  "make help" lists the common targets.
#
## Build (PG_CONFIG=/path/to/pg_config selects the PostgreSQL installation)
##   all               build the library, pg_quorum and pg_quorum_witness
##   install           install them; uninstall removes them
##   check             run the SQL tests and a failover in a temporary installation; needs no root
##   installcheck      test the installed extension on a running primary, in the database contrib_regression
##   clean             remove all build products

MODULE_big = pg_quorum
EXTENSION = control/pg_quorum
DATA = $(sort $(wildcard control/pg_quorum--*.sql))
DATA_built = $(CREATE_SQL) $(UPDATE_SQL)
# These tests pass on any primary, and change nothing outside their database: they call only functions that pg_monitor may
# execute, and create roles only in a transaction that is rolled back.  The others need the temporary server of "make check".
REGRESS = 01_surface 07_update 10_views

CORE_SRC = $(sort $(wildcard src/core/*.c))
NET_SRC = $(sort $(wildcard src/net/*.c))
HTTP_SRC = $(sort $(wildcard src/problems/*.c src/http/*.c))
SHARED_SRC = $(sort $(wildcard src/shared/*.c))
PG_SRC = $(sort $(wildcard src/pg/*.c src/pg/*/*.c src/features/*/*.c))
OBJS = $(patsubst %.c,%.o,$(CORE_SRC) $(NET_SRC) $(HTTP_SRC) $(SHARED_SRC) $(PG_SRC))

BIN_VERSION := $(shell sed -n "s/^default_version = '\(.*\)'/\1/p" control/pg_quorum.control)
RELEASED_VERSION := $(shell sed -n 's/^version //p' control/update/released.txt)
CREATE_SQL = build/pg_quorum--$(BIN_VERSION).sql
UPDATE_SQL = $(if $(filter $(BIN_VERSION),$(RELEASED_VERSION)),,build/pg_quorum--$(RELEASED_VERSION)--$(BIN_VERSION).sql)
DEPENDENCIES = -MMD -MP
OPENSSL_LIBS = -lssl -lcrypto
# Empty if PostgreSQL was built without zstd.
ZSTD_LIBS = $(filter -lzstd,$(shell $(PG_CONFIG) --libs))

# The include directory of libpq comes last: its pg_config.h may belong to a newer release.
PG_CPPFLAGS = $(DEPENDENCIES) -Isrc -Isrc/pg -Ibuild/http -idirafter $(shell $(PG_CONFIG) --includedir) -DPGQ_VERSION='"$(BIN_VERSION)"'
# A function that an older minor release lacks must fail the build, not the loading of the library.
PG_CFLAGS = -std=gnu$(C_STANDARD) -Werror=implicit-function-declaration
# Calls within the library bypass the PLT: some of them are made for every statement.
SHLIB_LINK += -Wl,-Bsymbolic-functions $(libpq) $(OPENSSL_LIBS) $(ZSTD_LIBS) -pthread -ldl
EXTRA_CLEAN = $(OBJS:.o=.d) build tmp_check tmp_regress results regression.diffs regression.out log

WERROR_CFLAGS = -Wall -Wextra -Wno-unused-parameter -Werror
WERROR_CPPFLAGS = -isystem $(shell $(PG_CONFIG) --includedir-server)
ifeq ($(WERROR),1)
PG_CFLAGS += $(WERROR_CFLAGS)
PG_CPPFLAGS += $(WERROR_CPPFLAGS)
endif

# No function is called per row, so JIT bitcode would only add a dependency on clang.
override with_llvm = no

PG_CONFIG ?= pg_config
include control/pgxs.mk
include src/rules.mk
include control/rules.mk
-include test/rules.mk

sql-scripts: $(DATA_built)

$(CREATE_SQL): control/pg_quorum.sql
	@mkdir -p $(@D)
	cp $< $@

$(UPDATE_SQL): control/pg_quorum.sql $(wildcard control/update/*)
	@mkdir -p $(@D)
	perl control/update/assemble.pl $(BIN_VERSION) >$@

COMMON_TARGETS = all install check clean docs deb drill test release-check tidy lint unit
print_targets = sed -n -e 's/^\#\#$$//p' -e 's/^\#\# //p' $(filter-out %.d,$(MAKEFILE_LIST:$(dir $(PGXS))%=))

help:
	@echo 'Common targets (PG_CONFIG=/path/to/pg_config selects the PostgreSQL installation)'
	@$(print_targets) | grep $(foreach target,$(COMMON_TARGETS),-e '^  $(target) ')
	@echo
	@echo 'drill and test need root to install missing packages.  "make help-all" lists all targets.'

help-all:
	@$(print_targets)

.PHONY: sql-scripts help help-all
