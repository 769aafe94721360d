# Follow each piece of advice that can discard data or stop writes.  Every row of the table creates a situation in a new
# cluster and runs what the product has printed.  Afterwards all running members must have the expected commits, the
# cluster must accept a write, and no member may be damaged.  SITUATION=pattern runs only the rows that match.

use QuorumTest;
use QuorumAdvice;
use QuorumProcesses ();
use QuorumState ();
use QuorumStrict admit => ['host postgres watcher 127.0.0.1/32 trust'];
use QuorumWalDamage ();

my ($cluster, $commits, %is_lost);
my $must_choose = qr/you must choose a leader/;
my $kept = qr/has acknowledged commits that the leader lacks/;

sub node { my ($number) = @_; return $cluster->node($number) }

sub output_of
{
	my ($number, @command) = @_;
	my $input = ref $command[0] ? shift @command : \undef;

	# With the name that the test modules set, the command would fire the login trigger, which waits for a leader.
	delete local $ENV{PGAPPNAME};
	IPC::Run::run([ 'pg_quorum', @command, '-D', node($number)->data_dir ], '<', $input, '>&', \my $output);
	return $output;
}

sub token { return (output_of(1, 'token') =~ /^\s*(pgq\S+)$/m)[0] }

sub output_of_join
{
	my $port = PostgreSQL::Test::Cluster::get_free_port();

	IPC::Run::run(
		[ 'pg_quorum', 'join', '-D', node(1)->basedir . '/new', '--name=new', "--address=127.0.0.1:$port", token() ],
		'<', \undef, '>&', \my $output);
	return $output;
}

sub rows_on { my ($number) = @_; return $cluster->ask(node($number), 'SELECT count(*) FROM t') }

sub kind_of { my ($number) = @_; return $cluster->on_leader("SELECT kind FROM quorum.members WHERE name = 'n$number'") }

# n1 leads.  The other words are the kinds of n2, n3 and so on; "delayed" and "remote" are learners.
sub create_cluster
{
	my ($name, undef, @kinds) = @_;

	$cluster = QuorumCluster->new($name, nodes => 1, initdb => ['--wal-segsize=1'], conf => 'autovacuum = off');
	$cluster->on_leader('CREATE TABLE t (lsn pg_lsn); CREATE ROLE watcher LOGIN IN ROLE pg_monitor');
	for my $kind (grep { $_ ne 'witness' } @kinds)
	{
		my $node = $cluster->copy_of_leader(1 + $cluster->nodes);
		my $member = "'$node->{quorum_name}', '127.0.0.1:$node->{quorum_port}'";

		$node->append_conf('postgresql.conf', "quorum.replay_delay = '1h'") if $kind eq 'delayed';
		$node->start;
		push @{ $cluster->{nodes} }, $node;
		node(1)
		  ->safe_psql('postgres',
			"SELECT quorum.add_member($member, kind => '" . ($kind eq 'voter' ? 'voter' : 'learner') . "')");
		next if $kind ne 'remote';
		node(1)->safe_psql('postgres', "SELECT quorum.set_member_site($_)")
		  for "'n1', 'east'", "'$node->{quorum_name}', 'west'";
	}
	$cluster->join_witness if grep { $_ eq 'witness' } @kinds;

	# A later checkpoint would make recovery skip the damage.
	$cluster->on_leader('CHECKPOINT');
	($commits, %is_lost) = (0);
	return;
}

# Commit a row with several pages of WAL, which these members receive.  Returns a place in that WAL.
sub commit_on
{
	my (@numbers) = @_;
	my ($lsn, @place) = split /\|/, $cluster->leader->safe_psql(
		'postgres', q{
		INSERT INTO t SELECT pg_logical_emit_message(true, 'x', repeat('x', 40000)) RETURNING pg_current_wal_insert_lsn() - '0/0' + 1,
			(pg_walfile_name_offset(lsn - 10000)).*});

	for my $node (map { node($_) } @numbers)
	{
		$cluster->wait_until("the saved position of $node->{quorum_name}",
			sub { QuorumState::of($node)->{confirmed_lsn} >= $lsn });
	}
	$commits++;
	return \@place;
}

sub crash { my (@numbers) = @_; $cluster->kill_all(node($_)) for @numbers; return }

sub lose { my (@numbers) = @_; crash(@numbers); $is_lost{$_} = 1 for @numbers; return }

sub start { my (@numbers) = @_; $cluster->start_without_waiting(node($_)) for @numbers; return }

# The leader n1 crashes, and loses its WAL from this place on.
sub lose_wal
{
	my ($place) = @_;

	crash(1);
	QuorumWalDamage::apply(node(1)->data_dir . "/pg_wal/$place->[0]", $place->[1], 'zeroed');
	start(1);
	$cluster->wait_until('a session on n1', sub { defined rows_on(1) });
	return;
}

# Reset the only voter to a snapshot, so that it writes timeline 2 again.  n2 keeps commits of the first timeline 2, which
# begins at the same position unless the voter has written after the snapshot.
sub reuse_timeline
{
	my ($writes_after_snapshot) = @_;
	my $data = node(1)->data_dir;
	my $snapshot = "$data.snapshot";

	$writes_after_snapshot ? $cluster->freeze(node(1)) : node(1)->stop;
	system_or_bail('cp', '-a', $data, $snapshot);
	link "$data/pg_quorum/state", "$data.state" or die "link: $!";
	if ($writes_after_snapshot)
	{
		$cluster->thaw(node(1));
		commit_on(1, 2);
		node(1)->stop;
	}
	start(1);
	for (1 .. 4)
	{
		$cluster->on_leader('SELECT pg_switch_wal()');
		commit_on(1, 2);
	}
	crash(2, 1);

	# As in a snapshot, the directory and the state file keep their inodes.
	unlink "$snapshot/postmaster.pid";
	system_or_bail('find', $data, '-type', 'f', '-delete');
	rename "$data.state", "$data/pg_quorum/state" or die "rename: $!";
	system_or_bail('cp', '-a', "$snapshot/.", $data);
	start(1);
	is($cluster->on_leader('SELECT timeline, count(t) FROM quorum.status LEFT JOIN t ON true GROUP BY 1'),
		'2|0', 'the voter has begun another timeline 2');
	start(2);
	return;
}

# Change a page of table t on a stopped member.
sub damage_page
{
	my ($number) = @_;
	my $file = $cluster->on_leader(q{SELECT pg_relation_filepath('t')});

	$cluster->on_leader('CHECKPOINT');
	$cluster->wait_for_replay(node($_)) for grep { node($_) != $cluster->leader } 1 .. $cluster->nodes;
	node($number)->stop;
	QuorumWalDamage::apply(node($number)->data_dir . "/$file", 8000, 'changed');
	start($number);
	$cluster->wait_until('the damage', sub { !defined rows_on($number) && $cluster->{last_error} =~ /invalid page/ });
	return;
}

# Wait until "status" on this member reports the problem.  Returns its lines, and the whole output.
sub await_problem
{
	my ($number, $pattern) = @_;
	my $status;

	like_eventually(sub { $status = output_of($number, 'status', '--timeout=2') }, $pattern, "status reports $pattern");
	return (problem_in($status, $pattern), $status);
}

# A member cannot be forced while a lease that it has granted may be valid.
sub await_end_of_leases
{
	my $up = 'SELECT clock_timestamp() - greatest(pg_postmaster_start_time(), now() - min(last_heard)
		FILTER (WHERE NOT reachable)) > 1.5 * current_setting($$quorum.lease_duration$$)::interval FROM quorum.members';

	for my $node (grep { $cluster->postmaster_pid($_) } $cluster->nodes)
	{
		$cluster->wait_until('the end of the lease', sub { ($cluster->ask($node, $up) // '') eq 't' });
	}
	return;
}

sub has_leader { return defined $cluster->leader }

sub follow
{
	my ($name, $number, $pattern, %option) = @_;
	my ($problem) = await_problem($number, $pattern);

	await_end_of_leases() if $option{input};
	return follow_advice($name, $problem, solved => \&has_leader, %option);
}

# "status" must name no member, but describe each one.  Returns the output of "force" for the chosen one.
sub choose
{
	my ($number, @descriptions) = @_;
	my ($problem, $status) =
	  await_problem($number, qr/\A(?=.*$must_choose)${\ join '', map { "(?=.*$_)" } @descriptions}/s);

	unlike($status, qr/pg_quorum force n\d/, 'status names no member for force');
	await_end_of_leases();
	return follow_advice(
		'no-best-copy', problem_in($status, $must_choose),
		with => { NAME => "n$number", DIRECTORY => node($number)->data_dir },
		input => "n$number\n",
		solved => \&has_leader);
}

# Run the part of a hint of quorum.check() that the pattern captures, within the format.
sub follow_hint
{
	my ($pattern, $format) = @_;
	my $command = $cluster->wait_until("a hint like $pattern",
		sub { ($cluster->on_leader('SELECT hint FROM quorum.check()') =~ $pattern)[0] });

	return follow_advice(
		$command, sprintf($format, $command),
		sql => sub { $cluster->ask($cluster->leader, $_[0]) },
		solved => \&has_leader);
}

sub forceable { my ($number) = @_; return qr/n$number can be forced/ }

my @situations = (
	[
		'a replica has the only intact copy',
		'voter learner',
		sub {
			node(1)->append_conf('postgresql.conf', 'quorum.auto_rewind = off');
			lose_wal(commit_on(1, 2));
			await_problem(2, forceable(2));
			my $said = follow('wal-lost', 1, forceable(2), input => "n2\n");
			unlike($said, qr/warning/, 'force has no objection');
			commit_on(1, 2);
			ok(!$cluster->seen_within(2, sub { kind_of(1) eq 'voter' }), 'commits will not wait for the clone');
			follow('damage', 2, qr/n1: files are missing or damaged/);
			is_eventually(sub { kind_of(1) }, 'voter', 'the repaired member votes again');
			$cluster->let_lead(node(1));
			follow_advice('wal-lost', $said, solved => sub { kind_of(2) eq 'learner' });
		}
	],
	[
		'a replica at another site has the only intact copy',
		'voter remote',
		sub {
			lose_wal(commit_on(1, 2));
			follow('site-lost', 1, qr/site west can take over/, input => "west\n");
		}
	],
	[
		'a delayed standby has the only intact copy',
		'voter delayed',
		sub {
			lose_wal(commit_on(1, 2));
			await_problem(1, qr/^ ! n2 has WAL up to [^;]*; it must first be restarted with quorum.replay_delay = 0$/m);
			like(output_of(2, \"n2\n", 'force', 'n2'), qr/"n2" is a delayed standby/, 'it cannot be forced yet');
			node(2)->append_conf('postgresql.conf', 'quorum.replay_delay = 0');
			node(2)->restart;
			follow('wal-lost', 1, forceable(2), input => "n2\n");
		}
	],
	[
		'a standby has more WAL than the damaged leader',
		'voter voter voter',
		sub {
			lose(3);
			lose_wal(commit_on(1, 2));
			await_problem(1, forceable(2));
			IPC::Run::run([ 'pg_quorum', 'status', '-d', node(1)->connstr('postgres') . ' user=watcher' ],
				'>&', \my $status);
			like(
				$status,
				qr/$must_choose.*n2 has WAL [^;]*; whether it is damaged could not be checked/s,
				'a role that cannot see damage gets no name');
			follow('wal-lost', 1, forceable(2), input => "n2\n");
		}
	],
	[
		'the damaged leader has more WAL than the standby, which is chosen',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			crash(2);
			commit_on(1, 3);
			my $place = commit_on(1, 3);
			lose(3);
			lose_wal($place);
			start(2);
			my $said = choose(
				2,
				qr/n1 has WAL up to [^;]*; it is damaged \(pages_ahead, wal\)[^;\n]*\n/,
				qr/n2 has WAL up to [^;]*; choosing it discards any commits that are only on n1\n/);
			like($said, qr/warning: n2 has WAL .* only on n1/, 'force repeats the cost');
			unlike($said, qr/enough to elect/, '... and does not expect an election');
			$commits = 1;
		}
	],
	[
		'the damaged leader has more WAL than the standby, and is chosen',
		'voter voter witness',
		sub {
			crash(2);
			commit_on(1);
			lose_wal(commit_on(1));
			start(2);
			like(
				choose(1, qr/n1 has WAL .* damaged/, qr/n2 has WAL .* only on n1/),
				qr/warning: n1 has WAL .*; it is damaged/,
				'force warns of the damage');
			like_eventually(
				sub { $cluster->log_since(node(1), 0) },
				qr/this member was cloned/,
				'it hands over, and is cloned');
			$commits = 1;
		}
	],
	[
		'the damaged leader is forced against the advice',
		'voter learner',
		sub {
			lose_wal(commit_on(1, 2));
			await_problem(1, forceable(2));
			await_end_of_leases();
			like(
				output_of(1, \"n1\n", 'force', 'n1'),
				qr/warning: n1 .* damaged .* only on n2.*now the leader/s,
				'force warns');
			await_problem(1, qr/\A down.* ! n1: it accepts no clients/s);
			like(
				output_of_join(),
				qr/error: the leader "n1" has lost WAL, so a copy of its data may be corrupt/,
				'join refuses to copy it');
			like_eventually(
				sub { $cluster->log_since(node(2), 0) },
				qr/was not rewound: the leader n1 is damaged/,
				'the intact copy is not rewound from it');
			is_eventually(sub { rows_on(2) }, $commits, '... and keeps its commits');
			crash(1);
			$cluster->wait_until('a forced leader', sub { output_of(2, \"n2\n", 'force', 'n2') =~ /now the leader/ });
			start(1);
			$cluster->wait_until('n1 follows', sub { $cluster->log_since(node(1), 0) =~ /this member was cloned/ });
		}
	],
	[
		'a replica has more WAL than the remaining voter',
		'voter voter voter learner',
		sub {
			crash(3);
			commit_on(1, 2, 4);
			lose(2, 1);
			start(3);
			follow('majority-lost', 3, forceable(4), input => "n4\n");
		}
	],
	[
		'the remaining voter has more WAL than a replica',
		'voter voter voter learner',
		sub {
			crash(4);
			commit_on(1, 2, 3);
			lose(2, 1);
			start(4);
			follow('majority-lost', 4, forceable(3), input => "n3\n");
		}
	],
	[
		'a timeline is written twice, and the replica is kept',
		'voter learner',
		sub {
			reuse_timeline(1);
			await_problem(1, $kept);
			crash(1);
			follow('majority-lost', 2, forceable(2), input => "n2\n");
			start(1);
		}
	],
	[
		'a timeline is written twice from the same position, and the replica is kept',
		'voter learner',
		sub {
			reuse_timeline(0);
			await_problem(1, $kept);
			$cluster->on_leader('CREATE TABLE other AS SELECT generate_series(1, 1000)');
			crash(1);
			follow('majority-lost', 2, forceable(2), input => "n2\n");
			start(1);
			like_eventually(
				sub { $cluster->log_since(node(1), 0) },
				qr/another timeline 2 from the same position.*this member was cloned/s,
				'the voter is cloned, because pg_rewind would miss the fork point');
		}
	],
	[
		'a timeline is written twice, and the replica is given up',
		'voter learner',
		sub {
			reuse_timeline(1);
			follow('kept-commits', 1, $kept);
			$commits = 0;
			my $leader_end = q{SELECT pg_current_wal_flush_lsn() - '0/0'};
			is_eventually(sub { 0 + (QuorumState::of(node(2))->{confirmed_lsn} <= $cluster->on_leader($leader_end)) },
				1, 'it forgets what a quorum had of the discarded WAL');
			unlike($cluster->log_since(node(2), 0), qr/unconfirmed commit/, 'it does not call the commits unconfirmed');
		}
	],
	[
		'a timeline is written twice, and a delayed standby has not replayed it',
		'voter delayed',
		sub {
			reuse_timeline(0);
			await_problem(1, $kept);
			crash(1);
			node(2)->append_conf('postgresql.conf', 'quorum.replay_delay = 0');
			node(2)->restart;
			follow('majority-lost', 2, forceable(2), input => "n2\n");
			start(1);
		}
	],
	[
		'the leader hangs, and the others can commit',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			output_of(1, 'pause');    # otherwise the leader would resign
			my $postmaster = $cluster->postmaster_pid(node(1));
			$cluster->freeze(node(1), $postmaster);
			follow('leader-silent', 2, qr/n1 is the leader, but does not answer/);
			commit_on(2, 3);
			$cluster->thaw(node(1));
		}
	],
	[
		'the leader hangs, and the others cannot commit',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			lose(3);
			$cluster->freeze(node(1), $cluster->postmaster_pid(node(1)));
			my ($problem, $status) = await_problem(2, qr/n1 is the leader, but does not answer.*\n.*could not commit/);
			like($problem, qr/kill its postmaster with SIGKILL, and start the server/, 'status advises a restart');
			unlike($status, qr/pg_quorum switchover/, '... and no switchover');
			output_of(2, 'switchover', '--timeout=2', '--wait=3');
			($problem) = await_problem(2, qr/n1 is running, but does not answer/);
			like($problem, qr/kill its postmaster with SIGKILL, and start the server/, '... also after one');
			$cluster->kill_postmaster(node(1));
			node(1)->{frozen} = undef;
			start(1);
		}
	],
	[
		'a standby has a damaged page',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			damage_page(3);
			follow('damage', 1, qr/n3: files are missing or damaged/);
		}
	],
	[
		'the leader has a damaged page',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			damage_page(1);
			follow('damage', 2, qr/n1: files are missing or damaged/);
		}
	],
	[
		'a standby cannot read its state file',
		'voter voter voter',
		sub {
			commit_on(1, 2, 3);
			node(3)->stop;
			truncate node(3)->data_dir . '/pg_quorum/state', 10 or die "truncate: $!";
			start(3);
			my ($problem) = await_problem(1, qr/n3 cannot read its state file/);
			node(3)->stop;
			append_to_file(node(3)->basedir . '/token', token());
			follow_advice(
				'state-unreadable', $problem,
				cwd => node(3)->basedir,
				with => { DIRECTORY => node(3)->data_dir },
				solved => sub { kind_of(3) eq 'voter' });
		}
	],
	[
		'a standby is lost, and has an unused slot',
		'voter voter voter',
		sub {
			lose(3);
			commit_on(1, 2);
			$cluster->on_leader(q{SELECT pg_create_physical_replication_slot('unused', true)});
			follow_hint(qr/(pg_drop_replication_slot\('unused'\))/, 'SELECT %s');
			is($cluster->on_leader(q{SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'unused'}),
				0, 'the slot is gone');
			follow_hint(qr/(pg_quorum remove n3 -D [\w\/.-]+)/, '%s --yes');
			is(kind_of(3), '', 'the member is gone');
		}
	],
	[
		'failover is manual, and the standby that is asked lacks a commit',
		'voter voter voter',
		sub {
			$_->safe_psql('postgres', 'ALTER SYSTEM SET quorum.automatic_failover = off; SELECT pg_reload_conf()')
			  for $cluster->nodes;
			crash(2);
			commit_on(1, 3);
			lose(1);
			start(2);
			follow('awaits-failover', 2, qr/automatic failover is off, and there is no leader.*\n.*To elect/);
		}
	]);

for my $index (0 .. $#situations)
{
	my ($name, $layout, $act) = @{ $situations[$index] };

	next if $ENV{SITUATION} && $name !~ /$ENV{SITUATION}/;
	subtest $name => sub {
		create_cluster("advice$index", split ' ', $layout);
		$act->();
		is_eventually(sub { $cluster->on_leader('SELECT count(*) FROM t') }, $commits, 'the leader has the commits');
		is_eventually(sub { $cluster->on_leader('INSERT INTO t VALUES (NULL) RETURNING 1') }, 1, 'it accepts a write');
		for my $number (grep { !$is_lost{$_} } 1 .. $cluster->nodes)
		{
			is_eventually(sub { join ' ', glob node($number)->data_dir . '/pg_quorum/pgsql_tmp.damage.*' },
				'', "n$number is not damaged");
			is_eventually(sub { rows_on($number) }, $commits + 1, '... and has the same rows');
		}
	};
	$cluster->witness->stop if $cluster->witness;
	crash(grep { $cluster->postmaster_pid(node($_)) } 1 .. $cluster->nodes);
}

done_testing();
