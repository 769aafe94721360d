# pg_quorum join continues when the leader restarts or is replaced, at each of its steps.  The token
# names only the first leader.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT start_psql);
use QuorumProcesses;

my ($join, $said);

sub start_join
{
	my ($number, @options) = @_;
	$said = directory($number) . '.said';
	$join = fork() // die "fork: $!";
	return if $join;
	open(STDIN, '<', '/dev/null');
	open(STDOUT, '>', $said);
	open(STDERR, '>&', \*STDOUT);
	{ no warnings 'exec'; exec 'pg_quorum', 'join', place($number), @settings, @options, "\@$token" }
	POSIX::_exit(127);
}

sub leaders_lost { return scalar(() = slurp_file($said) =~ /^lost the leader/mg) }
sub is_true { my ($number, $sql) = @_; return (ask($number, $sql) // '') eq 't' }

# Wait for the join to exit, and return its output followed by its exit code.
sub finish_join
{
	my $ended = eval {
		wait_until('the end of the join', sub { waitpid($join, POSIX::WNOHANG()) == $join });
	};
	my $code = $ended ? $? >> 8 : 'hangs';
	kill 'KILL', $join if !$ended;
	undef $join;
	return slurp_file($said) . $code;
}

my $test = $$;
END { kill 'KILL', $join if $join && $$ == $test }

my $copies = q{FROM pg_stat_replication WHERE application_name = 'pg_basebackup' AND state = 'backup'};
sub is_copied { return is_true($_[0], "SELECT true $copies") }

# Freeze the leader until the join has switched to the next leader.  Returns false on a timeout.
sub turns_from_frozen
{
	my ($number) = @_;
	my @pids = QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($number)));
	my $lost = leaders_lost();

	kill 'STOP', @pids;
	kill 'CONT', $join;
	my $turned = eval {
		wait_until('the join turns to another leader', sub { leaders_lost() > $lost });
	};
	kill 'CONT', @pids;
	return $turned;
}

my ($rc, $out, $err) =
  run_it('pg_quorum', 'init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token");
is($rc, 0, 'a cluster of one') or diag($out, $err);

# ---- the only member restarts during the copy ----

start_join(2, '--max-rate=8M');
wait_until('the copy', sub { is_copied(1) });
kill_node(1);
system_or_bail('pg_ctl', '-s', '-W', '-D', directory(1), '-l', directory(1) . '/server.log', 'start');
like(
	finish_join(),
	qr/^lost the leader n1.*^copying n1 .*"n2" is now a voter\n0\z/ms,
	'join copies again after the leader has restarted');

# ---- the join's session is terminated repeatedly during its initial checks -----------------------

my $lock = start_psql(1, 'postgres', 'BEGIN', 'LOCK pg_settings', 'SELECT pg_sleep(300)');
wait_until('the lock', sub { is_true(1, q{SELECT true FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
start_join(3);
wait_until(
	'the join gives up',
	sub {
		ask(1,
			q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'SELECT name, reset_val%'}
		);
		return -e $said && slurp_file($said) =~ /giving up/;
	});
like(finish_join(), qr/giving up after 6 leader changes.*1\z/s, 'join repeats a step only five times');
ask(1, q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'});
$lock->finish;
start_join(3);
like(finish_join(), qr/"n3" is now a voter\n0\z/, '... and can be run again');

# ---- the leader freezes during the copy, and its successor while adding the member ---------------

my $leader = leader();
start_join(4, '--max-rate=8M');
wait_until(
	'the copy of a standby is broken off',
	sub {
		grep { is_true($_, "SELECT pg_terminate_backend(pid) $copies") } 2, 3;
	});
wait_until('the copy of the leader', sub { is_copied($leader) });
ok(turns_from_frozen($leader), 'join stops copying a frozen leader that has been replaced');

# Suspend the join until the new member is a voter, so that it learns the outcome only from the next leader.
$leader = leader($leader);
wait_until('the request', sub { is_true($leader, q{SELECT true FROM quorum.members WHERE name = 'n4'}) });
kill 'STOP', $join;
wait_until(
	'four voters',
	sub { is_true($leader, q{SELECT count(*) = 4 FROM quorum.members WHERE kind = 'voter' AND (electable OR is_self)}) }
);
ok(turns_from_frozen($leader), 'join stops waiting for the answer of a frozen leader');
like(finish_join(), qr/"n4" is now a voter\n0\z/, 'join accepts a member that the previous leader has added');

done_testing();
