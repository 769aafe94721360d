# Test that the library detects when it was built with headers that do not match the running server.
#
# Each case compiles server_layout.c against modified headers, and links it with the other objects of the library.

use QuorumTest;
use QuorumPreload;
use File::Find;
use FindBin;

my $source = "$FindBin::RealBin/../../src";
my @objects;
find(
	sub { push @objects, $File::Find::name if /^(.*)\.o$/ && -e "$1.c" && $1 ne 'server_layout' },
	grep { -d } map { "$source/$_" } qw(core net problems http shared pg features)) if -e "$source/pg/pg_quorum.o";
plan skip_all => 'the object files of the library are not here' if !@objects;

my $node = PostgreSQL::Test::Cluster->new('layout');
$node->init(allows_streaming => 1);
my ($headers, $libpq_headers, $libdir) = map { $node->config_data("--$_") } qw(includedir-server includedir libdir);

# Return the text of a server header, with a field added at the start of the given structure.
sub with_new_field
{
	my ($header, $struct, $bytes) = @_;
	my $text = slurp_file("$headers/$header");

	$text =~ s/^((?:typedef )?struct \Q$struct\E\n\{\n)/$1char added[$bytes];\n/m
	  or $text =~ s/^(typedef struct\n\{\n)((?:(?!^\}).)*\} \Q$struct\E;)/$1char added[$bytes];\n$2/ms
	  or die "$header has no $struct";
	return $text;
}

# Start the server with these libraries.  Returns whether it started, and its log.
sub start_with
{
	my (@libraries) = @_;
	my $offset = -s $node->logfile // 0;

	$node->append_conf('postgresql.conf', "shared_preload_libraries = '" . join(',', @libraries) . "'");

	# Set dynamic_library_path too, because background workers load the library by name.
	$node->append_conf('postgresql.conf', "dynamic_library_path = '$1:\$libdir'") if $libraries[0] =~ m{^(.*)/};
	my $started = $node->start(fail_ok => 1);
	return ($started, slurp_file($node->logfile, $offset));
}

# Build the library with $text before server_layout.c.  A header that is pasted into $text replaces the real one.
sub build
{
	my ($text) = @_;
	my $code =
	  qq{#include "postgres.h"\n#undef StaticAssertDecl\n#define StaticAssertDecl(...)\n$text\n#include "base/server_layout.c"\n};

	return QuorumPreload::library(
		'pg_quorum', $code,
		'-O0', '-w',
		'-D_GNU_SOURCE', "-I$source",
		"-I$source/pg", "-I$headers",
		'-idirafter', $libpq_headers,
		'-Wl,-Bsymbolic-functions,-S,--no-as-needed', @objects,
		"-L$libdir", qw(-lpq -lssl -lcrypto),
		check_pg_config('#define USE_ZSTD 1') ? '-lzstd' : ()) // die 'could not build the library';
}

for my $case (
	[qw(replication/walsender_private.h WalSnd)], [qw(replication/walreceiver.h WalRcvData)],
	[qw(replication/slot.h ReplicationSlot)], [qw(storage/proc.h PGPROC)],
	[qw(access/xlog_internal.h RmgrData)])
{
	my ($started, $log) = start_with(build(with_new_field(@$case, 8)));

	ok( !$started
		  && $log =~
		  /FATAL: .* is incompatible with this PostgreSQL server\n.*DETAIL: +The layout of $case->[1] differs/,
		"a changed $case->[1] prevents the start") or diag $log;
	$node->stop if $started;
}

my ($started, $log) =
  start_with(
	build("#include <openssl/opensslv.h>\n#undef OPENSSL_VERSION_NUMBER\n#define OPENSSL_VERSION_NUMBER 0x20000000L"));
ok(!$started && $log =~ /FATAL: .* built with OpenSSL 2, but .* uses OpenSSL \d/,
	'so do the headers of another OpenSSL')
  or diag $log;
$node->stop if $started;

($started, $log) = start_with(
	build(
		qq{#include "base/log_event_watch.h"\n#undef PGQ_PROMOTION_MESSAGE\n#define PGQ_PROMOTION_MESSAGE "chose timeline %u"}
	));
ok( !$started && $log =~ /FATAL: .* cannot check promotions/,
	'so does a server without the message that announces a promotion') or diag $log;
$node->stop if $started;

# This module calls one entry past the end of WalReceiverFunctions, as a server with an appended function would.
($started, $log) =
  start_with('$libdir/pg_quorum', QuorumPreload::library('appended', <<'C', "-I$headers", '-D_GNU_SOURCE'));
#include "postgres.h"
#include "fmgr.h"
#include "replication/walreceiver.h"
PG_MODULE_MAGIC;
PGDLLEXPORT void _PG_init(void) { (*(void (**)(void)) (WalReceiverFunctions + 1))(); }
C
ok(!$started, 'a call of an appended function ends the process');
like($log, qr/DETAIL: +The layout of WalReceiverFunctionsType/, '... with a message');

# Run quorum.check() from the given library, and return the warnings that advise a different build of pg_quorum.
sub build_warnings
{
	my ($library) = @_;

	return $node->safe_psql(
		'postgres', qq{
		CREATE FUNCTION pg_temp.findings(OUT severity text, OUT topic text, OUT what text, OUT detail text, OUT hint text)
			RETURNS SETOF record LANGUAGE C AS '$library', 'pgq_get_findings';
		SELECT what FROM pg_temp.findings() WHERE hint ~ 'build of pg_quorum'});
}

my $major = $node->pg_version->major;
my $older =
  build(with_new_field('pgstat.h', 'PgStat_StatTabEntry', 8)
	  . with_new_field('storage/buf_internals.h', 'BufferDesc', 4)
	  . qq{#include "base/compat.h"\n#undef PG_VERSION_NUM\n#define PG_VERSION_NUM ${major}0000\n});
($started, $log) = start_with($older);
ok($started, 'changes that affect only optional features do not prevent the start') or diag $log;
like($log, qr/WARNING: +quorum: the transfer of statistics is disabled/, '... the log names the statistics');
like($log, qr/WARNING: +quorum: prewarming from the list of shared buffers is disabled/, '... and the shared buffers');
my $warnings = build_warnings($older);
like($warnings, qr/^the transfer of statistics or cached pages/m, '... and so does the check');
SKIP:
{
	skip 'there is no older minor release', 1 if $node->safe_psql('postgres', 'SHOW server_version_num') % 10000 == 0;
	like(
		$warnings,
		qr/^PostgreSQL $major\.\d+ is newer than $major\.0,/m,
		'the check warns of a server that is newer than the build');
}
$node->stop;

my $same = build('');
($started, $log) = start_with($same);
ok($started && $log !~ /The layout of/, 'a build with the headers of the server finds no difference') or diag $log;
is(build_warnings($same), '', '... nor does the check');

done_testing();
