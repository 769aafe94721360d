#!/bin/sh
# servers.sh
#	The tests on real clusters with a library, a command and a witness that are sanitized.
#	servers.sh [NUMBER...]: those tests of test/t, "sql" for those of sql; all without.  Run as root.
#
# They run on a copy of the installation that PG_CONFIG names.  Is that server itself built with
# AddressSanitizer (docs/internals/fuzzing.md), then nothing else is needed; a server of a distribution gets
# a program that loads the runtime first (patchelf): else the runtime would be in every program
# of a test.  Findings are in the logs of the servers and in build/servers/reports; a test that
# fails, or one of those, is a failure.
set -eu
cd "$(dirname "$0")/../.."
here=$PWD
pg_config=${PG_CONFIG:-pg_config}
work=$here/build/servers
flags='-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -O1 -Wno-error'

# AddressSanitizer does not intercept fortified calls such as __memcpy_chk.  -Wp overrides the -D of PGXS.
flags="$flags -Wp,-U_FORTIFY_SOURCE"

# what a program takes, its end gives back
export ASAN_OPTIONS=detect_leaks=0

[ "$(id -u)" = 0 ] || { echo "servers.sh: run this as root" >&2; exit 1; }
if nm -D "$("$pg_config" --bindir)/postgres" 2>/dev/null | grep -q __asan_init; then
	sanitized=1
	parts='bindir libdir includedir sharedir'
else
	sanitized=
	parts='bindir pkglibdir sharedir includedir pkgincludedir'
	command -v patchelf >/dev/null || { apt-get update && apt-get install -y --no-install-recommends patchelf; }
fi

# A report of the runtime, or of a server with assertions.  What UBSan says of PostgreSQL's own
# files is not ours.
finding='AddressSanitizer|((^|[^/])src/(bin|core|features|http|net|pg|shared|witness)|/server)/[^ ]*: runtime error:'
finding="$finding|TRAP: |detected write past chunk end|problem in (alloc set|Generation|slab)|(reference|refcount|memory|file) leak:"

# ---- a copy of the installation: PostgreSQL finds its files beside its programs ----------------

root=$(mktemp -d /tmp/pg_quorum-sanitize.XXXXXX)
trap 'rm -rf "$root"' EXIT
trap 'exit 130' INT TERM HUP
chmod 755 "$root"
for part in $parts; do
	dir=$("$pg_config" --$part)
	mkdir -p "$root$dir"
	cp -RL "$dir/." "$root$dir"
done
# PGXS looks for libpq in the copy too, unless the installation keeps it in a system directory.
libdir=$("$pg_config" --libdir)
[ "$sanitized" ] || [ ! -d "$root$libdir" ] || cp -P "$libdir"/libp[gq]* "$root$libdir"
bindir=$root$("$pg_config" --bindir)
copy=$bindir/pg_config
mkdir -p "$work/reports"
rm -f "$work"/reports/*

# The runtime comes first in a server that knows nothing of it.  What it breaks there in the C
# library's locks of message catalogues and locales: calls that these tests do without.
load_runtime()
{
	cat >"$root/plain.c" <<'PLAIN'
char *bindtextdomain(const char *d, const char *n) { (void) d; return (char *) n; }
char *bind_textdomain_codeset(const char *d, const char *n) { (void) d; return (char *) n; }
char *textdomain(const char *d) { return (char *) d; }
char *gettext(const char *m) { return (char *) m; }
char *dgettext(const char *d, const char *m) { (void) d; return (char *) m; }
char *dcgettext(const char *d, const char *m, int c) { (void) d; (void) c; return (char *) m; }
char *ngettext(const char *a, const char *b, unsigned long n) { return (char *) (n == 1 ? a : b); }
char *dngettext(const char *d, const char *a, const char *b, unsigned long n)
{ (void) d; return (char *) (n == 1 ? a : b); }
void freelocale(void *l) { (void) l; }
PLAIN
	gcc -shared -fPIC -fno-builtin -w -o "$root/plain.so" "$root/plain.c"
	for library in "$root/plain.so" libubsan.so.1 libasan.so.8; do
		patchelf --add-needed "$library" "$bindir/postgres"
	done
}
[ "$sanitized" ] || load_runtime

# ---- the sanitized build and the tests ---------------------------------------------------------

mkdir -p "$root/source" "$root/reports"
control/sources.sh | tar -cT - | tar -x -C "$root/source"
chmod -R a+rX "$root"
chmod 777 "$root/reports"

status=0
ASAN_OPTIONS="$ASAN_OPTIONS:detect_stack_use_after_return=0:verify_asan_link_order=0:abort_on_error=1:log_path=$root/reports/report" \
	UBSAN_OPTIONS=print_stacktrace=1 QUORUM_LOG_FINDINGS=$finding \
	make --no-print-directory -C "$root/source" test-run PG_CONFIG="$copy" COPT="$flags" JOBS="${JOBS:-3}" \
	ONLY="${*:-sql $(cd test/t && ls [0-9]*.pl | sed 's/_.*//' | tr '\n' ' ')}" || status=1

for report in "$root"/reports/*; do
	grep -qsE "$finding" "$report" || continue
	cp "$report" "$work/reports"
	echo "not ok - sanitizer report in $work/reports/${report##*/}"
	status=1
done
exit $status
