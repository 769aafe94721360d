#!/bin/sh
# layers.sh
#	  Check that the folders of src depend on each other in one direction only.
#
# Dependencies are taken from #include lines and from the symbols of the object files, so this
# script needs a finished build.  Prints TAP.
set -u
cd "$(dirname "$0")/../.." || exit 1
LC_ALL=C
export LC_ALL

# The layers of each program, lowest first.  A file may use its own layer and earlier ones.  A
# layer is a folder below src, or a single file that does not belong to the layer of its folder.
library='core problems http net shared
	pg/base pg/credentials pg/state pg/preflight pg/wal pg/walarchive pg/health pg/datadir pg/redo pg/boot pg/rejoin
	pg/slotsync pg/walsender pg/stream pg/retention pg/maintenance pg/auth pg/commit
	pg/archive_watch pg/sql pg/worker pg/check pg/broadcast
	features/settings features/rolling_restart features/consistency features/delayed_standby
	features/app_lease features/sites features/drill features/monitor
	features/prewarm features/proxy
	pg'
command='core problems http net shared bin/base bin/host bin/cluster bin
	bin/settings bin/member bin/restore bin/undo bin/upgrade bin/drill bin/hold bin/takeover bin/up bin/uninstall bin/sandbox
	bin/main.c'
witness='core problems http net shared bin/base witness'

# The layers within src/net.  A name stands for name.c, name.h and name_*.[ch], except for files
# that are listed themselves.
net_layers='
clock report crc32c secret_keys hardware_id_unique messages_matched_by_cli join_marker forming_marker clone_request_file
host.h
replace_file
seqlock thread clock.c report.c secret_file state story transport
invitation
'
# The PostgreSQL headers that src/net may include.  The witness gets their functions from
# libpgcommon and libpgport.
net_includes='common/file_perm.h common/hmac.h common/pg_prng.h port/pg_crc32c.h'

core_includes='stdbool.h stddef.h stdint.h string.h stdarg.h limits.h inttypes.h'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
count=0
failed=0

# check <name> <violations, one per line>
check()
{
	count=$((count + 1))
	if [ -z "$2" ]; then
		echo "ok $count - $1"
	else
		failed=1
		echo "not ok $count - $1"
		echo "$2" | sed 's/^/#   /'
	fi
}

# one_of <words>: print the words as the alternatives of a regular expression.
one_of()
{
	echo "$1" | tr ' ' '|'
}

# against_order <layers>: read "file used_file what" lines, and print those that break the order.
against_order()
{
	LAYERS=$1 awk '
		function layer(file)
		{
			sub(/^src\//, "", file)
			if (!(file in rank)) sub(/\/[^\/]*$/, "", file)
			if (!(file in rank) && !reported[file]++) print "src/" file " has no layer in this program"
			return file in rank ? rank[file] : 0
		}
		BEGIN { n = split(ENVIRON["LAYERS"], name); for (i = 1; i <= n; i++) rank[name[i]] = i }
		{ own = layer($1); used = layer($2) }
		own && used > own { print $1 " uses " $2 ": " $3 }'
}

# ---- includes -----------------------------------------------------------------------------

# includes <files>: print "file header #include" for each header of src that the files include.
includes()
{
	find src -name '*.h' | awk '
		FILENAME == "-" { exists[$0]; next }
		/^#include "/ {
			split($0, part, "\"")
			folder = FILENAME; sub(/[^\/]*$/, "", folder)
			n = split(folder " src/ src/pg/", path, " ")
			for (i = 1; i <= n; i++)
				if ((path[i] part[2]) in exists) { print FILENAME, path[i] part[2], "#include"; break }
		}' - "$@"
}

includes src/core/*.[ch] src/problems/*.[ch] src/http/*.[ch] src/net/*.[ch] src/shared/*.[ch] \
	src/pg/*.[ch] src/pg/*/*.[ch] src/features/*/*.[ch] >"$work/library.includes"

check 'library: no file includes a header of a later layer, except feature_hooks.h' \
	"$(grep -v '^src/pg/[^ ]* src/pg/feature_hooks\.h ' "$work/library.includes" | against_order "$library")"
check 'command: no file includes a header of a later layer' \
	"$(includes src/bin/*.c src/bin/*/*.[ch] | against_order "$command")"
check 'witness: no file includes a header of a later layer' \
	"$(includes src/witness/*.[ch] | against_order "$witness")"

check 'the core includes only itself and freestanding C' \
	"$(grep -n '#include' src/core/*.[ch] | grep -vE '#include "quorum_[a-z_]+\.h"' |
		grep -vE "#include <($(one_of "$core_includes"))>")"

check 'src/http includes only itself, src/problems, the types of the core and POSIX, and only http_server.c has sockets' \
	"$(grep -n '#include "' src/http/*.[ch] | grep -vE '"((http|problems/)[a-z_]*\.h|core/quorum_(types|members)\.h)"'
	grep -nE '#include <(sys/socket|netdb|netinet/in|poll|unistd)\.h>' src/http/*.[ch] | grep -v '^src/http/http_server\.c:')"

# The sections of quorum_internal.h give the order.  A file without a section may call none of
# them, except quorum_node.c, which may call all.
check 'a file of the core calls no later section of quorum_internal.h, and its functions are in its own section' \
	"$(awk '
		FNR == 1 { own = FILENAME; sub(/.*\//, "", own); at = own == "quorum_node.c" ? sections + 1 : rank[own] + 0 }
		own == "quorum_internal.h" && /^\/\* ---- quorum_/ { part = $3; sub(/:$/, "", part); rank[part] = ++sections; next }
		/^[ \t]*(\/\*|\* )/ { next }
		{
			defined = /^quorum_[a-z_]+\(/
			for (rest = $0; match(rest, /quorum_[a-z_]+\(/); rest = substr(rest, RSTART + RLENGTH))
			{
				name = substr(rest, RSTART, RLENGTH - 1)
				if (own == "quorum_internal.h") home[name] = sections
				else if (name in home && (home[name] > at || defined && home[name] != at)) print FILENAME ":" FNR ": " name "()"
			}
		}' src/core/quorum_internal.h src/core/*.c)"

check 'simulator, scenarios and unit tests include no server header' \
	"$(find test/sim test/core test/scenarios -name '*.[ch]' -exec grep -nE '#include .*(postgres|shmem|src/pg|pg/)' {} + 2>/dev/null)"

check 'every file of src/net has a layer, and includes nothing of a later one' \
	"$(echo "$net_layers" | awk '
		FNR == NR && FILENAME == "-" { for (i = 1; i <= NF; i++) layer[$i] = NR; next }
		function layer_of(name,   stem)
		{
			sub(/.*\//, "", name)
			if (name in layer) return layer[name]
			sub(/\.[ch]$/, "", name)
			if (name in layer) return layer[name]
			stem = name; sub(/_.*/, "", stem)
			return (stem in layer) ? layer[stem] : 0
		}
		FNR == 1 { own = layer_of(FILENAME); if (!own) print FILENAME ": has no layer in test/lint/layers.sh" }
		/^#include "/ {
			split($0, part, "\""); name = part[2]
			if (name ~ /\// || system("test -e src/net/" name) != 0) next
			if (own && layer_of(name) > own) print FILENAME ":" FNR ": " $0
		}' - src/net/*.[ch])"

check 'src/net includes only headers that both server and witness have' \
	"$(grep -n '#include "' src/net/*.[ch] | grep -vE '"(core/quorum_[a-z_]+\.h|[a-z0-9_]+\.h)"' |
		grep -vE "\"($(one_of "$net_includes"))\""
	grep -n '#include "[a-z0-9_]*\.h"' src/net/*.[ch] | while IFS='"' read -r before name _; do
		test -e "src/net/$name" || echo "$before$name"; done |
		grep -vE '^src/net/host\.h:[0-9]+:#include postgres(_fe)?\.h')"

check 'the library includes only the public headers of the core' \
	"$(grep -nE '#include "core/quorum_(internal|invariants|peer|lease|election|emit|leader)\.h"' src/net/*.[ch] src/pg/*.c src/pg/*/*.[ch] src/features/*/*.[ch])"

# ---- symbols ------------------------------------------------------------------------------

# objects <program>: print "object source" for each object file that the Makefile links into it.
objects()
{
	MAKEFLAGS='' "${MAKE:-make}" -s --no-print-directory "list-objects-$1" | tr -s ' ' '\n' |
		sed -E 'h; s,^(build/frontend|build|src)/(.*)\.o$,src/\2.c,; H; x; s/\n/ /'
}

# references <object list>: print "file defining_file symbol" for each symbol that one file of a
# program takes from another.  Omits the upward calls through which a program serves lower layers:
# the host interface of src/net (pgq_host_*), quorum_assert_failed(), and the witness's progname.
references()
{
	cut -d' ' -f1 "$1" | xargs nm -A -g -P | awk '
		FILENAME != "-" { source[$1 ":"] = $2; next }
		$3 == "U" { user[++n] = source[$1]; symbol[n] = $2; next }
		{ home[$2] = source[$1] }
		END {
			for (i = 1; i <= n; i++)
				if (symbol[i] in home && symbol[i] !~ /^(quorum_assert_failed|progname)$/ &&
					!(user[i] ~ /^src\/net\// && symbol[i] ~ /^pgq_host_/))
					print user[i], home[symbol[i]], symbol[i]
		}' "$1" -
}

# cycles <references>: print the references that are part of a call cycle, if they cross folders or
# are in src/bin.
#
# The nodes of the graph are files.  The functions of feature_hooks.c, however, are unrelated to
# each other, so each of its functions and tables is a node of its own.
cycles()
{
	perl - "$1" src/pg/feature_hooks.c <<'EOF'
use strict;
use warnings;

my ($references, $hooks) = @ARGV;
my (%uses, %home, %reachable);

open(my $input, '<', $references) or die "$references: $!\n";
while (<$input>)
{
	my ($from, $to, $symbol) = split;
	if   ($from eq $hooks) { $home{$symbol} = $to }
	else                   { $uses{$from}{ $to eq $hooks ? "$hooks:$symbol" : $to } = $symbol }
}

open($input, '<', $hooks) or die "$hooks: $!\n";
my $code = do { local $/ = undef; <$input> } =~ s{/\*.*?\*/}{}gsr;
my %body = ($code =~ /^(\w+)\((.*?)^\}/gms, $code =~ /(\w+)\[\][^\n]*= \{(.*?)^\};/gms);
for my $name (keys %body)
{
	$uses{"$hooks:$name"}{ $home{$_} // "$hooks:$_" } = $_ for grep { $home{$_} || $body{$_} } $body{$name} =~ /\w+/g;
}
my %found = map { $_ => 1 } map { /\w+/g } values %body;
print "$hooks: could not find the function or table that uses $_\n" for grep { !$found{$_} } sort keys %home;

for my $start (keys %uses)
{
	my @queue = ($start);
	while (defined(my $node = shift @queue))
	{
		push @queue, grep { !$reachable{$start}{$_}++ } keys %{ $uses{$node} // {} };
	}
}
for my $from (sort keys %uses)
{
	print "$from uses $_: $uses{$from}{$_}\n"
	  for grep { $reachable{$_}{$from} && (m{^src/bin/} || s{[^/]*$}{}r ne $from =~ s{[^/]*$}{}r) }
	  sort keys %{ $uses{$from} };
}
EOF
}

# check_program <name> <layers>
check_program()
{
	objects "$1" >"$work/$1.objects"
	check "$1: every object file has been built" \
		"$(while read -r object _; do test -e "$object" || echo "$object is missing"; done <"$work/$1.objects")"
	references "$work/$1.objects" >"$work/$1.references"
	check "$1: no file uses a symbol of a later layer" \
		"$(test -s "$work/$1.references" || echo 'nm found no symbols'
		grep -v '^src/pg/[^ ]* src/pg/feature_hooks\.c ' "$work/$1.references" | against_order "$2")"
	check "$1: no call cycle crosses folders or lies in src/bin" "$(cycles "$work/$1.references" 2>&1)"
}

check_program library "$library"
check_program command "$command"
check_program witness "$witness"

check 'in src/pg, only feature_hooks.c, hooks.c and pg_quorum.c include or call src/features' \
	"$(grep -h '^src/pg/[^ ]* src/features/' "$work/library.includes" "$work/library.references" |
		grep -vE '^src/pg/(feature_hooks|hooks|pg_quorum)\.c ')"

echo "1..$count"
exit $failed
