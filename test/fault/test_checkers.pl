#!/usr/bin/perl
# test_checkers.pl
#	  Can each checker of torture.pl fail?  Histories as they should be, and one for each thing
#	  that must not be there; no server.
use strict;
use warnings;
use FindBin ();
use lib $FindBin::RealBin, "$FindBin::RealBin/../perl", "$FindBin::RealBin/tools";
use File::Temp ();
use PairList;
use PairOracle;
use Test::More;
use ToolsCheck;
use ToolsStreams;
use TortureCheck;
use TortureFiles;
use TortureLog;
use TortureMajority;
use TortureNemesis;
use TorturePower;
use TortureRegister;

# ---- histories of clients --------------------------------------------------------------------

# What is found in lines of clients (a leading s: of a standby) and this end.
sub judged
{
	my ($lines, %there) = @_;
	my $check = TortureCheck->new;
	$check->final(lists => {}, total => 0, numbers => {}, ledger => {}, registers => {}, %there);
	$check->parse(s/^s //r, /^s / ? 1 : 0) for @$lines;
	$check->check;
	return join ' ', sort keys %{ $check->{count} };
}

sub fine { my ($name, @history) = @_; return is(judged(@history), '', "nothing wrong: $name") }
sub found { my ($kinds, $name, @history) = @_; return is(judged(@history), $kinds, "$kinds: $name") }

fine('nothing at all', []);
fine('one of each kind', [
	'0 10 ok 0 5432 3 list a:1:11 a:2:21', '5 20 ok 2 5432 3 list r:1:11 a:1:12 r:1:11,12 r:2:21 a:2:22', '30 40 ok 1 5432 3 list r:1:11,12 r:2:21,22',
	'50 60 failed 1 5432 3 list a:1:13 r:1:11,12,13', '50 70 unknown 0 5432 3 list a:1:14', '50 70 unknown 0 5432 3 list a:1:15 a:2:25',
	's 80 90 ok 1 5433 0 list r:1: r:2:', '0 9 ok 0 5432 3 ledger l:1 l:2', '0 9 failed 0 5432 3 ledger l:3', '0 9 unknown 0 5432 3 ledger l:4 l:5',
	'0 9 ok 0 5432 3 bank t:1:2:3', '0 9 ok 1 5432 3 bank sum:0', '0 9 ok 0 5432 3 seq n:1', '20 29 failed 0 5432 3 seq n:2', '30 40 unknown 0 5432 3 seq n:3',
	'0 9 ok 0 5432 3 register W:1:5', '10 19 ok 0 5432 3 register R:1:5' ],
	lists => { 1 => [ 11, 12, 15 ], 2 => [ 21, 22, 25 ] }, ledger => { 1 => 1, 2 => 1 }, numbers => { 1 => 1 }, registers => { 1 => 5 });
fine('a line that was cut off with its client', ['0 10 o']);

found('lost', 'an acknowledged value', ['0 10 ok 0 1 3 list a:1:11'], lists => {});
found('lost', 'half of an unknown transaction', ['0 10 unknown 0 1 3 list a:1:11 a:1:12'], lists => { 1 => [11] });
found('lost', 'an acknowledged id', ['0 10 ok 0 1 3 ledger l:1 l:2'], ledger => { 1 => 1 });
found('lost', 'half of an unknown transaction of the ledger', ['0 10 unknown 0 1 3 ledger l:1 l:2'], ledger => { 1 => 1 });
found('lost', 'an acknowledged number', ['0 10 ok 0 1 3 seq n:7']);
found('lost', 'a prepared transaction', ['0 10 unknown 0 1 3 bank t:1:2:3 p:gone']);
found('duplicate', 'a value', ['0 10 ok 0 1 3 list a:1:11'], lists => { 1 => [ 11, 11 ] });
found('duplicate', 'an id', ['0 10 ok 0 1 3 ledger l:1'], ledger => { 1 => 2 });
found('seq', 'a number handed out twice', [ '0 10 ok 0 1 3 seq n:7', '20 30 ok 0 1 4 seq n:7' ], numbers => { 7 => 1 });
found('bank', 'a total that was read', ['0 10 ok 1 1 3 bank sum:-3']);
found('bank', 'the total in the end', [], total => 4);

found('vanished', 'a value that was read', [ '0 10 unknown 0 1 3 list a:1:11', '20 30 ok 0 1 3 list r:1:11' ]);
found('vanished', 'on a standby', [ '0 10 unknown 0 1 3 list a:1:11', 's 20 30 ok 0 1 0 list r:1:11' ]);
found('vanished', 'read by who failed later', [ '0 10 unknown 0 1 3 list a:1:11', '20 30 failed 0 1 3 list r:1:11' ]);
found('vanished', 'another order', [ '0 10 ok 0 1 3 list a:1:11', '0 10 ok 0 1 3 list a:1:12', '0 10 ok 0 1 3 list r:1:12,11' ], lists => { 1 => [ 11, 12 ] });
found('stale', 'acknowledged before the read began', [ '0 10 ok 0 1 3 list a:1:11', '20 30 ok 0 1 3 list r:1:' ], lists => { 1 => [11] });
fine('acknowledged when the read began', [ '0 10 ok 0 1 3 list a:1:11', '10 30 ok 0 1 3 list r:1:' ], lists => { 1 => [11] });
fine('a standby may be behind', [ '0 10 ok 0 1 3 list a:1:11', 's 20 30 ok 1 1 0 list r:1:' ], lists => { 1 => [11] });

my @times = ('0 10 ok 0 1 3 clock c:500', '11 20 ok 0 1 3 clock c:501', '5 15 ok 0 1 3 clock c:499');
fine('a time that goes forward', [@times]);
found('clock', 'a time that came before', [ @times, '21 30 ok 0 1 4 clock c:400' ]);
found('clock', 'a time that comes twice', [ @times, '5 30 ok 0 1 4 clock c:501' ]);
my @held = ('0 10 ok 0 1 3 lock k:7:100', '50 60 ok 0 1 3 lock k:7:100', '70 80 ok 0 2 4 lock');
fine('a lock that passes on after its TTL', [ @held, '140 150 ok 0 2 4 lock k:8:100' ]);
found('lock', 'a lock with two holders', [ @held, '130 149 ok 0 2 4 lock k:8:100' ]);
found('lock', 'a token that decreases', [ @held, '200 210 ok 0 2 4 lock k:6:100' ]);
my @named = ('0 10 unknown 0 1 3 list T::7:0/1:ab:9 a:1:11', '0 10 failed 0 1 3 list T::7:0/1:ab:8 a:1:12');
fine('outcomes', [ @named, '20 30 ok 0 1 0 outcome o:committed:7:0/1:ab:9', '20 30 ok 0 1 0 outcome o:aborted:7:0/1:ab:8', '20 30 ok 0 1 0 outcome o:in_progress:7:0/1:ab:9' ],
	lists => { 1 => [11] });
found('outcome', 'aborted, and there', [ @named, '20 30 ok 0 1 0 outcome o:aborted:7:0/1:ab:9' ], lists => { 1 => [11] });
found('outcome', 'committed, and not there', [ @named, '20 30 ok 0 1 0 outcome o:committed:7:0/1:ab:9' ]);
fine('a value read behind its commit', ['20 30 ok 0 1 0 own w:1:11 r:1:10,11,12'], lists => { 1 => [ 10, 11, 12 ] });
found('own', 'a value that is missing', ['20 30 ok 0 1 0 own w:1:11 r:1:10,111']);
found('own', 'a commit that is called lost', ['20 30 failed 0 1 0 own w:1:11 e:QR002']);

found('G0', 'two orders of writes', [ '0 90 ok 0 1 3 list a:1:11 a:2:21', '0 90 ok 0 1 3 list a:1:12 a:2:22' ], lists => { 1 => [ 11, 12 ], 2 => [ 22, 21 ] });
found('G1a', 'a refused transaction is there', ['0 10 failed 0 1 3 list a:1:11'], lists => { 1 => [11] });
found('G1a', 'a refused transaction of the ledger is there', ['0 10 failed 0 1 3 ledger l:1'], ledger => { 1 => 1 });
found('G1a', 'a refused transaction was read', [ '0 10 failed 0 1 3 list a:1:11', '0 30 ok 0 1 3 list r:1:11' ]);
found('G1b', 'half of a transaction was read', [ '0 90 ok 0 1 3 list a:1:11 a:1:12', '0 90 ok 0 1 3 list r:1:11' ], lists => { 1 => [ 11, 12 ] });
found('G1c', 'each has read from the other', [ '0 90 ok 0 1 3 list a:1:11 r:2:21', '0 90 ok 0 1 3 list a:2:21 r:1:11' ], lists => { 1 => [11], 2 => [21] });
found('G1c', 'by way of others, one of them unknown', [ '0 90 ok 0 1 3 list a:1:11 r:3:32,31', '0 90 ok 0 1 3 list a:2:21 r:1:11', '0 90 unknown 0 1 3 list a:3:31', '0 90 ok 0 1 3 list a:3:32 r:2:21' ],
	lists => { 1 => [11], 2 => [21], 3 => [ 32, 31 ] });
found('real-time', 'acknowledged first, committed last', [ '0 10 ok 0 1 3 list a:1:11', '20 30 ok 0 1 3 list a:1:12' ], lists => { 1 => [ 12, 11 ] });
fine('both at once', [ '0 10 ok 0 1 3 list a:1:11', '10 30 ok 0 1 3 list a:1:12' ], lists => { 1 => [ 12, 11 ] });
fine('unknown first, committed last', [ '0 10 unknown 0 1 3 list a:1:11', '20 30 ok 0 1 3 list a:1:12' ], lists => { 1 => [ 12, 11 ] });

my @skewed_read = ('0 90 ok 0 1 3 list a:1:11 a:2:21', '0 90 ok LEVEL 1 3 list r:1: r:2:21');
found('G-single', 'a snapshot with half of a transaction', [ map { s/LEVEL/1/r } @skewed_read ], lists => { 1 => [11], 2 => [21] });
found('G-single', 'so for a serializable one', [ map { s/LEVEL/2/r } @skewed_read ], lists => { 1 => [11], 2 => [21] });
found('G-single', 'and on a standby', [ map { s/LEVEL/1/r =~ s/^(.*r:1:)/s $1/r } @skewed_read ], lists => { 1 => [11], 2 => [21] });
fine('read committed has a snapshot for each statement', [ map { s/LEVEL/0/r } @skewed_read ], lists => { 1 => [11], 2 => [21] });
found('G-single', 'the later of two in real time, not the earlier', [ '0 90 ok 1 1 3 list r:1: r:3:31', '10 20 ok 0 1 3 list a:1:11', '30 40 ok 0 1 3 list a:3:31' ],
	lists => { 1 => [11], 3 => [31] });
fine('the earlier of two in real time, not the later', [ '0 90 ok 1 1 3 list r:1:11 r:3:', '10 20 ok 0 1 3 list a:1:11', '30 40 ok 0 1 3 list a:3:31' ],
	lists => { 1 => [11], 3 => [31] });

my @early_read = ('0 90 ok 0 1 3 list a:1:11', '10 20 ok 0 2 TERM list r:1:11', '30 40 ok 1 1 3 list r:1:');
found('G-single', 'the leader shows a commit, and then does not', [ map { s/TERM/3/r } @early_read ], lists => { 1 => [11] });
fine('a standby with read_max_age = 0 shows a commit before the leader', [ map { s/TERM/0/r } @early_read ], lists => { 1 => [11] });
found('stale', 'but it must not be behind', [ '0 10 ok 0 1 3 list a:1:11', '20 30 ok 0 2 0 list r:1:' ], lists => { 1 => [11] });

my @skewed_write = ('0 90 ok LEVEL 1 3 list r:1: a:2:21', '0 90 ok LEVEL 1 3 list r:2: a:1:11');
found('G2-item', 'each has overwritten what the other has read', [ map { s/LEVEL/2/r } @skewed_write ], lists => { 1 => [11], 2 => [21] });
fine('repeatable read does not see it', [ map { s/LEVEL/1/r } @skewed_write ], lists => { 1 => [11], 2 => [21] });
found('G2-real-time', 'one of them acknowledged before', [ '50 100 ok 2 1 3 list r:1:', '0 100 ok 2 1 3 list a:1:11 r:2:', '10 20 ok 2 1 3 list a:2:21' ],
	lists => { 1 => [11], 2 => [21] });

# ---- registers -------------------------------------------------------------------------------

# start end what values, "-" for an end: no answer
sub operations
{
	return map {
		my ($start, $end, $what, @values) = split / /;
		my %op = (start => $start, end => $end eq '-' ? undef : $end, what => $what, line => $_);
		$what eq 'C' ? @op{qw(old new result)} = @values : ($op{value} = $values[0] // '');
		\%op;
	} @_;
}

sub verdict { my ($want, $name, @operations) = @_; my ($is) = TortureRegister::linearizable(operations(@operations)); return is($is, $want, "register, $want: $name") }

verdict('yes', 'nothing');
verdict('yes', 'one after the other', '0 9 R', '10 19 W 5', '20 29 R 5', '30 39 C 5 6 1', '40 49 C 5 7 0', '50 59 R 6');
verdict('yes', 'at the same time, either order', '0 9 W 5', '0 9 W 6', '10 19 R 5');
verdict('yes', 'an unknown write, seen late', '0 9 W 5', '10 - W 6', '20 29 R 5', '30 39 R 6');
verdict('yes', 'an unknown write, never seen', '0 9 W 5', '10 - W 6', '20 29 R 5', '30 39 R 5');
verdict('yes', 'an unknown exchange, seen', '0 9 W 5', '10 - C 5 6', '20 29 R 6');
verdict('no', 'an acknowledged write is not read', '0 9 W 5', '10 19 R');
verdict('no', 'back to what was before', '0 9 W 5', '10 - W 6', '20 29 R 6', '30 39 R 5');
verdict('no', 'two have exchanged the same value', '0 9 W 5', '10 19 C 5 6 1', '10 19 C 5 7 1');
verdict('no', 'an exchange found another value where there was this one', '0 9 W 5', '10 19 C 5 6 0');
verdict('no', 'an unknown exchange had nothing to exchange', '0 9 W 5', '10 - C 4 6', '20 29 R 6');
verdict('no', 'read before it was written', '0 9 R 5', '10 19 W 5');
{
	local $TortureRegister::steps_max = 20;
	verdict('undecided', 'too many at once', (map { "0 99 W $_" } 1 .. 9), '100 109 R 10');
	my $check = TortureCheck->new;
	$check->parse($_) for (map { "0 99 ok 0 1 3 register W:1:$_" } 1 .. 9), '0 9 ok 0 1 3 register W:2:5';
	$check->final(total => 0, registers => { 1 => 10, 2 => 5 });
	$check->check;
	is("$check->{undecided} of $check->{registers_judged}", '1 of 2', 'register: what is undecided is counted');
}
found('register', 'what is there in the end is not what was written', [ '0 9 ok 0 1 3 register W:1:5' ], registers => { 1 => 4 });
found('register', 'nothing is there in the end', [ '0 9 ok 0 1 3 register W:1:5' ]);
found('register', 'a refused write is there', [ '0 9 failed 0 1 3 register W:1:5', '10 19 ok 0 1 3 register R:1:5' ], registers => { 1 => 5 });
fine('an exchange without an answer', [ '0 9 ok 0 1 3 register W:1:5', '10 19 unknown 0 1 3 register C:1:5:6:' ], registers => { 1 => 6 });

# The search against all orders of small histories drawn by chance.
sub every_order
{
	my ($state, @left) = @_;
	return 1 if !grep { defined $_->{end} } @left;
	for my $i (0 .. $#left)
	{
		my $one = $left[$i];
		next if grep { defined $_->{end} && $_->{end} < $one->{start} } @left;
		my $next = TortureRegister::after($state, $one) // next;
		return 1 if every_order($next, @left[ grep { $_ != $i } 0 .. $#left ]);
	}
	return 0;
}

my $seed = $ENV{SEED} // ($ENV{LONG} ? time() % 1_000_000 : 1);
my ($rounds, $wrong, %verdicts) = (2000, 0);
srand $seed;
for (1 .. $rounds)
{
	my @drawn = operations(map {
		my ($start, $value, $old) = map { int rand $_ } 30, 3, 3;
		my $end = rand() < 0.2 ? '-' : $start + int rand 12;
		my $what = (qw(R W C))[ rand 3 ];
		"$start $end " . ($what eq 'C' ? "C $old $value " . int rand 2 : "$what $value");
	} 1 .. 6);
	my ($is) = TortureRegister::linearizable(@drawn);
	$verdicts{$is}++;
	$wrong++ if $is ne (every_order('', @drawn) ? 'yes' : 'no');
}
is($wrong, 0, "register: $rounds histories of seed $seed judged as by trying every order");
cmp_ok($verdicts{$_} // 0, '>', 20, "... of which some are: $_") for qw(yes no);

# ---- logs ------------------------------------------------------------------------------------

my @log = ('1795269131.301 LOG:  quorum: candidate in term 2', '1795269131.305 LOG:  quorum: elected leader of term 2',
	'1795269131.447 LOG:  quorum: promoted to timeline 2', '1795269131.493 LOG:  quorum: now accepting writes in term 2',
	'1795269136.669 LOG:  quorum: stopped accepting writes in term 2', '1795269139.234 LOG:  quorum: voted for n3 (3) in term 4',
	'1795269139.261 LOG:  quorum: leader is n3 (3) in term 4', '1795269139.300 LOG:  checkpoint starting: force');

sub of_terms
{
	my (%logs) = @_;
	my %found;
	TortureLog::check_terms({ map { my $node = $_; $node => [ map { TortureLog::parse($_) } @{ $logs{$node} } ] } keys %logs }, sub { $found{ $_[0] }++ });
	return join ' ', sort keys %found;
}

is(scalar(grep { TortureLog::parse($_) } @log), 6, 'log: every line that has a term or a vote is read');
is_deeply(TortureLog::check_terms({ n2 => [ map { TortureLog::parse($_) } @log ] }, sub { die "@_\n" }), { 2 => [ 1795269131.493, 'n2' ] },
	'log: when which gate was open');
is(of_terms(n2 => \@log, n3 => ['1795269139.255 LOG:  quorum: elected leader of term 4']), '', 'nothing wrong: two leaders, one after the other');
is(of_terms(n2 => \@log, n3 => ['1795269139.255 LOG:  quorum: gate open in term 2']), 'two leaders', 'two leaders: two gates in a term');
is(of_terms(n2 => \@log, n1 => ['1795269139.255 LOG:  quorum: elected leader of term 4']), 'two leaders', 'two leaders: one says so of another one');
is(of_terms(n2 => [ @log[ 5, 0 ] ]), 'falling term', 'falling term: a candidate in an old one');
is(of_terms(n2 => [ $log[0], '1795269131.400 LOG:  quorum: voted for n1 (1) in term 2' ]), 'two votes', 'two votes: for itself, and for another');
is(of_terms(n2 => [ $log[5], '1795269139.400 LOG:  quorum: voted for n1 (1) in term 4' ]), 'two votes', 'two votes: for two others');

is(of_terms(n2 => [ $log[5], '1795269139.300 LOG:  quorum: joining the cluster with member ID 5', '1795269139.400 LOG:  quorum: voted for n1 (1) in term 4' ]), '',
	'nothing wrong: another member of the same name');
is(of_terms(w => [ map { "2026-11-21 13:52:1$_.000 UTC witness[17] LOG:  quorum: voted for n$_ ($_) in term 2" } 1, 2 ]), 'two votes', 'two votes: of a witness');

# ---- changes of leader -----------------------------------------------------------------------

# Lines of each node: "elected leader of term 2" and the like.
sub changes_of
{
	my (%logs) = @_;
	my (%events, %courses);
	for my $node (keys %logs)
	{
		my @lines = map { "1795269139.255 LOG:  quorum: $_" } @{ $logs{$node} };
		$events{$node} = [ map { TortureLog::parse($_) } @lines ];
		$courses{$node} = [ map { TortureLog::parse_course($_) } @lines ];
	}
	my $is = TortureLog::count_changes(\%events, \%courses);
	return join ' ', (map { "$_=$is->{$_}" } qw(failovers switchovers moved rewound cloned joined)),
	  map { "[$_]=$is->{why}{$_}" } sort keys %{ $is->{why} };
}

my @leads = map { my $term = $_; [ "elected leader of term $term", "gate open in term $term" ] } 0 .. 9;
is(changes_of(n1 => [ $leads[1][1] ]), 'failovers=0 switchovers=0 moved=0 rewound=0 cloned=0 joined=0', 'changes: whoever leads first is no change');
is(changes_of(n1 => [ @{ $leads[1] }, 'resigned from term 1: postmaster died' ], n2 => [ 'leader n1 (1) of term 1 lost: resigned', @{ $leads[3] } ]),
	'failovers=1 switchovers=0 moved=1 rewound=0 cloned=0 joined=0 [postmaster died]=1', 'changes: one of a leader that says that it dies');
is(changes_of(n1 => [ $leads[1][1] ], n2 => [ 'leader n1 (1) of term 1 lost: no heartbeat within the lease duration', @{ $leads[2] } ]),
	'failovers=1 switchovers=0 moved=1 rewound=0 cloned=0 joined=0 [no heartbeat within the lease duration]=1', 'changes: of one that others miss');
is(changes_of(n1 => [ $leads[1][1], @{ $leads[2] } ]), 'failovers=1 switchovers=0 moved=0 rewound=0 cloned=0 joined=0 [it says nothing]=1',
	'changes: the same node, elected again');
is(changes_of(n1 => [ $leads[1][1], 'resigned from term 1: handed over' ], n2 => [ @{ $leads[2] } ]),
	'failovers=0 switchovers=1 moved=1 rewound=0 cloned=0 joined=0', 'changes: what was asked for is no failover');
is(changes_of(n1 => [ $leads[1][1] ], n2 => [ $leads[2][0] ], n3 => [ @{ $leads[3] } ]),
	'failovers=1 switchovers=0 moved=1 rewound=0 cloned=0 joined=0 [it says nothing]=1', 'changes: who was elected and never served is none');
is(changes_of(n1 => [ $leads[1][1] ], n2 => [ $leads[2][1] ]), 'failovers=0 switchovers=0 moved=0 rewound=0 cloned=0 joined=0',
	'changes: a gate without an election is none');
is(changes_of(n1 => [ $leads[1][1], $leads[1][1] ]), 'failovers=0 switchovers=0 moved=0 rewound=0 cloned=0 joined=0', 'changes: a gate that opens again is none');
is(changes_of(n1 => [ 'this member was rewound and is following in term 5, after 1285 ms', 'this member was cloned and is following in term 6, after 14200 ms', 'this member was rewound and is following in term 7, after 9 ms',
			'joining the cluster with member ID 5' ]), 'failovers=0 switchovers=0 moved=0 rewound=2 cloned=1 joined=1', 'changes: who came back, and how');

sub of_gates
{
	my ($gates, @lines) = @_;
	my $check = TortureCheck->new;
	$check->parse($_) for @lines;
	TortureLog::check_gates($gates, $check->{transactions}, $check->finder);
	return join ' ', sort keys %{ $check->{count} };
}

my @served = ('100 110 ok 0 1 3 bank sum:0', '300 310 ok 0 2 4 bank sum:0');
is(of_gates({ 3 => 90, 4 => 290 }, @served), '', 'nothing wrong: one gate after the other');
is(of_gates({ 3 => 90, 4 => 290 }, @served, '280 320 ok 0 1 3 bank sum:0'), '', 'nothing wrong: what began before may answer later');
is(of_gates({ 3 => 90, 4 => 290 }, @served, '290 299 ok 0 1 3 bank sum:0'), '', 'nothing wrong: at the same instant');
is(of_gates({ 3 => 90, 4 => 290 }, @served, '291 299 ok 0 1 3 bank sum:0'), 'gates overlap', 'gates overlap: by the log of the later leader');
is(of_gates({ 3 => 90 }, @served, '311 320 ok 0 1 3 bank sum:0'), 'gates overlap', 'gates overlap: by what the later leader has answered');
is(of_gates({ 3 => 90, 4 => 290 }, @served, '291 299 failed 0 1 3 bank sum:0', '291 299 unknown 0 1 3 bank sum:0'), '', 'nothing wrong: who is refused was not served');

# ---- files -----------------------------------------------------------------------------------

my $dir = File::Temp->newdir;
my %wal = map { $_ => "$dir/$_" } qw(n1 n2 n3);

sub put
{
	my ($node, $name, $text) = @_;
	open(my $out, '>:raw', "$wal{$node}/$name") or die "$name: $!\n";
	print $out $text;
	close $out or die "$name: $!\n";
	return;
}

my %switches;
sub of_wal
{
	my (%ends) = @_;
	my @found;
	my $compared = TortureFiles::check_wal(\%wal, \%ends, \%switches, sub { push @found, "@_" });
	return wantarray ? (join('; ', @found), $compared) : join '; ', @found;
}

mkdir $_ or die "$_: $!\n" for values %wal;
my $segment = '00000002000000010000000A';
my $start = TortureFiles::position('1/A000000');
my $bytes = join '', map { chr($_ % 251) } 1 .. 3000;
put('n1', $segment, $bytes . 'older things');
put('n2', $segment, substr($bytes, 0, 2000) . 'recycled' x 300);
put('n3', '00000003000000010000000A', 'of another timeline' x 200);
my %ends = (n1 => { 2 => $start + 3000 }, n2 => { 2 => $start + 2000 }, n3 => { 3 => $start + 3000 });
is_deeply([ of_wal(%ends) ], [ '', 2000 ], 'nothing wrong: the same WAL as far as both have it');
is(of_wal(%ends, n2 => { 2 => $start + 2001 }), 'WAL differs 00000002000000010000000A of n2 and n1, timeline 2 at 1/A0007D0, compared to 1/A0007D1', 'WAL differs: in its last byte');
substr($bytes, 1000, 1) = '!';
put('n2', $segment, $bytes);
like(of_wal(%ends), qr{WAL differs .* at 1/A0003E8}, 'WAL differs: in the middle');
put('n3', $segment, $bytes);
is_deeply([ of_wal(n2 => $ends{n2}, n3 => { 2 => $start + 3 * 16 * 1024 * 1024 }) ], [ '', 2000 ], 'nothing wrong: the end is in a later segment');
is_deeply([ of_wal(n1 => $ends{n1}) ], [ '', 0 ], 'nothing wrong: nobody else has it');
%switches = (2 => [ TortureFiles::switches('rmgr: XLOG        len (rec/tot):     24/    24, tx:          0, lsn: 1/A0003D0, prev 1/A000350, desc: SWITCH ') ]);
is_deeply([ of_wal(%ends) ], [ '', 1000 ], 'nothing wrong: the difference is behind a switch to the next segment');
%switches = (2 => [ $start + 1001, $start - 1 ]);
like(of_wal(%ends), qr{WAL differs .* at 1/A0003E8}, 'WAL differs: in the record that switches');
%switches = ();

is_deeply(TortureFiles::pieces($wal{n3}), { 2 => $start, 3 => $start }, 'WAL: one piece for each timeline');
put('n3', '000000020000000100000005', '');
put('n3', '00000002000000010000000B', '');
is_deeply(TortureFiles::pieces($wal{n3}), { 2 => $start, 3 => $start }, 'WAL: what is left of an older piece does not count');
put('n3', '00000003000000010000000B', "\0" x 8192);
TortureFiles::set_unwritten_aside($wal{n3});
is_deeply([ TortureFiles::names($wal{n3}, qr/^00000003/) ], [ '00000003000000010000000A', '00000003000000010000000B.unwritten' ], 'WAL: what was made ahead is set aside, and nothing else');
my $error = 'pg_waldump: error: error in WAL record at 1/A000100: ';
is(TortureFiles::lsn(TortureFiles::end_of_wal($_->[0])), $_->[1], "WAL ends: $_->[2]")
  for [ $error . 'invalid record length at 1/A000128: wanted 24, got 0', '1/A000128', 'no more records' ],
  [ $error . 'record with incorrect prev-link 0/12 at 1/A000130', '1/A000130', 'an older record' ],
  [ $error . 'unexpected pageaddr 1/2000000 in log segment 00000002000000010000000A, offset 8192', '1/A000100', 'an older page' ],
  [ 'pg_waldump: error: could not find file "00000002000000010000000B": No such file or directory', '1/B000000', 'no more files' ],
  [ 'pg_waldump: error: could not find a valid record after 1/A000000', '1/A000000', 'nothing' ];
ok(!eval { TortureFiles::end_of_wal('all is well'); 1 }, 'WAL: an answer that nobody understands is no end');

sub of_histories
{
	my @found;
	my $compared = TortureFiles::check_histories(\%wal, sub { push @found, "@_" });
	return join '; ', "$compared compared", @found;
}

put($_, '00000003.history', "1\t0/507C038\tno recovery target specified\n") for qw(n1 n2);
put('n3', '00000003.history', "# pg_quorum: no leader in term 3\n");
is(of_histories(), '1 compared', 'nothing wrong: the same histories, and a placeholder');
put('n3', '00000003.history', "1\t0/507C040\tno recovery target specified\n");
is(of_histories(), '2 compared; history files differ 00000003.history of n3 is not that of n1', 'history files differ: in a position');
put('n3', '00000003.history', '');
is(of_histories(), '2 compared; history files differ 00000003.history of n3 is not that of n1', 'history files differ: one that is still needed is empty');
unlink glob("$wal{n3}/0000000[23]00000001*");
put('n3', '00000004000000010000000C', '');
is(of_histories(), '1 compared', 'nothing wrong: an empty history file that is older than all WAL');

# ---- a power cut -----------------------------------------------------------------------------

# What shim.c writes down, by hand: kind, offset and size of the file, bytes.
my $host = { dir => "$dir/host", undo => "$dir/host.undo" };
sub undone_of
{
	my ($path, @undo) = @_;
	my @status = stat $path;
	open(my $out, '>>:raw', "$host->{undo}/$status[0]-$status[1]") or die "$path: $!\n";
	print $out map { pack('q4', @$_[ 0 .. 2 ], length $_->[3]) . $_->[3] } @undo;
	close $out or die "$path: $!\n";
	return;
}

sub text_of { my ($path) = @_; open(my $in, '<:raw', $path) or return 'not there'; local $/; return <$in> // '' }

mkdir $_ or die "$_: $!\n" for $host->{dir}, $host->{undo}, my $pg_wal = "$host->{dir}/pg_wal", my $state = "$host->{dir}/pg_quorum";
$wal{host} = $pg_wal;
put('host', 'synced', 'abcdefgh');
put('host', 'written', 'aXXYYfgh and more');
undone_of("$pg_wal/written", [ 1, 1, 8, 'bc' ], [ 1, 2, 8, 'Xd' ], [ 1, 4, 8, 'e' ], [ 1, 8, 8, '' ]);
is_deeply([ TorturePower::undo($host) ], [ 14, 0 ], 'power cut: what was written since the last fsync is lost');
is(text_of("$pg_wal/$_->[0]"), $_->[1], "power cut: $_->[0] is as it was") for [ written => 'abcdefgh' ], [ synced => 'abcdefgh' ];
is_deeply([ TorturePower::undo($host) ], [ 0, 0 ], 'power cut: nothing is lost twice');

$wal{host} = $state;
put('host', 'state', 'new');
$wal{host} = $host->{undo};
put('host', 'kept-1.000000001', 'old');
undone_of($state, [ 2, 0, 0, "$state/state.tmp\0$state/state\0$host->{undo}/kept-1.000000001" ]);
is_deeply([ TorturePower::undo($host) ], [ 0, 1 ], 'power cut: a rename that was not fsynced is lost');
is(text_of("$state/$_->[0]"), $_->[1], "power cut: $_->[0] is as before the rename") for [ state => 'old' ], [ 'state.tmp' => 'new' ];
$wal{host} = $state;
put('host', 'half', 'abc');
undone_of("$state/half", [ 1, 0, 3, 'xyz' ]);
open(my $half, '>>:raw', (glob("$host->{undo}/*-*"))[0]) or die "half: $!\n";
print $half pack('q4', 1, 0, 3, 99) . 'not all of it';
close $half;
is_deeply([ TorturePower::undo($host), text_of("$state/half") ], [ 3, 0, 'xyz' ], 'power cut: half an entry was followed by no write');

# ---- does a majority serve? --------------------------------------------------------------------

# Three hosts, and what is different: hurt => { number => instant }, others as for outage().  The group, how long
# it has waited, and how long it may.
sub missing
{
	my (%run) = @_;
	my $hurt = delete $run{hurt} // {};
	my @hosts = map { { name => $_, number => $_, hurt => $hurt->{$_} // 0, speaks => 1, data => 1, %{ $run{host}{$_} // {} } } } 1 .. 3;
	my $outage = TortureMajority::outage(now => 100, wrote => 90, cut => {}, fsync => 0, patience => 0, copy => 1, hosts => \@hosts, %run) // return 'nobody can';
	return join ' ', "@{ $outage->{group} }:", @$outage{qw(waited bound)};
}

is(missing(wrote => 100, hurt => { 1 => 100 }), '2 3: 0 9', 'majority: who writes does not wait');
is(missing(hurt => { 1 => 100 }, host => { 1 => { speaks => 0 } }), '2 3: 10 3', 'majority: a silent leader is missed for a lease and a second');
is(missing(hurt => { 1 => 100 }), '2 3: 10 9', 'majority: one that speaks, for four');
is(missing(hurt => { 1 => 100, 2 => 95 }, host => { 1 => { speaks => 0 } }), '2 3: 5 7', 'majority: who came back has to be copied and started');
is(missing(hurt => { 1 => 100, 2 => 100 }), '1 2: 0 7', 'majority: it waits since the last of them is well');
is(missing(hurt => { 1 => 100 }, cut => { '2 3' => 98, '3 2' => 98 }, host => { 1 => { speaks => 0 } }), '2 3: 2 7', 'majority: and since they reach each other');
is(missing(fsync => 0.04, hurt => { 1 => 100 }, host => { 1 => { speaks => 0 } }), '2 3: 10 3.8', 'majority: slow disks take their time');
is(missing(hurt => { 1 => 100 }, host => { 1 => { speaks => 0 }, 3 => { data => 0 } }), '2 3: 10 7', 'majority: a node and a witness');
is(missing(hurt => { 1 => 100 }, host => { 1 => { speaks => 0 }, 2 => { behind => 1 }, 3 => { data => 0 } }), '1 2: 0 11', 'majority: not with a node that may have been left out');

# ---- pairs of lasting faults -----------------------------------------------------------------

# Three members, of which A is the primary, and all have the same WAL; and their blocked links.
sub pair_cluster
{
	my (%case) = @_;
	my @members = map { { letter => $_, has_commits => 1, end => [ 1, 100 ], primary => $_ eq 'A', standby => $_ ne 'A', streams => $_ ne 'A', %{ $case{$_} // {} } } } qw(A B C);
	return (\@members, { map { $_ => 1 } @{ $case{blocked} // [] } });
}

sub pair_result
{
	my (%case) = @_;
	my ($result, $text) = PairOracle::judge(pair_cluster(%case), $case{served_by}, $case{terms} // 0);
	return $result . ($text =~ /^([A-C]) / ? " $1" : '');
}

is(pair_result(served_by => 'A'), 'serves A', 'pairs: commits succeed');
is(pair_result(served_by => 'A', B => { disk => 1 }, blocked => ['wal C A']), 'IMPOSSIBLE A', 'pairs: commits although no standby can flush them');
is(pair_result(A => { down => 1 }, B => { down => 1 }, terms => 2), 'none-can', 'pairs: no majority');
is(pair_result(A => { down => 1 }, B => { down => 1 }, terms => 3), 'CHURN', 'pairs: ... and a term that keeps rising');
is(pair_result(B => { has_commits => 0, end => [ 1, 90 ] }, blocked => [ 'quorum A B', 'quorum B A', 'wal B A', 'wal C A' ]), 'STALL C', 'pairs: the standbys could take over');
is(pair_result(A => { down => 1 }, blocked => ['quorum B C']), 'none-can', 'pairs: a vote needs both directions of the link');
is(pair_result(A => { down => 1 }, B => { hung => 1 }), 'none-can', 'pairs: a hung standby cannot follow a new leader');
is(pair_result(C => { down => 1 }, B => { hung => 1 }), 'STALL A', 'pairs: ... but its stream continues');
is(pair_result(A => { disk => 1 }, blocked => ['quorum B C']), 'none-can', 'pairs: a former leader whose disk hangs is of no help');
is(pair_result(A => { down => 1 }, B => { sessions => 1, end => [ 1, 110 ] }), 'outvoted C', 'pairs: a voter has unacknowledged WAL');
is(pair_result(B => { disk => 1 }, C => { witness => 1 }), 'STALL A', 'pairs: a leader and a witness need no standby');
is(pair_result(A => { down => 1 }, B => { left_out => 1 }, C => { witness => 1 }), 'none-can', 'pairs: a standby that is out of sync cannot lead');
ok(PairOracle::is_copy_necessary(pair_cluster(B => { copy => 1, recovering => 1 }, C => { down => 1 })), 'pairs: the only standby is being copied');
ok(!PairOracle::is_copy_necessary(pair_cluster(B => { copy => 1, recovering => 1 })), 'pairs: ... or one that is not needed');
is(join(' ', PairOracle::last_series(3, 1, 2, 9, 12, 13)), '9 13', 'pairs: a pause ends a series of commits');
is(join(',', PairList::draw(1, 12)), join(',', (PairList::draw(1, 60))[ 0 .. 11 ]), 'pairs: a seed repeats its draws');
ok(!eval { PairList::parse($_) }, "pairs: \"$_\" is refused") for '3 down:D', '2w disk:C', '3 wal:A', '3 down:A 0 hung:A', '4 down:A';

# ---- partial blocks --------------------------------------------------------------------------

mkdir($wal{global} = "$dir/global") or die "$dir/global: $!\n";
put('global', 1, 'x' x 8192 . "\0" x 4096);
put('global', 2, 'x' x 8193 . "\0" x 4095);
TortureFiles::trim_interrupted_extensions($dir);
is(-s "$dir/global/1", 8192, 'a partial block of zeros is removed before the checksums are verified');
is(-s "$dir/global/2", 12288, 'a partial block with data is kept');

# ---- the standard tools ----------------------------------------------------------------------

my $segment_size = 0x1000000;
my $timelines = ToolsCheck::parse_history(7, "1\t0/2800000\tno recovery target specified\n\n4\t0/4000000\tno recovery target specified\n");
sub wal_name { my ($timeline, $number) = @_; return sprintf '%08X%08X%08X', $timeline, 0, $number }

ok(ToolsCheck::is_in_history($timelines, 1, 0x2800000), 'tools: a backup that ends with its timeline can be restored');
ok(!ToolsCheck::is_in_history($timelines, 1, 0x2800008), 'tools: one that ends in discarded WAL cannot');
ok(!ToolsCheck::is_in_history($timelines, 5, 0x3000000), 'tools: nor can one of a discarded timeline');
is_deeply([ ToolsCheck::segments_between($timelines, 0x1000028, 0x4000028, $segment_size) ], [ wal_name(1, 1), wal_name(4, 2), wal_name(4, 3), wal_name(7, 4) ],
	'tools: a restore needs each segment from the newest timeline that has begun in it');
is_deeply([ ToolsCheck::segments_between($timelines, 0xFFF00000, 1 << 32, 0x100000) ], [qw(000000070000000000000FFF 000000070000000100000000)],
	'tools: segment names depend on the segment size');

sub obstacle { my (@names) = @_; return (ToolsCheck::receiver_obstacle($timelines, $segment_size, '00000004.history', @names))[0] // 'none' }

is(obstacle(wal_name(1, 1), wal_name(1, 2) . '.partial'), 'none', 'pg_receivewal: it can continue from the segment in which the timeline ends');
is(obstacle(wal_name(1, 1), wal_name(1, 2)), 'discarded', 'pg_receivewal: not if it has completed that segment');
is(obstacle(wal_name(5, 3) . '.partial'), 'discarded', 'pg_receivewal: nor on a discarded timeline');
is(obstacle(wal_name(4, 3)), 'boundary', 'pg_receivewal: nor at the exact end of a timeline');
is(obstacle(wal_name(4, 3), wal_name(7, 4) . '.partial'), 'none', 'pg_receivewal: unless it has reached the next timeline');

# The records are { LSN => length }, and the timeline ends at 0x1FFFF00, 256 bytes before the end of a segment.
sub unconfirmed
{
	my ($records, $request) = @_;
	return ToolsCheck::has_unconfirmed_wal(sub { pack 'L', $records->{ $_[0] } // 0 }, $segment_size, 0x1FFFF00, $request);
}

ok(!unconfirmed({}), 'pg_receivewal: its WAL ends with the timeline');
ok(!unconfirmed({ 0x1FFFF00 => 300 }, 0x2000000), 'pg_receivewal: it may have part of a record that crosses a segment boundary');
ok(unconfirmed({ 0x1FFFF00 => 300, 0x2000058 => 50 }, 0x2000000), 'pg_receivewal: but no record after that one');
ok(unconfirmed({ 0x1FFFF00 => 50, 0x1FFFF38 => 50 }), 'pg_receivewal: not even in the same segment');
ok(unconfirmed({ 0x1FFFF00 => 50 }, 0x2000000), 'pg_receivewal: nor a complete segment that the record does not fill');

my $written = ToolsCheck::parse_writes('C 500.0 5432', 'A 1000.0 5432 1', 'R 2000.0 5432 2', 'U 3000.0 5432 3', 'A 4000.0 5432 4', 'A 5000.0 5432 5');
sub wrong_rows { my ($ids, @periods) = @_; return join '; ', ToolsCheck::compare_rows($written, $ids, @periods) }

is(wrong_rows([ 1, 4, 5 ]) . wrong_rows([ 1, 3, 4, 4, 5 ]), '', 'rows: unanswered rows and duplicates are allowed');
is(wrong_rows([1]), '2 acknowledged rows are missing, from 4 to 5', 'rows: acknowledged rows must be present');
is(wrong_rows([ 1, 2, 4, 5 ]), '1 rejected rows are present, from 2 to 2', 'rows: rejected rows must be absent');
is(wrong_rows([1], [4.5]), '1 acknowledged rows are missing, from 4 to 4', 'rows: a restore may lack only those after its target');
is(wrong_rows([], [ 3.5, 4.5 ]), '2 acknowledged rows are missing, from 1 to 5', 'rows: a lost slot explains only those of its period');
is_deeply([ ToolsCheck::parse_inserts(join '', map { "$_\n" } 'B', map({ pack 'a N a n a N/a*', 'I', 10, 'N', 1, 't', $_ } 1, -20, 1234567890), 'C') ],
	[ 1, -20, 1234567890 ], 'rows: inserts are read from the output of pgoutput');
is(join('', ToolsCheck::compare_with_cluster([ 1, 3, 3 ], { 1 => 1, 4 => 1 })), '1 rows are not in the cluster, from 3 to 3', 'rows: a consumer must not be ahead of the cluster');

my %log_line = (
	cloned => 'cloning from n2 (member ID 2), which is the leader in election term 4',
	rewound => 'pg_rewind took 0.3 s',
	leads => 'promoted to timeline 4',
	led => 'now accepting writes in term 3',
	released => 'disk space is low: no longer retaining WAL for replication slot "s"',
	freed => 'enough disk space is free again',
	ready => 'the copy of logical replication slot "s" is ready',
	gap => 'WAL from 0/1000000 to 0/3000000 is missing on this server, and may not be in the archive');

# Each argument is "server event", one second after the previous one.  The first is at second 1.
sub logged
{
	my (@entries) = @_;
	my $at = 0;
	return [ map { my ($name, $event) = split / /; +{ at => ++$at, server => $name, what => ToolsCheck::parse_log_line("LOG:  quorum: $log_line{$event}") } } @entries ];
}
sub lacked { my ($kind, $since, @entries) = @_; return ToolsCheck::leader_lacked_slot(logged(@entries), 's', $kind, $since) }

ok(!lacked('physical', 0, 'a leads', 'b leads'), 'slots: a leader change explains no loss');
ok(!lacked('physical', 0, 'a cloned', 'b leads'), 'slots: nor does the clone of a member that has not led');
ok(!lacked('physical', 0, 'b leads', 'a released'), 'slots: nor a full disk on a standby');
ok(lacked('physical', 0, 'b leads', 'b released'), 'slots: a full disk on the leader does');
ok(lacked('physical', 0, 'b leads', 'a led', 'b released'), 'slots: even if the log of its predecessor is read later');
ok(lacked('physical', 0, 'a cloned', 'a leads', 'b leads'), 'slots: so does a cloned leader');
ok(!lacked('physical', 2, 'a cloned', 'a leads'), 'slots: unless the tool has caught up since the clone');
ok(lacked('physical', 2, 'a released', 'a freed', 'a leads'), 'slots: a released copy is created again only when the disk has space');
ok(!lacked('physical', 3, 'a released', 'a freed', 'a leads'), 'slots: unless the tool has caught up since then');
ok(!lacked('physical', 62, 'a released', ('b leads') x 60, 'a freed', 'a leads'), 'slots: a release does not explain a loss over a minute later');
ok(!lacked('physical', 0, 'b released', 'a freed', 'a leads'), 'slots: low disk space without a release explains no loss');
ok(lacked('logical', 2, 'a rewound', 'a leads'), 'slots: a rewound leader may lack a logical slot');
ok(!lacked('logical', 0, 'a rewound', 'a ready', 'a leads'), 'slots: unless its copy was ready');
ok(!lacked('logical', 3, 'a rewound', 'a leads'), 'slots: or the consumer has continued with that leader');

ok(!ToolsCheck::may_lack_summaries(logged('a rewound', 'a leads'), 'a', 0), 'summaries: a rewind does not explain their absence');
ok(ToolsCheck::may_lack_summaries(logged('a cloned'), 'a', 0), 'summaries: a clone does');
ok(ToolsCheck::may_lack_summaries(logged('b cloned', 'a rewound'), 'a', 0), 'summaries: so does a rewind from a clone');
ok(!ToolsCheck::may_lack_summaries(logged('b cloned'), 'a', 0), 'summaries: but not the clone of another member');
ok(!ToolsCheck::may_lack_summaries(logged('a cloned'), 'a', 2), 'summaries: nor a clone before the previous backup');

ok(ToolsCheck::archive_may_have_gap(logged('a cloned', 'a gap'), 0), 'archive: a clone explains a reported gap');
ok(!ToolsCheck::archive_may_have_gap(logged('a cloned', 'a leads'), 0), 'archive: a gap must be reported');
ok(!ToolsCheck::archive_may_have_gap(logged('a leads', 'a gap'), 0), 'archive: and must have a cause');

# Timelines 1 to 30 end in switchovers, and 31 in a failover.  The given ones end at a boundary.  The last of them is judged.
sub by_chance
{
	my (@at_boundary) = @_;
	my %offset = map { $_ => 0 } @at_boundary;
	my @history = map { +{ timeline => $_, end => $_ * $segment_size + ($offset{$_} // 8) } } 1 .. 31;
	my @events = map { +{ what => ToolsCheck::parse_log_line("LOG:  quorum: resigned from term $_: handed over") } } 1 .. 30;
	return ToolsCheck::boundary_is_chance(\@events, \@history, $segment_size, $at_boundary[-1]);
}

ok(by_chance(1, 2), 'boundary: a switchover may rarely end a timeline there');
ok(!by_chance(1, 2, 3), 'boundary: but not regularly');
ok(by_chance(1, 2, 3, 31), 'boundary: a failover always may');

# ---- who is alive ----------------------------------------------------------------------------

# Numbers of processes come again: one that a killed server had may be somebody else's.
my $server = { dir => "$dir/server" };
my $nemesis = bless { cluster => bless {}, 'QuorumNodes' }, 'TortureNemesis';
mkdir $server->{dir} or die "$server->{dir}: $!\n";
$wal{host} = $server->{dir};
put('host', 'postmaster.pid', "$$\n");
is($nemesis->alive($server), undef, 'a lock that names a process of somebody else: the server is dead');
chdir $server->{dir} or die "chdir: $!\n";
is($nemesis->alive($server), $$, 'one that names its own: it is alive');
chdir '/';

# A cluster whose leader answers no query.
package SilentCluster
{
	sub ask { return }
	sub find { my ($self, undef, $text) = @_; return push @{ $self->{found} }, $text }
}

sub findings_without_slot
{
	my ($seconds) = @_;
	my $cluster = bless { conninfo => '', found => [] }, 'SilentCluster';
	my $streams = ToolsStreams->new($cluster);
	my ($consumer) = grep { $_->{kind} eq 'logical' } @{ $streams->{tools} };

	$consumer->{replacing} = time() - $seconds;
	$streams->replace_slot($consumer, {}, 0) for 1 .. 2;
	return $cluster->{found};
}
is_deeply(findings_without_slot(60), [], 'tools: a new logical slot may take a minute');
is_deeply(findings_without_slot(400), ['the logical slot could not be created again for 300 s'], 'tools: one that takes too long is reported once');

# A cluster whose server n1 reports no lost slot, and then leads on the timeline "next_timeline".
package UnreportingCluster
{
	our @ISA = ('SilentCluster');

	sub ask { return '' }
	sub retry { my (undef, undef, $code) = @_; return $code->() }
	sub leader { my ($self) = @_; $self->{timeline} = $self->{next_timeline}; return $self->{n1} }
	sub standbys { return }
	sub needs_operator { my ($self, $is_documented, $kind, undef, $text) = @_; return $is_documented || $self->find($kind, $text) }
}

sub findings_of_unreported_loss
{
	my ($next_timeline) = @_;
	my $cluster = bless { conninfo => '', found => [], n1 => { name => 'n1' }, timeline => 2, next_timeline => $next_timeline }, 'UnreportingCluster';
	my $streams = ToolsStreams->new($cluster);
	my ($consumer) = grep { $_->{kind} eq 'logical' } @{ $streams->{tools} };

	$consumer->{complete_at} = time();
	$streams->replace_slot($consumer, $cluster->{n1}, 0);
	return $cluster->{found};
}
is_deeply(findings_of_unreported_loss(2), ['missing on n1, and quorum.check() does not report it'], 'tools: a leader must report a lost slot');
is_deeply(findings_of_unreported_loss(4), [], 'tools: ... but an answer from between two of its terms proves nothing');

done_testing();
