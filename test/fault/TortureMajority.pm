# TortureMajority.pm
#	  Availability check for torture.pl: a healthy majority must accept writes within a time limit.
#
# Once a majority of the voters has been healthy and connected for bound() seconds, a write must have been
# acknowledged, regardless of earlier faults and of faults on other members.  Two writers
# (test/drill/writer.c) try all hosts throughout the run.  test/sim/majority.c is the simulator's equivalent.
# This module is a part of TortureNemesis.pm, and uses its methods.
package TortureMajority;

use strict;
use warnings;
use List::Util qw(max min);
use Time::HiRes qw(time);
use QuorumNodes;

my $lease = 2;    # seconds; as in TortureNemesis.pm
my $look_every = 0.1;    # seconds between availability checks
my $syncs = 20;    # sequential fsyncs in an election and a promotion
my %round_trips = (failover => 15, copy => 175);    # in series, until a commit; and for a rewind or clone
my $copied = 20;    # assumed speed of a rewind or clone, in MB/s
my $boots = 3;    # seconds allowed for a server start
my $half = 15;    # seconds to replace a leader that sends heartbeats but no WAL (G2)
my $ways = 10;    # seconds for members to reconnect over a different network path
my $size_every = 3;    # seconds between measurements of the data size
my $forbids = qr/^(fsync|full_page_writes)$/;    # a server with these turned off counts as faulty

# Return the longest permitted outage in seconds.
#
# Detecting the leader's failure takes one lease.  It takes four if the faulty leader still sends heartbeats
# ("speaks"; G2, G4), and $half seconds if only its WAL is blocked ("half").  The limit adds:
# - one second, $syncs fsyncs and the round trips for the election and the promotion;
# - the writer's response timeout ("patience");
# - if a member has only just recovered ("fresh"), a lease, and "copy" seconds each for a rewind and a clone;
# - with a witness, two leases to remove a member from the sync set (Y4).
sub bound
{
	my (%run) = @_;
	return ($run{half} ? $half : $run{speaks} ? 4 * $lease : $lease) + 1 +
	  $syncs * $run{fsync} +
	  $round_trips{failover} * ($run{round_trip} // 0) +
	  $run{patience} +
	  ($run{fresh} ? $lease + 2 * $run{copy} : 0) +
	  ($run{witness} ? 2 * $lease : 0);
}

# Return { waited, bound, group } for the majority that has been healthy longest, or nothing if none can serve.
# "waited" is how long that group has been healthy without a write.  The arguments are:
#   now, wrote  the current time, and the time of the last acknowledged write
#   hosts       for each: name, number, hurt (time of its last fault), speaks (its worker runs),
#               data (it is not a witness), behind (it may lack acknowledged commits)
#   cut         { "number number" => time at which that link was last broken }
#   fsync, round_trip, patience, copy: see bound()
sub outage
{
	my (%run) = @_;
	my @hosts = @{ $run{hosts} };
	my $best;
	for my $set (1 .. 2**@hosts - 1)
	{
		my @group = grep { $set >> $_ & 1 } 0 .. $#hosts;
		next if @group != int(@hosts / 2) + 1 || !can_serve(\@hosts, @group);
		my $since = max map { $hosts[$_]{hurt} } @group;
		for my $one (@group)
		{
			$since = max($since, $run{cut}{"$hosts[$one]{number} $hosts[$_]{number}"} // 0) for @group;
		}
		$best = { since => $since, group => \@group } if !$best || $since < $best->{since};
	}
	return if !$best;
	my %in = map { $_ => 1 } @{ $best->{group} };
	my $from = max($best->{since}, $run{wrote});
	my $bound = bound(
		%run,
		witness => scalar(grep { !$_->{data} } @hosts),
		fresh => $best->{since} > $run{wrote} - $lease - 2 * $run{copy},
		half => scalar(grep { !$in{$_} && ($hosts[$_]{half} // 0) > $run{wrote} - $lease } 0 .. $#hosts),
		speaks =>
		  scalar(grep { !$in{$_} && $hosts[$_]{speaks} && $hosts[$_]{hurt} > $run{wrote} - $lease } 0 .. $#hosts));
	return { waited => $run{now} - $from, bound => $bound, group => [ map { $hosts[$_]{name} } @{ $best->{group} } ] };
}

# Return true if the group has all commits.  With a witness, one data node is enough if it is in the sync set.
sub can_serve
{
	my ($hosts, @group) = @_;
	my $data = grep { $_->{data} } @$hosts;
	my @with = grep { $_->{data} } @$hosts[@group];
	return $data == @$hosts || @with == $data || grep { !$_->{behind} } @with;
}

# ---- Observing the cluster --------------------------------------------------------------------

# Start the availability check.  $files lists the writers' output files; %disks has fsync, round_trip and
# patience for bound().
sub watch_writes
{
	my ($self, $files, %disks) = @_;
	@$self{qw(writes disks wrote)} = ($files, \%disks, time());
	return;
}

sub stop_watching { my ($self) = @_; delete @$self{qw(writes awaited)}; return }

# Return a summary of the longest outage that was observed under each time limit.
sub waits
{
	my ($self) = @_;
	return join(', ',
		map { sprintf '%.1f s of %.1f s', $self->{longest}{$_}, $_ }
		sort { $a <=> $b } keys %{ $self->{longest} // {} })
	  || 'nobody looked';
}

# Mark the node as faulty now, and optionally for the next $seconds.
sub hurt
{
	my ($self, $node, $seconds) = @_;
	$self->{hurt}{ $node->{name} } = max($self->{hurt}{ $node->{name} } // 0, time() + ($seconds // 0));
	return;
}

# Record that the node's heartbeats arrive, but its WAL is blocked.
sub half_connected { my ($self, $node) = @_; $self->{half}{ $node->{name} } = time(); return }

# Treat all links as broken for $ways seconds, because the members may have to reconnect.
sub change_ways
{
	my ($self) = @_;
	for my $one ($self->hosts)
	{
		$self->{cut_at}{"$one->{number} $_->{number}"} = time() + $ways for $self->others($one);
	}
	return;
}

sub read_writes
{
	my ($self) = @_;
	for my $file (@{ $self->{writes} })
	{
		open(my $in, '<', $file) or next;
		seek $in, $self->{writes_read}{$file} // 0, 0;
		while (my $line = <$in>)
		{
			last if $line !~ /\n\z/;
			$self->{writes_read}{$file} += length $line;
			$self->{wrote} = max($self->{wrote}, $1 / 1000) if $line =~ /^A (\d+\.\d+) /;
		}
	}
	return;
}

# Update the estimated time for cloning and starting a node, from the size of the largest data directory.
sub look_at_size
{
	my ($self) = @_;
	return if time() < ($self->{size_at} // 0);
	$self->{size_at} = time() + $size_every;
	my ($status, $text) = QuorumNodes::run('du', '-sm', grep { -d } map { $_->{dir} } $self->{cluster}->nodes);
	my $megabytes = max(0, $text =~ /^(\d+)\t/mg);
	$self->{disks}{copy} = $boots + $megabytes / $copied + $round_trips{copy} * $self->{disks}{round_trip};
	return;
}

# Find frozen processes.  Returns { node name => { any, worker } }; "worker" is set for a process of
# pg_quorum.
sub stopped
{
	my ($self) = @_;
	my %stopped;
	opendir(my $proc, '/proc') or die "/proc: $!\n";
	for my $pid (grep { /^\d+$/ } readdir $proc)
	{
		my $cwd = readlink("/proc/$pid/cwd") // next;
		my ($node) = grep { $cwd eq $_->{dir} || index($cwd, "$_->{dir}/") == 0 } $self->hosts or next;
		open(my $in, '<', "/proc/$pid/stat") or next;
		next if (readline($in) // '') !~ /\) T /;
		$stopped{ $node->{name} }{any} = 1;
		open($in, '<', "/proc/$pid/cmdline") or next;
		$stopped{ $node->{name} }{worker} = 1 if (readline($in) // '') =~ /pg_quorum/;
	}
	return \%stopped;
}

sub runs
{
	my ($self, $host) = @_;
	return $host->{pid} && kill 0, $host->{pid} if $host == ($self->{cluster}{witness} // 0);
	return 0 if !$self->alive($host);
	return ((QuorumNodes::read_lines("$host->{dir}/postmaster.pid"))[7] // '') !~ /^stopping/;
}

sub is_ill
{
	my ($self, $host, $stopped) = @_;
	my $name = $host->{name};
	return
		!$self->runs($host)
	  || $stopped->{$name}
	  || $host->{disk_fault}
	  || $self->{replacing}{$name}
	  || $self->{out}{$name}
	  || ($self->{filled} && $host == $self->{small})
	  || grep { /$forbids/ } keys %{ $self->{altered}{$name} // {} };
}

# Check availability, and report each outage that exceeds its limit once.  Call this continually.
sub look_at_majority
{
	my ($self) = @_;
	my $now = time();
	return if !$self->{writes} || $now < ($self->{looked_at} // 0) + $look_every;
	$self->{looked_at} = $now;
	$self->read_writes;
	$self->look_at_size;
	my $stopped = $self->stopped;
	my @hosts;
	for my $host ($self->hosts)
	{
		$self->hurt($host)
		  if $self->is_ill($host, $stopped)
		  || $self->{forgetful}
		  || ($self->{forgetting} && $self->{forgetting}{step} ne 'calm');
		push @hosts,
		  {
			name => $host->{name},
			number => $host->{number},
			hurt => $self->{hurt}{ $host->{name} } // 0,
			speaks => $self->runs($host) && !($stopped->{ $host->{name} } // {})->{worker},
			data => $host != ($self->{cluster}{witness} // 0),
			behind => $self->{behind}{ $host->{name} },
			half => $self->{half}{ $host->{name} }
		  };
	}
	$self->{cut_at}{$_} = max($now, $self->{cut_at}{$_} // 0) for $self->{cluster}->network->bad_links;
	$self->look_who_is_behind(\@hosts) if $self->{cluster}{witness};
	$self->reset_when_well($_) for grep { !$stopped->{ $_->{name} } } $self->{cluster}->nodes;
	my $outage = outage(
		now => $now,
		wrote => $self->{wrote} // $now,
		hosts => \@hosts,
		cut => $self->{cut_at} // {},
		%{ $self->{disks} });
	$self->note_outage($outage) if $outage;
	return;
}

sub note_outage
{
	my ($self, $outage) = @_;
	my $late = $outage->{waited} > $outage->{bound};
	my $bound = sprintf '%.0f', $outage->{bound};
	$self->{longest}{$bound} = max($self->{longest}{$bound} // 0, $outage->{waited});
	if ($self->{late} && $self->{wrote} > $self->{late})
	{
		delete $self->{late};
		$self->{log}->('writes go on');
	}
	return if !$late || $self->{late};
	$self->{late} = $self->{wrote};
	my $text = sprintf '%s are well for %.1f s, and no write was acknowledged (%.1f s are allowed), after: %s',
	  join(' and ', @{ $outage->{group} }),
	  @$outage{qw(waited bound)}, join('; ', @{ $self->{recent} // [] });
	for my $node ($self->{cluster}->nodes)
	{
		my ($status, $said) = $self->{answer}->($node,
			q{SELECT concat_ws(', ', role, phase, 'term ' || term, 'gate ' || gate, reason) FROM quorum.status});
		$text .= "; $node->{name}: " . ($said =~ s/\n.*//sr || 'no answer');
	}
	$self->{log}->("NOBODY SERVES: $text");
	push @{ $self->{gaps} }, $text;
	return;
}

# Assume that a data node may lack commits after any fault, until the leader reports that it is in the sync
# set.
sub look_who_is_behind
{
	my ($self, $hosts) = @_;
	for (grep { $_->{data} && $_->{hurt} > time() - $look_every } @$hosts)
	{
		$self->{behind}{ $_->{name} } = 1;
	}
	return if !%{ $self->{behind} // {} } || time() < ($self->{ask_behind_at} // 0);
	$self->{ask_behind_at} = time() + 1;
	my $leader = $self->{leader}->() // return;
	my ($status, $text) = $self->{answer}->(
		$leader, q{SELECT name FROM quorum.members WHERE kind = 'voter' AND electable AND in_sync_rule AND NOT left_out}
	);
	return if $status != 0;
	delete $self->{behind}{$_} for $leader->{name}, split /\n/, $text;
	return;
}

# Retry resetting the altered settings of a node that was down during the previous attempt.
sub reset_when_well
{
	my ($self, $node) = @_;
	my $name = $node->{name};
	return if !$self->{reset_due}{$name} || time() < $self->{reset_due}{$name};
	$self->{reset_due}{$name} = time() + 2;
	$self->reset_settings($node);
	delete $self->{reset_due}{$name} if !$self->{altered}{$name};
	return;
}

# ---- Pausing fault injection --------------------------------------------------------------------

# Return true while no new fault may be injected.  After half of the faults, injection pauses until writes
# resume, so that the recovery time can be checked.
sub waits_for_writes
{
	my ($self) = @_;
	my $struck = $self->{awaited} // return 0;
	return 1 if !$self->{late} && (time() < $struck + 1.5 * $lease || $self->{wrote} < time() - 0.5);
	delete $self->{awaited};
	return 0;
}

sub await_writes
{
	my ($self) = @_;
	$self->{awaited} = time() if $self->{writes} && !$self->{pace} && $self->draw(2);
	return;
}

1;
