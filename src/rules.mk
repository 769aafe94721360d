# rules.mk
#	  The programs pg_quorum and pg_quorum_witness, the manual page and generated headers.
#	  PGXS builds either a library or a program in one Makefile, so the programs need their own rules.

ifneq ($(PGXS),)
BIN_SRC = $(sort $(wildcard src/bin/*.c src/bin/*/*.c))
BIN_OBJS = $(BIN_SRC:src/bin/%.c=build/bin/%.o)
COMMAND_OBJS = $(BIN_OBJS) $(SHARED_SRC:.c=.o) $(CORE_SRC:.c=.o) $(HTTP_SRC:.c=.o) src/net/secret_keys.o \
	build/frontend/net/transport_tls.o build/frontend/net/clock.o
# The witness links the consensus core and the transport, but not libpq.
WITNESS_SRC = $(sort $(wildcard src/witness/*.c))
WITNESS_OBJS = $(CORE_SRC:.c=.o) $(HTTP_SRC:.c=.o) $(patsubst src/%.c,build/frontend/%.o,$(NET_SRC) $(WITNESS_SRC)) \
	src/shared/processes.o $(addprefix build/bin/base/,options.o os_user.o token.o file_io.o normalize_text_encoding.o)

# GNU libiconv may be installed beside PostgreSQL, as by conda.  Its header then hides that of glibc.
ICONV_LIBS = $(shell $(CC) $(filter-out $(DEPENDENCIES),$(CPPFLAGS)) -include iconv.h -E -dM - </dev/null | \
	grep -q _LIBICONV_VERSION && echo -liconv)

all: build/bin/pg_quorum build/bin/pg_quorum_witness
# libpq_pgport is not used: from PostgreSQL 17 on it contains only libpq.
build/bin/pg_quorum: $(COMMAND_OBJS)
	$(CC) $(CFLAGS) $^ $(LDFLAGS) $(LDFLAGS_EX) -L$(pkglibdir) -lpgfeutils -lpgcommon -lpgport $(libpq) $(OPENSSL_LIBS) $(ICONV_LIBS) -lm -o $@
build/bin/pg_quorum_witness: $(WITNESS_OBJS)
	$(CC) $(CFLAGS) $^ $(LDFLAGS) $(LDFLAGS_EX) -L$(pkglibdir) -lpgcommon -lpgport $(OPENSSL_LIBS) $(ICONV_LIBS) -lm -pthread -o $@
build/frontend/%.o: src/%.c build/flags
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -DFRONTEND $(CPPFLAGS) -idirafter $(includedir) -c -o $@ $<
build/bin/%.o: src/bin/%.c build/flags
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -DFRONTEND $(CPPFLAGS) -idirafter $(includedir) -c -o $@ $<

# Without this rule, make spends half of its startup time looking for a way to rebuild the dependency files.
%.d: ;
-include $(wildcard $(OBJS:.o=.d) $(BIN_OBJS:.o=.d) $(WITNESS_OBJS:.o=.d))

# The manual page is generated from docs/command.md.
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
# The unit file is installed as data; a package moves it to the directory of systemd.
install-bin: build/bin/pg_quorum build/bin/pg_quorum_witness
	$(MKDIR_P) '$(DESTDIR)$(bindir)' '$(DESTDIR)$(datadir)/pg_quorum'
	$(INSTALL_PROGRAM) $^ '$(DESTDIR)$(bindir)'
	BINDIR='$(call lasting,$(bindir))' perl src/witness/unit.pl src/witness/pg_quorum-witness.service >build/pg_quorum-witness.service
	$(INSTALL_DATA) build/pg_quorum-witness.service docs/monitoring/alerts.yml docs/monitoring/dashboard.json docs/monitoring/exporter.yml \
		src/bin/completion/pg_quorum.bash src/bin/completion/_pg_quorum '$(DESTDIR)$(datadir)/pg_quorum'
	@$(give_back)
uninstall: uninstall-bin
uninstall-bin:
	rm -f '$(DESTDIR)$(bindir)/pg_quorum' '$(DESTDIR)$(bindir)/pg_quorum_witness'
	rm -rf '$(DESTDIR)$(datadir)/pg_quorum'
.PHONY: install-bin uninstall-bin install-man uninstall-man
endif

# The style sheets and the script of the HTML pages, as C strings.
build/http/http_page_parts.h: src/http/page.pl src/http/page.css src/http/page.js
	@mkdir -p $(@D)
	perl $^ >$@
src/http/http_status_page.o src/http/http_router.o: build/http/http_page_parts.h
build/http/drill_report_style.h: src/http/page.pl src/bin/drill/report.css
	@mkdir -p $(@D)
	perl $^ >$@
build/bin/drill/drill_html_report.o: build/http/drill_report_style.h
