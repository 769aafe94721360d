# PairOracle.pm
#	  Decide whether any member could lead and commit under the injected faults, and compare that with what
#	  the cluster did.
#
# The decision does not rely on pg_quorum's own status.  It uses only the faults, the WAL, pg_control, the
# state files and the process list.  The rules are the same as in test/sim/pairs/oracle.c.
package PairOracle;

use strict;
use warnings;

use File::Temp ();
use List::Util qw(any first max reduce);
use QuorumNodes;
use QuorumProcesses;
use QuorumState;
use TortureFiles;

my $terms_max = 2;    # new terms allowed per minute while no member can serve (G8)

# ---- reading the disks ----------------------------------------------------------------------

# Compare WAL positions, or IDs of member sets.
sub compare { my ($one, $other) = @_; return $one->[0] <=> $other->[0] || $one->[1] <=> $other->[1] }

# Return { end => [ timeline, position ], start, commits => { xid => 1 } } for the newest timeline in
# pg_wal.  The end is zero while a copy has moved the WAL aside.
sub read_wal
{
	my ($cluster, $node) = @_;
	my $links = File::Temp->newdir("$node->{dir}.wal-XXXX");

	# pg_waldump fails if it meets a segment that has only been allocated.
	for my $path (grep { m{/[0-9A-F]{24}$} } glob "$node->{dir}/pg_wal/*")
	{
		symlink $path, $links . ($path =~ s{.*/}{/}r) if (eval { TortureFiles::content($path, 40) } // '') =~ /[^\0]/;
	}
	my $pieces = TortureFiles::pieces("$links");
	my $timeline = max(keys %$pieces) // return { end => [ 0, 0 ] };
	my (undef, $text) = QuorumNodes::run($cluster->bin('pg_waldump'),
		'-r', 'Transaction', '-p', "$links", '-t', $timeline, '-s', TortureFiles::lsn($pieces->{$timeline}));
	return {
		end => [ $timeline, TortureFiles::end_of_wal($text) ],
		start => $pieces->{$timeline},
		commits => { map { $_ => 1 } $text =~ /tx: +(\d+),.*desc: COMMIT /g }
	};
}

# Return true if the node's WAL contains the commit.  $commit has a timeline, an xid, and "after", an LSN just
# before the commit record.
sub has_commit
{
	my ($node, $wal, $commit) = @_;
	my $timeline = $wal->{end}[0];

	return 0 if $timeline < $commit->{timeline};
	return $wal->{commits}{ $commit->{xid} } || $wal->{start} > $commit->{after} if $timeline == $commit->{timeline};
	return
	  any { /^$commit->{timeline}\t(\S+)/ && TortureFiles::position($1) > $commit->{after} }
	  QuorumNodes::read_lines(sprintf '%s/pg_wal/%08X.history', $node->{dir}, $timeline);
}

sub is_primary
{
	my ($cluster, $node) = @_;
	return (QuorumNodes::run($cluster->bin('pg_controldata'), $node->{dir}))[1] =~
	  /^Database cluster state: +in production/m ? 1 : 0;
}

sub stored_term
{
	my (@hosts) = @_;
	return max map { QuorumState::in_directory($_->{dir})->{term} } @hosts;
}

# Return the faults, role and WAL position of each host.  $commit is the last acknowledged commit.
sub read_members
{
	my ($cluster, $commit, @hosts) = @_;
	my @states = map { QuorumState::in_directory($_->{dir}) } @hosts;
	my $newest = reduce { compare($a->{set_id}, $b->{set_id}) >= 0 ? $a : $b } @states;
	my @members;

	for my $host (@hosts)
	{
		my $state = shift @states;
		my %member = (
			%{ $host->{has} },
			letter => $host->{letter},
			witness => !$host->{port},
			recovering => $state->{recovering},
			left_out => $newest->{left_out}{ $host->{name} },
			end => [ 0, 0 ]);
		push @members, \%member;
		next if $member{witness};

		my $wal = read_wal($cluster, $host);
		my $titles = join "\n", map { QuorumProcesses::title($_) } $cluster->pids($host);
		$member{end} = $state->{recovering} ? $state->{votes_by} : $wal->{end};
		$member{has_commits} = has_commit($host, $wal, $commit);
		$member{primary} = is_primary($cluster, $host) && $titles =~ /walwriter/;
		$member{standby} = $titles =~ /startup/ && $titles =~ /^postgres: \S+ pg_quorum/m;
		$member{rewinds} = $titles =~ m{/pg_rewind\0} ? 1 : 0;
		$member{streams} = $titles =~ /walreceiver|backlog receiver/ ? 1 : 0;
	}
	return @members;
}

# ---- Deciding which member could serve ------------------------------------------------------

# Would $voter elect $member?  A server whose postmaster or disk hangs cannot restart as a standby.
sub would_vote
{
	my ($voter, $member, $ignore_wal) = @_;

	return 1 if $voter->{witness};
	return 0 if ($voter->{hung} || $voter->{disk}) && !$voter->{standby};
	return $ignore_wal || $voter->{left_out} || compare($voter->{end}, $member->{end}) <= 0;
}

# Could this member lead and commit?  It needs every acknowledged commit, the votes of a majority,
# and enough standbys, which may have to be copied first.  $blocked has keys such as "wal B A".
#
# ignore_wal: voters accept a candidate with less WAL than they have, contrary to E3.
# any_stream: a standby counts even if its quorum link to the leader has failed.
# no_copy: a standby that is to be copied slowly does not count.
sub could_serve
{
	my ($member, $members, $blocked, %assume) = @_;
	my $leads = $member->{primary} && $member->{end}[0] == max map { $_->{end}[0] } @$members;
	my ($votes, $standbys) = (1, 0);

	return 0
	  if !$member->{has_commits} || any { $member->{$_} } qw(witness down hung disk sessions recovering left_out);
	for my $other (grep { $_ != $member && !$_->{down} } @$members)
	{
		my $talks = !$blocked->{"quorum $other->{letter} $member->{letter}"}
		  && !$blocked->{"quorum $member->{letter} $other->{letter}"};
		my $can_stream =
			 !$other->{witness}
		  && !$other->{disk}
		  && !$blocked->{"wal $other->{letter} $member->{letter}"}
		  && (!$other->{hung} || ($leads && $other->{streams}));

		$votes++ if $talks && ($leads || would_vote($other, $member, $assume{ignore_wal}));
		$standbys++ if $can_stream && ($talks || $assume{any_stream}) && !($other->{copy} && $assume{no_copy});
	}
	my $half = int(@$members / 2);
	return $votes > $half && $standbys >= $half - grep { $_->{witness} } @$members;
}

# Must commits wait for a slow copy?  A running rewind is not interrupted (G12).
sub is_copy_necessary
{
	my ($members, $blocked) = @_;
	return (any { $_->{rewinds} } @$members) || !any { could_serve($_, $members, $blocked, no_copy => 1) } @$members;
}

# Return the result of a run and its explanation.  Uppercase results are failures.  $served_by is the letter
# of the member on which commits resumed in time, if any.  $terms is the number of new terms in the minute
# after the time limit.
sub judge
{
	my ($members, $blocked, $served_by, $terms) = @_;

	if ($served_by)
	{
		my $leader = first { $_->{letter} eq $served_by } @$members;
		return ('serves', "$served_by commits") if could_serve($leader, $members, $blocked, any_stream => 1);
		return ('IMPOSSIBLE', "$served_by commits, although the faults should prevent that");
	}
	my $able = first { could_serve($_, $members, $blocked) } @$members;
	return ('STALL', "$able->{letter} could serve, $terms terms in the last minute") if $able;
	return ('CHURN', "no member can serve, $terms terms in the last minute") if $terms > $terms_max;
	$able = first { could_serve($_, $members, $blocked, ignore_wal => 1) } @$members;
	return ('outvoted', "$able->{letter} has all commits, but a voter has more WAL") if $able;
	return ('none-can', "no member can serve, $terms terms in the last minute");
}

# Return the start and end of the last series of commits without a gap longer than $pause.  @times must be
# sorted.
sub last_series
{
	my ($pause, @times) = @_;
	my $from = $#times;

	return if !@times;
	$from-- while $from > 0 && $times[$from] - $times[ $from - 1 ] <= $pause;
	return @times[ $from, -1 ];
}

1;
