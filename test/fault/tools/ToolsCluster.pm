# ToolsCluster.pm
#	  Give the tool checks access to the cluster: its leader, its timeline history, and the events in its
#	  server logs.
package ToolsCluster;

use strict;
use warnings;

use POSIX ();
use QuorumNodes;
use QuorumQuery;
use Time::HiRes qw(sleep time);
use ToolsCheck;

my $query_limit = 3;    # seconds

# Takes the options of Tools::start().
sub new
{
	my ($class, %option) = @_;
	my $self = bless { %option, events => [] }, $class;
	my ($hosts, $ports) = map {
		my $key = $_;
		join ',', map { $_->{$key} } @{ $self->{servers} }
	} qw(host port);

	$_->{offset} = (-s $_->{log}) // 0 for @{ $self->{servers} };
	$self->{conninfo} =
		"host=$hosts port=$ports user=tools dbname=postgres target_session_attrs=read-write connect_timeout=2 "
	  . 'keepalives_idle=5 keepalives_interval=2 keepalives_count=5';
	@ENV{qw(PGUSER PGPASSWORD PGCONNECT_TIMEOUT)} = (@option{qw(superuser password)}, 1);
	return $self;
}

# ---- reports ----

sub note { my ($self, $text) = @_; printf "%.3f %s\n", time(), $text =~ s/\s+/ /gr; return }
sub count { my ($self, $what) = @_; QuorumNodes::write_file('counts', '>>', "$what\n"); return }

sub find
{
	my ($self, $kind, $text) = @_;
	$self->note("FOUND $kind: $text");
	QuorumNodes::write_file('findings', '>>', "$kind\t" . $text =~ s/\s+/ /gr . "\n");
	return;
}

# Record that a tool needs manual intervention.  This counts as a failure unless the manual documents the
# case.
sub needs_operator
{
	my ($self, $is_documented, $kind, $case, $details) = @_;
	return $self->find($kind, "$case: $details") if !$is_documented;
	$self->note("as documented, $case: $details");
	$self->count("($case)");
	return;
}

# ---- programs and queries ----

# Start a program, with its output in the file.  Returns its process ID.
sub spawn
{
	my ($self, $output, $program, @arguments) = @_;
	defined(my $pid = fork()) or die "fork: $!\n";
	return $pid if $pid;
	open(STDOUT, '>', $output) && open(STDERR, '>&', \*STDOUT) && exec "$self->{bindir}/$program", @arguments;
	POSIX::_exit(127);
}

# Run a program for a limited time.  Returns true if it succeeded, and its output.
sub run
{
	my ($self, $seconds, $program, @arguments) = @_;
	my $pid = $self->spawn("output.$$", $program, @arguments);
	my $until = time() + $seconds;

	while (waitpid($pid, POSIX::WNOHANG) == 0)
	{
		kill 'KILL', $pid if time() > $until;
		sleep 0.02;
	}
	return ($? == 0, join "\n", QuorumNodes::read_lines("output.$$"), time() > $until ? "killed after $seconds s" : ());
}

# Call $code until it returns true, and return that result.  Returns nothing after $seconds.
sub retry
{
	my ($self, $seconds, $code) = @_;
	for (my $until = time() + $seconds; time() < $until; sleep 0.1)
	{
		my $result = $code->();
		return $result if $result;
	}
	return;
}

# Return the result of a query, or undef if it fails.
sub ask
{
	my ($self, $server, $sql, $seconds) = @_;
	my ($answer) = QuorumQuery::ask($server->{sockets} // $self->{sockets},
		$server->{port}, 'postgres', $sql, $seconds // $query_limit);
	return $answer;
}

# Run any statement, and die if it fails.
sub execute
{
	my ($self, $server, $sql) = @_;
	my ($succeeded, $output) =
	  $self->run(60, 'psql', '-XAtq', '-h', $self->{sockets}, '-p', $server->{port}, '-d', 'postgres', '-c', $sql);
	die "$server->{name}: " . $output =~ s/\s+/ /gr . "\n" if !$succeeded;
	return;
}

# Return the leader if it accepts writes, which implies that no failover can discard its timeline.  Updates
# the fields "history", "timeline", "flushed", "segment_size" and "version".
sub leader
{
	my ($self) = @_;
	my $sql = <<'EOQ';
SELECT wal.timeline, pg_current_wal_flush_lsn(), pg_size_bytes(current_setting('wal_segment_size')), current_setting('server_version_num'),
	pg_read_file('pg_wal/' || wal.timeline || '.history', 0, 1000000, true)
FROM quorum.status, left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) AS wal (timeline)
WHERE role = 'leader' AND gate = 'open'
EOQ

	for my $server ($self->{leader} // (), $self->standbys)
	{
		next if ($self->ask($server, 'SELECT pg_is_in_recovery()', 1) // '') ne 'f';
		my ($timeline, $flushed, $size, $version, $history) = split /\|/, $self->ask($server, $sql) // '', 5 or next;
		next if hex($timeline) < ($self->{timeline} // 0);
		push @{ $self->{events} }, { at => time(), server => $server->{name}, what => 'leads ' . hex $timeline }
		  if !$self->{leader};
		@$self{qw(leader timeline flushed segment_size version)} =
		  ($server, hex $timeline, ToolsCheck::parse_lsn($flushed), $size, $version);
		$self->{history} = ToolsCheck::parse_history($self->{timeline}, $history);
		return $server;
	}
	return;
}

# Return the servers other than the last known leader.  Some of them may be down, or not exist.
sub standbys
{
	my ($self) = @_;
	return grep { $_ != ($self->{leader} // 0) } @{ $self->{servers} };
}

# Return the standbys that are running, are members, and replay without a delay.
sub current_standbys
{
	my ($self) = @_;
	my %members = map { $_ => 1 } split /\n/, $self->ask($self->{leader}, 'SELECT name FROM quorum.members') // '';
	return grep { $members{ $_->{name} } && ($self->ask($_, 'SHOW quorum.replay_delay') // '') eq '0' } $self->standbys;
}

# ---- files ----

# Read the new lines of the server logs, and return all events.  An event has the time at which it was read, because the test
# shifts the clocks of the servers.
sub read_logs
{
	my ($self) = @_;
	for my $server (@{ $self->{servers} })
	{
		open(my $in, '<', $server->{log}) or next;
		$server->{offset} = 0 if (-s $in) < $server->{offset};
		seek $in, $server->{offset}, 0;
		while (my $line = <$in>)
		{
			last if $line !~ /\n\z/;
			$server->{offset} += length $line;
			my $what = ToolsCheck::parse_log_line($line) // next;
			push @{ $self->{events} }, { at => time(), server => $server->{name}, what => $what };
		}
	}
	return $self->{events};
}

sub writes
{
	my ($self) = @_;
	return ToolsCheck::parse_writes(map { QuorumNodes::read_lines($_) } @{ $self->{writers} });
}

sub files_in
{
	my ($self, $directory) = @_;
	opendir(my $entries, $directory) or return;
	return grep { !/^\./ } readdir $entries;
}

sub boundary_is_chance
{
	my ($self, $timeline) = @_;
	return ToolsCheck::boundary_is_chance($self->read_logs, @$self{qw(history segment_size)}, $timeline);
}

1;
