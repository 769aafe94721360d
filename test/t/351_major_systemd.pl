# Test "pg_quorum upgrade --in-place" on a server that a custom systemd unit runs.  The command must verify that it may
# stop the unit before it blocks writes.  An idle client must not delay the stop.  At the end, the command must explain
# how to change the unit.
#
# systemctl is a mock.  Like a unit without KillSignal, it sends SIGTERM (a smart shutdown), and SIGKILL after a
# timeout.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;

my $base = PostgreSQL::Test::Utils::tempdir();
my $library = QuorumMajorUpgrade::group_of_processes("$base/group");

my ($release, @upgrade) = QuorumMajorUpgrade::cluster(1);
my ($data, $new, $unit) = (directory(1), directory(1) . ".$release", 'shop.service');
chomp(my $bindir = `pg_config --bindir`);
sub write_row { return ask(1, 'INSERT INTO t DEFAULT VALUES RETURNING id') // '' }
ask(1, 'CREATE TABLE t (id bigserial PRIMARY KEY)');

# ---- the mock systemctl --------------------------------------------------------------------------

append_to_file("$base/group", "0::/system.slice/$unit\n");
append_to_file("$base/ExecStart", "$bindir/postgres -D $data\n");
append_to_file("$base/main", (split /\n/, slurp_file("$data/postmaster.pid"))[0]);
mkdir "$base/bin";
QuorumMajorUpgrade::make_program("$base/bin/systemctl", <<"END");
echo "\$*" >>$base/asked
main=\$(cat $base/main)
runs() { for place in $data $new; do [ "\$(head -n 1 \$place/postmaster.pid 2>/dev/null)" != "\$main" ] || return 0; done; return 1; }
case "\$*" in
*MainPID*) [ ! -e $base/no_bus ] || exit 1; runs && echo \$main || echo 0; exit ;;
esac
[ -e $base/allowed ] || exit 4
case "\$*" in
*"start $unit")
	! runs || exit 0
	setsid sh -c 'echo \$\$ >$base/main; SYSTEMD_EXEC_PID=\$\$ exec \$(cat $base/ExecStart)' >>$base/log 2>&1 &
	for i in \$(seq 600); do
		grep -q 'ready\\|standby' \$(sed 's/.* -D //' $base/ExecStart)/postmaster.pid 2>/dev/null && exit 0
		sleep 0.1
		kill -0 \$! 2>/dev/null || exit 1
	done ;;
"--no-ask-password stop $unit")
	runs || exit 0
	kill -TERM \$main
	for i in \$(seq 300); do runs || exit 0; sleep 0.1; done
	echo killed >>$base/asked
	kill -KILL \$main ;;
*) exit 1 ;;
esac
END
$ENV{PATH} = "$base/bin:$ENV{PATH}";
sub asked { return slurp_file("$base/asked") }
sub typed { local $ENV{LD_PRELOAD} = $library; return run_it(@_) }

# ---- preliminary checks --------------------------------------------------------------------------

my ($rc, $out, $err) = typed(@upgrade, '--check');
like($out, qr/^0 failures, 1 warning$/m, 'nothing is in the way') or diag($out, $err);
like($out, qr/^WARN systemd unit "$unit" starts only the old server - /m, '... but a unit that has to be changed')
  or diag($out);
($rc, $out, $err) = typed(@upgrade, '--yes');
is($rc, 1, 'who may not stop the server does not begin');
like($err, qr/only root may stop it.*as root/s, '... and is told') or diag($out, $err);
unlike($out . asked(), qr/no longer accepts writes| stop /, '... before clients have to wait');

rename "$data/postgresql.conf", "$base/postgresql.conf" or die;
($rc, $out, $err) = typed(@upgrade, '--check');
rename "$base/postgresql.conf", "$data/postgresql.conf" or die;
like(
	$out,
	qr/^FAIL the server's configuration files are not in its data directory "$data" - /m,
	'a configuration elsewhere is in the way') or diag($out, $err);

# ---- rolling back after the command was killed ---------------------------------------------------

append_to_file("$base/allowed", '');
{
	local $ENV{LD_PRELOAD} = $library;
	my $pid = open(my $from, '-|', @upgrade, '--yes') or die "pg_quorum: $!";
	while (<$from>) { last if /^upgrading the server/ }
	kill 'KILL', $pid;
	close $from;
}
unlink "$base/allowed";
($rc, $out, $err) = typed(@upgrade, '--back');
is($rc, 0, 'back') or diag($out, $err);
like(asked(), qr/ start $unit\n\z/, '... systemd was asked to run the server again');
my ($root) = $err =~ /warning: the server is running outside systemd.*\n.*hint: .* as root: runuser -u \S+ -- (.+)/;
like(write_row(), qr/^\d+$/, '... and clients can write');
append_to_file("$base/allowed", '');
is((run_it('sh', '-c', $root // 'false'))[0], 0, 'after the command in the hint, systemd runs the server again')
  or diag($err, slurp_file("$base/log"));
ok(wait_until('a row', sub { write_row() =~ /^\d+$/ }), '... and clients can write');

# ---- a successful upgrade on a host where only root can query systemd ----------------------------

append_to_file("$base/no_bus", '');
my ($typed, $read, $complaint) = ("SELECT 'here';\n", '', '');
my $client = IPC::Run::start([ 'psql', '-XAtq', '-d', "host=$sockets port=$port{1}[0] dbname=postgres" ],
	'<', \$typed, '>', \$read, '2>', \$complaint);
$client->pump until $read =~ /here/;
($rc, $out, $err) = typed(@upgrade, '--yes');
is($rc, 0, 'the server is upgraded') or diag($out, $err, slurp_file("$base/log"));
unlike(asked(), qr/^killed/m, '... a client that stays does not hold its stop up');
$client->kill_kill;
my $row = write_row();
like($row, qr/^\d+$/, 'clients can write');

my ($line) = $out =~ /^  ExecStart=(.*)$/m;
like($line, qr{/postgres -D $new$}, 'it says what the unit has to start') or diag($out);
like(
	$out,
	qr/^systemd unit "$unit" does not start the new server yet\. As root, .*systemctl edit --full $unit/m,
	'... and how to change that') or diag($out);
my ($stop) = $out =~ /^  runuser -u \S+ -- (.*) && systemctl start $unit$/m;
isnt((run_it('systemctl', '--no-ask-password', 'start', $unit))[0], 0, 'until then it starts nothing');
is(write_row(), $row + 1, '... and harms nothing');
unlink "$base/ExecStart";
append_to_file("$base/ExecStart", "$line\n");
is((run_it('sh', '-c', "$stop && systemctl --no-ask-password start $unit"))[0], 0, 'the commands that it prints')
  or diag($stop, slurp_file("$base/log"));
is( (split /\n/, slurp_file("$new/postmaster.pid"))[0],
	slurp_file("$base/main") =~ s/\n//r,
	'... let systemd run the new server');
wait_until('it leads', sub { write_row() =~ /^\d+$/ });

done_testing();
