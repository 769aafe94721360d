# Test that "pg_quorum init" quotes the reason of a failed start from the logging collector and from systemd's journal.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command);
use QuorumMajorUpgrade;

my $programs = PostgreSQL::Test::Utils::tempdir();
my @init = ('init', '--initdb', place(1), @settings);

# The server reads this file after it has started the collector.
my (undef, undef, $err) = command(@init, "--log=$programs/log/", "--set=hba_file=$programs/missing");
like($err, qr/postgresql-\w+\.log" ends with:.*could not open .*missing/s, "the collector's file is quoted");

command(@init, '--set=work_mem=first');
(undef, undef, $err) = command(@init, '--set=work_mem=second');
is(join(' ', $err =~ /"(first|second)"/g), 'second', 'an earlier start is not quoted');

QuorumMajorUpgrade::make_program("$programs/systemctl", 'exit 0');
QuorumMajorUpgrade::make_program("$programs/journalctl", 'echo "FATAL: reason for $*"');
local $ENV{PATH} = "$programs:$ENV{PATH}";
(undef, undef, $err) = command(@init, '--unit=shop.service');
like($err, qr/did not start the server.*FATAL: reason for .*--unit shop\.service/s, "a unit's journal is quoted");

done_testing();
