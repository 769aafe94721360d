# A server that has preloaded the library, but is not a member, behaves like plain PostgreSQL.

use QuorumTest;
use PostgreSQL::Test::Cluster;
use QuorumPreload;

my $ends = PostgreSQL::Test::Utils::tempdir() . '/ends';
my $library = QuorumPreload::library('ends', <<'C');
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static void log_exit(void)
{
	FILE *file = getenv("ENDS") ? fopen(getenv("ENDS"), "a") : NULL;
	if (file != NULL)
	{
		fprintf(file, "%d\n", (int) getpid());
		fclose(file);
	}
}
__attribute__((constructor)) static void begin(void) { atexit(log_exit); }
C

my $node = PostgreSQL::Test::Cluster->new('plain');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'pg_quorum'");
{
	local @ENV{qw(LD_PRELOAD ENDS)} = ($library, $ends);
	$node->start;
}
my $session = $node->safe_psql('postgres', 'SELECT pg_backend_pid()');

$node->stop;
like(slurp_file($ends), qr/^$session$/m, 'a session runs the exit handlers of other libraries');

done_testing();
