# Test that "pg_quorum init" quotes the reason of a failed start from the logging collector and from systemd's journal,
# and that "pg_quorum up" notices the failed start of a standby.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command pg_ctl);
use QuorumMajorUpgrade;
use QuorumUp;

my $programs = PostgreSQL::Test::Utils::tempdir();
my @init = ('init', '--initdb', place(1), @settings);

# The server reads this file after it has started the collector.
my (undef, undef, $err) = command(@init, "--log=$programs/log/", "--set=hba_file=$programs/missing");
like($err, qr/postgresql-\w+\.log" ends with:.*could not open .*missing/s, "the collector's file is quoted");

command(@init, '--set=work_mem=first');
(undef, undef, $err) = command(@init, '--set=work_mem=second');
is(join(' ', $err =~ /"(first|second)"/g), 'second', 'an earlier start is not quoted');

# From PostgreSQL 18 on, pg_ctl reports this start as a success.
up_start($_, members(2, 3), '--create-before=@99999999999') for 2, 3;
is(up_finish($_), 0, "n$_ is up") for 2, 3;
my $standby = 5 - leader();
pg_ctl($standby, 'stop');
append_to_file(directory($standby) . '/pg_hba.conf', "mistyped\n");
(my $status, undef, $err) = run_it(up_command($standby, members(2, 3), '--wait=20'));
like(
	"$status $err",
	qr/^1 .*server\.log" ends with:.*FATAL: +could not load .*pg_hba\.conf/s,
	'the failed start of a standby is reported');

QuorumMajorUpgrade::make_program("$programs/systemctl", 'exit 0');
QuorumMajorUpgrade::make_program("$programs/journalctl", 'echo "FATAL: reason for $*"');
local $ENV{PATH} = "$programs:$ENV{PATH}";
(undef, undef, $err) = command(@init, '--unit=shop.service');
like($err, qr/did not start the server.*FATAL: reason for .*--unit shop\.service/s, "a unit's journal is quoted");

done_testing();
