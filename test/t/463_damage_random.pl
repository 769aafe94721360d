# Damage a random file of a random member.  After each trial (a "draw"), no acknowledged row may be lost, and the
# cluster must become healthy, either automatically or with the command that "pg_quorum status" prints.
#
# DRAWS=200 SEED=1 runs the draws 1 to 200, and CLUSTERS=4 spreads them over four clusters.  A draw depends
# only on its number, so SEED=n repeats it alone.  See docs/internals/long-tests.md.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must);
use Digest::MD5 qw(md5);
use File::Path qw(remove_tree);
use List::Util qw(first min);
use Time::HiRes qw(time usleep);

# The default draws: a truncated WAL segment, a missing pg_filenode.map, a damaged state file and a truncated pg_authid.
my @FIXED_DRAWS = (26, 29, 23, 143);

my $SETTLE_SECONDS = 40;    # limit for the cluster to become healthy
my $PATIENCE_SECONDS = 15;    # how long a running server may be unreachable before it counts as unable to start

my %FILES = (
	heap => ['t'],
	index => ['t_pkey'],
	catalog => [
		qw(pg_class pg_attribute pg_proc pg_type pg_database pg_authid pg_class_oid_index pg_attribute_relid_attnum_index)
	],
	wal => ['the current segment'],
	control => [qw(global/pg_control global/pg_control global/pg_control global/pg_filenode.map PG_VERSION)],
	state => [ map { "pg_quorum/$_" } qw(state state state state.prev members history) ]);

my (@acknowledged, $last_id, %outcomes);

# ---- choosing the damage -------------------------------------------------------------------------

sub drawn_number { my ($seed, $purpose, $limit) = @_; return unpack('N', md5("$seed $purpose")) % $limit }
sub drawn_item { my ($seed, $purpose, @items) = @_; return $items[ drawn_number($seed, $purpose, scalar @items) ] }

sub draw
{
	my ($seed) = @_;
	my %draw = (seed => $seed, kind => drawn_item($seed, 'kind', sort keys %FILES));

	$draw{file} = drawn_item($seed, 'file', @{ $FILES{ $draw{kind} } });
	$draw{damage} = drawn_item($seed, 'damage', qw(flipped zeroed truncated removed));
	$draw{role} = drawn_item($seed, 'role', qw(leader standby));
	$draw{server} = drawn_item($seed, 'server', qw(running running stopped killed));
	$draw{is_relation} = $draw{kind} =~ /^(heap|index|catalog)$/ ? 1 : 0;
	return \%draw;
}

# Damage the file within its first $used bytes.  Returns a description.
sub damage_file
{
	my ($draw, $path, $used) = @_;

	return unlink($path) ? 'removed' : die "$path: $!\n" if $draw->{damage} eq 'removed';
	open(my $file, '+<:raw', $path) or die "$path: $!\n";
	my $size = -s $file or die "$path is empty\n";
	my $offset = drawn_number($draw->{seed}, 'offset', min($used // $size, $size));
	my $length = drawn_item($draw->{seed}, 'length', 512, 4096, 8192);

	$offset -= $offset % $length if $draw->{damage} ne 'flipped';
	seek($file, $offset, 0) and read($file, my $old, $length) and seek($file, $offset, 0) or die "$path: $!\n";
	if ($draw->{damage} eq 'flipped')
	{
		print $file substr($old, 0, 1) ^ chr(1 << drawn_number($draw->{seed}, 'bit', 8));
	}
	elsif ($draw->{damage} eq 'zeroed') { print $file "\0" x length $old }
	else { truncate($file, $offset) or die "$path: $!\n" }
	close $file or die "$path: $!\n";
	return $draw->{damage} eq 'zeroed' ? length($old) . " bytes zeroed at $offset" : "$draw->{damage} at $offset";
}

# ---- the cluster ----

# Run a query on a node.  Returns the result, or undef and the error.
sub try_query { my ($node, $sql) = @_; return QuorumQuery::ask($sockets, $port{$node}[0], 'postgres', $sql, 20) }

sub query
{
	my ($result, $error) = try_query(@_);
	return $result // die "n$_[0]: $_[1]: $error\n";
}

sub find_primary
{
	return first { ((try_query($_, 'SELECT pg_is_in_recovery()'))[0] // '') eq 'f' } 1 .. 3;
}

sub create_cluster
{
	kill_node($_) for 1 .. 3;
	remove_tree(map { glob(directory($_) . '*') } 1 .. 3);
	unlink $token;
	must(
		'pg_quorum', 'init', '--initdb', '--wal-segsize=1',
		place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
		'--set=autovacuum=off', '--set=min_wal_size=2MB');
	must('pg_quorum', 'join', place($_), @settings, "\@$token") for 2, 3;
	query(leader(), 'CREATE EXTENSION amcheck');
	return;
}

sub is_running
{
	return QuorumProcesses::file(QuorumProcesses::postmaster_of(directory($_[0])) // 0, 'stat') =~ /\) [^Z] /;
}

# A damaged server may fail to start or to stop, so neither is checked.
sub start_server
{
	return run_it('pg_ctl', '-D', directory($_[0]), '-l', directory($_[0]) . '/server.log', '-t', 2, 'start');
}

sub stop_server
{
	my ($node) = @_;
	my $until = time() + $PATIENCE_SECONDS;

	# pg_ctl refuses a directory without PG_VERSION.
	kill 'INT', QuorumProcesses::postmaster_of(directory($node)) // return;
	usleep(20_000) while is_running($node) && time() < $until;
	return kill_node($node);
}

# Insert rows, and remember them if the commit is acknowledged.  A damaged leader may reject them.
sub insert_rows
{
	my ($count) = @_;
	my $until = time() + 5;

	while (time() < $until)
	{
		my $leader = find_primary();
		usleep(100_000), next if !$leader;
		my @ids = ($last_id + 1 .. $last_id + $count);
		$last_id += $count;
		my ($result, $error) =
		  try_query($leader, "INSERT INTO t SELECT i, md5(i::text) FROM generate_series($ids[0], $ids[-1]) i");
		return push @acknowledged, @ids if defined $result;
		return 0 if $error =~ /^ERROR/ && $error !~ /quorum|read-only/;
		usleep(100_000);
	}
	return 0;
}

# Wait until every member that answers has replayed the leader's WAL.
sub wait_for_replay
{
	my ($lsn) = try_query(find_primary() // (return), 'SELECT pg_current_wal_flush_lsn()');
	my $until = time() + $PATIENCE_SECONDS;

	for my $node (defined $lsn ? 1 .. 3 : ())
	{
		usleep(20_000)
		  while time() < $until
		  && ((try_query($node, "SELECT pg_is_in_recovery() AND pg_last_wal_replay_lsn() < '$lsn'"))[0] // '') eq 't';
	}
	return;
}

# Fill a new table, and write it to disk on all members.  Its last rows are only in the WAL and in shared buffers.
sub create_table
{
	my $leader = leader();

	($last_id, @acknowledged) = (0);
	query($leader, $_) for 'DROP TABLE IF EXISTS t', 'CREATE TABLE t (id int PRIMARY KEY, payload text)';
	insert_rows(1500) or die "the healthy cluster accepts no rows\n";
	query($leader, $_) for 'SELECT count(*) FROM t', 'SELECT pg_switch_wal()', 'CHECKPOINT';
	wait_for_replay();
	query($_, 'CHECKPOINT') for grep { $_ != $leader } 1 .. 3;
	insert_rows(200) or die "the healthy cluster accepts no rows\n";
	wait_for_replay();
	return $leader;
}

# Return the path of the drawn file, and how many of its bytes are in use if it is padded.
sub locate_file
{
	my ($draw, $leader) = @_;

	return query($leader, "SELECT pg_relation_filepath('$draw->{file}')") if $draw->{is_relation};
	return split /\|/,
	  query($leader,
		q{SELECT 'pg_wal/' || file_name, file_offset FROM pg_walfile_name_offset(pg_current_wal_flush_lsn())})
	  if $draw->{kind} eq 'wal';
	return ($draw->{file}, $draw->{file} eq 'global/pg_control' ? 288 : undef);
}

# ---- checking the result -------------------------------------------------------------------------

# Read the table, its index and any damaged catalog on a member.  Returns a digest, and the first fault found.
sub read_member
{
	my ($draw, $node) = @_;
	my $catalog = $draw->{kind} eq 'catalog' ? $draw->{file} : undef;
	my ($ids, $error) = try_query($node, 'SELECT id FROM t WHERE payload = md5(id::text) ORDER BY id + 0');
	my %found = map { $_ => 1 } split /\n/, $ids // '';
	my $missing = grep { !$found{$_} } @acknowledged;
	my @faults = (!defined $ids ? $error : $missing ? "$missing acknowledged rows are missing" : ());
	my $digest = $ids // '';

	for my $sql (
		q{SELECT bt_index_check('t_pkey', true)},
		!$catalog ? ()
		: $catalog =~ /_index$/ ? "SELECT bt_index_check('$catalog', true)"
		: "SELECT count(*) FROM $catalog")
	{
		(my $result, $error) = try_query($node, $sql);
		push @faults, $error if !defined $result;
		$digest .= $result // '';
	}
	return (md5($digest), $faults[0]);
}

# Return what is wrong with the members' data, or undef if they are readable, complete and equal.
sub find_data_fault
{
	my ($draw) = @_;
	my (%digests, @faults);

	wait_for_replay();
	for my $node (1 .. 3)
	{
		my ($digest, $fault) = read_member($draw, $node);
		push @faults, "n$node: $fault" =~ s/\n.*//sr if defined $fault;
		$digests{$digest} = 1;
	}
	return @faults ? join('; ', @faults) : keys %digests > 1 ? 'the members have different data' : undef;
}

# Run a command that "pg_quorum status" suggested for the damaged member, with only its placeholders filled in.
sub run_printed_command
{
	my ($draw, $command) = @_;
	my $directory = directory($draw->{node});

	push @{ $draw->{commands} }, $command =~ /^pg_quorum (\w+(?: --clone)?)/;
	if ($command =~ /\@token/)
	{
		stop_server($draw->{node});
		unlink $token;
		append_to_file($token, must('pg_quorum', 'token', '-D', directory($draw->{observer})));
	}
	must('timeout', $SETTLE_SECONDS, 'sh', '-c', $command =~ s/\bDIRECTORY\b/$directory/r =~ s/\@token/\@$token/r);
	remove_tree(glob("$directory.before-join*"));
	return;
}

# Follow the advice of "status" until it reports a healthy cluster.
sub follow_status
{
	my ($draw) = @_;
	my $node = $draw->{node};
	my $begin = time();
	my $starts = 0;

	while (1)
	{
		my ($rc, $out, $err) = run_it('pg_quorum', 'status', '-D', directory($draw->{observer}));
		return if $rc == 0;
		die "the cluster does not become healthy:\n$out$err"
		  if time() > $begin + $SETTLE_SECONDS || @{ $draw->{commands} } > 2;
		my ($problem, $command) = $out =~ /^( ! n$node\b.*\n(?: {3}\S.*\n)*)(?: {5}(pg_quorum .*)\n)?/m;

		# If no damage was recorded, status only suggests starting the member.  If that fails, replace it as the manual
		# says.
		if (($problem // '') =~ /\b[Ss]tart (?:it|the (?:member|server))\b/)
		{
			start_server($node), next if !is_running($node) && $starts++ < 2;
			$command =
			  "pg_quorum replace n$node -D DIRECTORY -p $port{$node}[0] --address=127.0.0.1:$port{$node}[1] --overwrite \@token"
			  if !is_running($node)
			  || ($out =~ /^ n$node\* .*Connection refused/m && time() > $begin + $PATIENCE_SECONDS);
		}
		$command = 'pg_quorum rejoin --clone -D DIRECTORY'
		  if ($problem // '') =~ /rejects our session/ && time() > $begin + $PATIENCE_SECONDS;
		if (defined $command) { run_printed_command($draw, $command); $begin = time() }
		else { usleep(250_000) }
	}
	return;
}

# Make the member read the damaged file, and let the cluster react.  Returns the remaining fault of the data, if any.
sub expose_damage
{
	my ($draw) = @_;

	insert_rows(50);
	follow_status($draw);
	if (!@{ $draw->{commands} })
	{
		read_member($draw, $draw->{node});
		run_it('pg_quorum', 'check', '--data', '--max-rate=1024M', '-D', directory($draw->{observer}));
		follow_status($draw);
	}

	# After a failed read, the member may need a moment to mark itself as damaged.
	my $until = time() + 3;
	while (defined(my $fault = find_data_fault($draw)))
	{
		my $commands = @{ $draw->{commands} };
		follow_status($draw);
		return $fault if time() > $until && $commands == @{ $draw->{commands} };
		usleep(500_000);
	}
	return;
}

# Damage one file and follow the repair.  Returns the outcome and its details, or dies if the cluster cannot be
# repaired.
sub run_draw
{
	my ($draw) = @_;
	my $leader = create_table();
	my @standbys = grep { $_ != $leader } 1 .. 3;
	my $node = $draw->{role} eq 'leader' ? $leader : drawn_item($draw->{seed}, 'standby', @standbys);
	my ($path, $used) = locate_file($draw, $leader);
	my $fault;

	@$draw{qw(node observer commands)} =
	  ($node, drawn_item($draw->{seed}, 'observer', grep { $_ != $node } 1 .. 3), []);
	if ($draw->{server} ne 'running')
	{
		$draw->{server} eq 'killed' ? kill_node($node) : stop_server($node);
		insert_rows(50);
	}
	$draw->{done} = "n$node $path " . damage_file($draw, directory($node) . "/$path", $used);
	$fault = expose_damage($draw) if $draw->{server} eq 'running';

	# Shared buffers and open files can hide the damage until the next start.
	if (!@{ $draw->{commands} })
	{
		stop_server($node);
		start_server($node);
		$fault = expose_damage($draw);
	}
	if (!defined $fault)
	{
		insert_rows(1) or die "the healthy cluster accepts no rows\n";
		return @{ $draw->{commands} }
		  ? 'repaired by ' . join(', ', @{ $draw->{commands} })
		  : 'healthy without a command';
	}

	# The damage was not detected.  Find out whether the other members still have all rows.
	run_printed_command($draw, 'pg_quorum rejoin --clone -D DIRECTORY');
	follow_status($draw);
	my $remaining = find_data_fault($draw);
	return defined $remaining ? ('UNDETECTED AND REPLICATED', $remaining) : ('UNDETECTED', $fault);
}

# ---- running ----

sub report
{
	my ($passed, $text) = @_;

	$outcomes{ ($text =~ / => ([^(]*[^( ])/)[0] }++;
	note("figure: $text") if $ENV{SEED};
	return ok($passed, $text);
}

# The first lines that a member has logged since the offset, without repetitions.
sub log_excerpt
{
	my ($node, $offset) = @_;
	my $log = log_of($node);
	my %seen;
	my @lines = grep { !$seen{s/^.*?\] //r}++ } split /^/, substr($log, length($log) < $offset ? 0 : $offset);

	return join '', @lines[ 0 .. min($#lines, 80) ];
}

sub run_draws
{
	my (@seeds) = @_;
	my $is_usable = 0;

	for my $draw (map { draw($_) } @seeds)
	{
		create_cluster() if !$is_usable;
		my $begin = time();
		my %offsets = map { $_ => length log_of($_) } 1 .. 3;
		my ($outcome, $detail) = eval { run_draw($draw) };
		($outcome, $detail) = ('FAILED', $@) if !defined $outcome;

		like(
			log_of($draw->{node}),
			qr/was truncated, and will be streamed again/,
			'a truncated WAL segment is reported') if !$ENV{SEED} && $draw->{kind} eq 'wal';
		$is_usable = $outcome !~ /FAILED|REPLICATED/;
		report(
			!defined $detail,
			sprintf(
				'SEED=%d %s %s, %s %s: %s => %s (%.0f s%s)',
				@$draw{qw(seed server role kind file)},
				$draw->{done} // 'not damaged',
				$outcome,
				time() - $begin,
				defined $detail ? ': ' . $detail =~ s/\n.*//sr : ''));
		next if !defined $detail;
		diag($detail);
		diag("---- n$_\n", log_excerpt($_, $offsets{$_})) for 1 .. 3;
	}
	return;
}

# Run this program once for each cluster, with its share of the draws, and report their results.
sub run_side_by_side
{
	my ($clusters, @seeds) = @_;
	my @runs;

	for my $left (reverse 1 .. min($clusters, scalar @seeds))
	{
		my @share = splice @seeds, 0, @seeds / $left;
		my $directory = "$PostgreSQL::Test::Utils::log_path/$share[0]";

		mkdir $directory or die "$directory: $!\n";
		local @ENV{qw(CLUSTERS SEED DRAWS TESTDIR TESTDATADIR TESTLOGDIR)} =
		  (1, $share[0], scalar @share, $directory, "$directory/data", "$directory/log");
		push @runs,
		  [ IPC::Run::start([ $^X, $0 ], '>', "$directory/tap", '2>', "$directory/errors"), $directory, scalar @share ];
	}
	for my $run (@runs)
	{
		my ($process, $directory, $count) = @$run;

		$process->finish;
		my @results = grep { /^(not )?ok \d+ - SEED/ } split /\n/, slurp_file("$directory/tap");
		for my $result (@results)
		{
			my ($negation, $text) = $result =~ /^(not )?ok \d+ - (.*)$/;
			report(!$negation, $text);
		}
		is(scalar @results, $count, "all draws of a cluster have run; details are in $directory");
	}
	return;
}

my $first = $ENV{SEED} ||= $ENV{DRAWS} ? 1 + int(rand(1 << 30)) : 0;
my @seeds = $first ? ($first .. $first + ($ENV{DRAWS} || 1) - 1) : @FIXED_DRAWS;

if ($first && ($ENV{CLUSTERS} // 1) > 1) { run_side_by_side($ENV{CLUSTERS}, @seeds) }
else { run_draws(@seeds) }
note("figure: $outcomes{$_} of " . @seeds . " draws: $_") for sort keys %outcomes;
done_testing();
