# PairDraw.pm
#	  Run one pair of permanent faults on a new cluster under light load, and classify the result.
package PairDraw;

use strict;
use warnings;

use List::Util qw(first min);
use POSIX ();
use PairFaults;
use PairOracle;
use QuorumNodes;
use QuorumQuery;
use Time::HiRes qw(time sleep);
use TortureFiles;

my $bound_s = 60;    # commits must resume within this time after the second fault
my $copy_max_s = 150;    # maximum extension of that limit for a necessary rewind or clone
my $steady_s = 25;    # resumed commits must continue for this long
my $pause_s = 3;    # longest gap between commits that still counts as continuous
my $watch_s = 60;    # period for counting new terms if commits do not resume
my $heal_s = 180;    # time limit for all members to recover after the faults end
my $interval_s = 0.5;    # delay between two commits of a client

my $insert =
  q{INSERT INTO written VALUES (%d) RETURNING txid_current(), pg_current_wal_insert_lsn(), pg_walfile_name(pg_current_wal_insert_lsn())};

# Takes pair, workspace, shim, bindir, template, and the bindir and SQL version of the last release
# as released_bindir and released_version.
sub new
{
	my ($class, %self) = @_;
	my $self = bless { %self, writers => [] }, $class;
	my $pair = $self->{pair};

	$self->{cluster} = QuorumNodes->new(
		%self{qw(bindir template)},
		extension => 1,
		witness => $pair->{witness},
		count => @{ $pair->{letters} } - ($pair->{witness} ? 1 : 0),
		sql_version => %{ $pair->{released} } ? $self->{released_version} : undef,
		settings => "shared_buffers = 16MB\n");
	$self->{faults} = PairFaults->new(%$self{qw(cluster workspace shim)});
	$self->{faults}->host($_)->{bindir} = $self->{released_bindir} for keys %{ $pair->{released} };

	# A compressed copy would end before the other fault could meet it.  The last release lacks the setting.
	$_->{settings} = 'quorum.stream_compression = off' for grep { !$_->{bindir} } $self->{cluster}->nodes;
	return $self;
}

# Append a line to the file "events", with the time in the format of the server logs.
sub note
{
	my ($self, $text) = @_;
	return QuorumNodes::write_file("$self->{workspace}/events", '>>', sprintf "%.3f %s\n", time(), $text);
}

# ---- the clients ----------------------------------------------------------------------------

# Fork a client for one server, so that a hung server delays no other client.  Each commit uses a new session,
# so that a server that rejects new connections counts as unavailable.
sub start_writer
{
	my ($self, $node) = @_;
	my @server = ($self->{workspace}, $node->{port}, 'postgres');
	my $parent = $$;
	my %kept;

	my $pid = fork() // die "fork: $!\n";
	return push @{ $self->{writers} }, $pid if $pid;
	$SIG{$_} = 'DEFAULT' for qw(INT TERM HUP);
	for (my $id = $node->{number}; getppid() == $parent; $id += 10)
	{
		sleep $interval_s;
		next if ((QuorumQuery::ask(@server, 'SELECT pg_is_in_recovery()', 5, \%kept))[0] // '') ne 'f';
		my $sent_at = time();
		my ($answer) = QuorumQuery::ask(@server, sprintf($insert, $id), 10);
		QuorumNodes::write_file("$self->{workspace}/commits", '>>',
			join('|', $id, $node->{letter}, $sent_at, time(), $answer) . "\n")
		  if $answer;
	}
	return POSIX::_exit(0);
}

sub stop_writers
{
	my ($self) = @_;

	kill 'KILL', @{ $self->{writers} };
	waitpid $_, 0 for splice @{ $self->{writers} };
	return;
}

# Return the acknowledged commits in their order, or those that were sent after the given time.
sub commits
{
	my ($self, $since) = @_;
	my $commits = $self->{commits} //= [];
	my @lines = QuorumNodes::read_lines("$self->{workspace}/commits");

	for my $line (@lines[ @$commits .. $#lines ])
	{
		my %commit;
		(@commit{qw(id letter sent_at at xid)}, my ($lsn, $file)) = split /\|/, $line;
		push @$commits, { %commit, after => TortureFiles::position($lsn), timeline => hex substr $file, 0, 8 };
	}
	return grep { $_->{sent_at} >= ($since // 0) } @$commits;
}

# ---- Steps of a run -------------------------------------------------------------------------

sub idle { my ($self) = @_; $self->{faults}->tick; return sleep $interval_s }

# Wait until a commit succeeds and all members are healthy, and return the leader.
sub wait_until_healthy
{
	my ($self, $limit_s) = @_;
	my $since = time();
	my ($leader, @complaints);

	eval {
		$self->{cluster}->wait_for(
			$limit_s,
			'a healthy cluster',
			sub {
				my $last = ($self->commits($since))[-1];
				$leader = $last && $self->{faults}->host($last->{letter});
				@complaints = $leader ? $self->{cluster}->complaints($leader) : 'no commit succeeds';
				return !@complaints;
			},
			sub { sleep $interval_s });
		1;
	} or die "not healthy after $limit_s s: @{[ join '; ', @complaints ]}\n";
	return $leader;
}

sub set_up
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $first = $cluster->create;

	$cluster->query($first, 'CREATE TABLE written (id int)');
	$self->start_writer($_) for $cluster->nodes;
	$cluster->wait_for(
		120,
		'A leads',
		sub {
			my $leader = $self->wait_until_healthy(120);
			$cluster->psql($leader, "SELECT quorum.switchover('$first->{name}')") if $leader != $first;
			return $leader == $first;
		});

	my %version = map { $_->{letter} => $cluster->query($_, 'SELECT quorum.library_version()') } $cluster->nodes;
	my @wrong =
	  grep { $self->{pair}{released}{$_} xor $version{$_} =~ /^\Q$self->{released_version}\E\b/ } sort keys %version;
	die "$wrong[0] runs version $version{ $wrong[0] }\n" if @wrong && %{ $self->{pair}{released} };
	return;
}

sub inject_faults
{
	my ($self) = @_;
	my $due = time();

	for my $fault (@{ $self->{pair}{faults} })
	{
		$self->idle while time() < $due;
		$self->{fault_at} = time();
		$self->{faults}->inject($fault);
		$self->note("fault $fault->{name}");
		$due = time() + $self->{pair}{gap_s};
	}
	return;
}

sub members
{
	my ($self) = @_;
	return [ PairOracle::read_members($self->{cluster}, ($self->commits)[-1], $self->{faults}->hosts) ];
}

# Wait until commits are steady or the time limit expires.  Returns the leader's letter and the downtime in
# seconds, or undef and the number of new terms in the last minute.
sub watch
{
	my ($self) = @_;
	my ($began, $injected) = ($self->{fault_at}, time());
	my ($needs_copy, $term, $counted_from);

	until ($counted_from && time() > $counted_from + $watch_s)
	{
		$self->idle;
		$needs_copy //=
		  $self->{faults}->copy_seconds && PairOracle::is_copy_necessary($self->members, $self->{faults}->blocked)
		  if time() > $began + $bound_s;

		# Extend the time limit by the time that a necessary rewind or clone has taken so far.
		my $limit = $began + $bound_s + ($needs_copy ? min($copy_max_s, $self->{faults}->copy_seconds) : 0);
		($term, $counted_from) = (PairOracle::stored_term($self->{faults}->hosts), time())
		  if !$counted_from && time() > $limit;
		my @commits = $self->commits($injected) or next;
		my ($from, $to) = PairOracle::last_series($pause_s, map { $_->{at} } @commits);
		my $leader = $commits[-1]{letter};

		next if $from > $limit || $to - $from < $steady_s || time() - $to > $pause_s;
		return ($leader, $from - $began) if !$self->{faults}->awaits_copy($leader);
		die "commits succeed, but no slow copy is made\n" if $counted_from;
	}
	return (undef, PairOracle::stored_term($self->{faults}->hosts) - $term);
}

# Return the acknowledged rows that the leader lacks after the faults have ended.
sub lost_rows
{
	my ($self) = @_;

	$self->note('the faults end');
	$self->{faults}->heal;
	$self->wait_until_healthy($heal_s);
	my @acknowledged = map { $_->{id} } $self->commits;
	my %present = map { $_ => 1 } split /\n/,
	  $self->{cluster}->query($self->wait_until_healthy($heal_s), 'SELECT id FROM written');
	return grep { !$present{$_} } @acknowledged;
}

# Run the pair, and return the result and its explanation.  Dies if the setup fails or a fault has no effect.
sub run
{
	my ($self) = @_;
	my $faults = $self->{faults};

	local $ENV{PGUSER} = 'postgres';
	$self->set_up;
	$self->inject_faults;
	my ($served_by, $figure) = $self->watch;
	my $members = $self->members;
	my ($result, $text) = PairOracle::judge($members, $faults->blocked, $served_by, $figure);

	for my $member (@$members)
	{
		$self->note(
			sprintf '%s: WAL %d:%s %s',
			$member->{letter},
			$member->{end}[0],
			TortureFiles::lsn($member->{end}[1]),
			join ' ', grep { $member->{$_} && !/^(?:letter|end)$/ } sort keys %$member);
	}
	$text .= sprintf ' after %.1f s', $figure if $served_by;
	$text .= sprintf '; %s copied for %.0f s', $_->{letter}, $_->{copied_s} for grep { $_->{has}{copy} } $faults->hosts;
	$self->note("$result: $text");
	my $idle_fault = first { $_ } $faults->without_effect;
	die "$idle_fault\n" if $idle_fault;

	my @lost = $self->lost_rows;
	return @lost ? ('LOST', "the acknowledged rows @lost are missing") : ($result, $text);
}

1;
