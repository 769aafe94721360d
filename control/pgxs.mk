# pgxs.mk
#	  Includes PGXS, and handles what PGXS does not: a missing installation, a PG_CONFIG path that
#	  contains a space, changed compiler flags, and builds under sudo.

all:

CC = gcc

# The language is C23.  A distribution builds its packages with its own compiler, which gets C11 if it is too old.
C_STANDARD := $(shell $(CC) -std=gnu23 -E - </dev/null >/dev/null 2>&1 && echo 23 || echo 11)

# A sub-make repeats an unsuccessful search, because PostgreSQL may have been installed meanwhile.
ifeq ($(PG_CONFIG),pg_config)
PG_CONFIG := $(shell control/find_pg_config.sh 2>/dev/null || echo pg_config)
endif

# make cannot handle such a path; pg_config.sh reaches the installation through a symbolic link.
ifneq ($(word 2,$(PG_CONFIG)),)
override PG_CONFIG := $(shell control/pg_config.sh '$(subst ','\'',$(PG_CONFIG))')
endif
export PG_CONFIG

# Files created under sudo go back to the owner of the directory, whose next make would otherwise fail.
give_back = [ -z "$$SUDO_UID" ] || [ "$$(stat -c %u .)" != "$$SUDO_UID" ] || find . -xdev -user root -exec chown -h "$$SUDO_UID:$$SUDO_GID" {} +

PGXS := $(wildcard $(shell $(PG_CONFIG) --pgxs 2>/dev/null))
ifneq ($(PGXS),)
include $(PGXS)

# Installed files must name the real path, not that link.  The result is quoted for use between single quotes.
lasting = $(subst ','\'',$(subst $(CURDIR)/build/postgresql/,$(shell readlink build/postgresql)/,$(1)))
rpathdir = $(call lasting,$(libdir))
ifneq ($(and $(DESTDIR),$(findstring $(CURDIR)/build/postgresql/,$(libdir))),)
$(error DESTDIR needs a path of PostgreSQL without a blank or quote: install without it)
endif

# Rebuild every object when the installation or the flags change.  WERROR=1 does not change the code, so only turning
# it on causes a rebuild, which finds the warnings.
code_flags = $(filter-out $(WERROR_CFLAGS) $(WERROR_CPPFLAGS),$(PGXS) $(CC) $(CPPFLAGS) $(CFLAGS))
$(OBJS): build/flags
build/flags: FORCE
	@[ '$(with_ssl)' = openssl ] || { echo "pg_quorum requires a PostgreSQL built with OpenSSL (--with-ssl=openssl), and that of $(PG_CONFIG) is not: set PG_CONFIG" >&2; exit 1; }
	@printf '%s\n' '#include <openssl/ssl.h>' '#if OPENSSL_VERSION_NUMBER < 0x10101000L || defined(LIBRESSL_VERSION_NUMBER)' '#error' '#endif' | \
		$(CC) $(filter-out $(DEPENDENCIES),$(CPPFLAGS)) -E - >/dev/null 2>&1 || \
		{ echo "pg_quorum requires the headers of OpenSSL 1.1.1 or later, not LibreSSL: install libssl-dev or openssl-devel (sudo test/install-deps.sh)" >&2; exit 1; }
	@[ -z '$(ZSTD_LIBS)' ] || $(CC) $(filter-out $(DEPENDENCIES),$(CPPFLAGS)) -include zstd.h -E - </dev/null >/dev/null 2>&1 || \
		{ echo "pg_quorum requires the headers of zstd, because PostgreSQL was built with it: install libzstd-dev or libzstd-devel (sudo test/install-deps.sh)" >&2; exit 1; }
	@printf '%s\n' '#include <features.h>' '#if !__GLIBC_PREREQ(2, 28)' '#error' '#endif' | $(CC) -E - >/dev/null 2>&1 || \
		{ echo "pg_quorum requires Linux with glibc 2.28 or later; musl (Alpine) is not supported" >&2; exit 1; }
	@mkdir -p build
	@echo '$(code_flags)' | cmp -s - $@ || echo '$(code_flags)' > $@
	@$(if $(filter 1,$(WERROR)),[ -e build/werror ] || touch $@ build/werror,rm -f build/werror)
else
all install uninstall check installcheck:
	@echo "$(PG_CONFIG) does not name a PostgreSQL with PGXS: install postgresql-server-dev-NN or postgresqlNN-devel (sudo test/install-deps.sh) or set PG_CONFIG" >&2; exit 1
clean:
	rm -rf $(OBJS) $(MODULE_big).so $(EXTRA_CLEAN)
endif

.PHONY: all FORCE
