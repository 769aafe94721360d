# YearJudge.pm
#	  Holds what the product says against what then happens, after each line of a year.
#
#	my $before = YearJudge::look($line);
#	…the line is typed: $done has its exit status, what it printed, and how long it took…
#	my $finding = YearJudge::judge($line, $before, $done);    # undef, or [ what is wrong, the particulars ]
package YearJudge;

use strict;
use warnings;

use List::Util qw(max);
use Time::HiRes qw(time);
use YearHosts;
use YearLeftovers;
use YearPromises;
use YearTenant;

our $patience = 60;    # seconds until all are healthy again
our $silence = 15;     # ... without a write that is acknowledged
my $longest_pause = 8; # ... in a planned change, on a busy machine
my @writers = ('writer', 'writer.pool');    # files: the lines of test/drill/writer.c; the second one only with a pool
my $excuse = qr/other standbys? in sync, \d+ needed/;    # of a command that waits for one that is away
my $healthy = 1;       # so it was after the last line

# ---- before and after a line -------------------------------------------------------------------------------------

sub look
{
	my ($line) = @_;
	my $command = YearPromises::parse($line);
	my %seen = (at => time(), healthy => $healthy, command => $command, written => -s 'writer', up => [ up() ], tenant => scalar YearTenant::snapshot($line));

	($seen{next}) = said('status', (up())[0]) =~ /^ Next leader: (n\d)$/m if $healthy && $line =~ /^crash "\$\(leader\)"$/;
	return \%seen if !$command;
	$seen{started} = { map { $_ => YearPromises::started($_) } up() } if $command->{name} eq 'restart';
	$seen{secret} = { map { $_ => YearPromises::secrets($_) } up() } if $command->{name} eq 'rotate';
	$seen{state} = { map { $_ => state_of($_) } up() } if $command->{wrong} || $command->{name} =~ /^(?:settings|hba)$/;
	return \%seen;
}

sub judge
{
	my ($line, $before, $done) = @_;

	return [ 'it hangs', "$line\nhas not ended after $done->{seconds} s" ] if $done->{hangs};
	return after_tenant($line, $before, $done) if $before->{tenant};
	call_operator() if -e 'manual';
	YearPromises::remember($line, $before->{command}, $done->{code});
	my @ended = $line =~ /\b(?:stop|crash) \S+$/ ? () : ended(@{ $before->{up} });
	return [ 'a server has ended by itself', "@ended\n$done->{said}" ] if @ended;
	compare_next($before->{next}) if $before->{next};
	return promised($line, $before, $done) // serves() // whole() if $line =~ /^quiet\b/;    # most days are like this
	return promised($line, $before, $done) // serves() // paused($before, $done) // whole() // pages() // smooth($before, $done) // kept() // left($done) // (rand() < 0.2 && !leaves_restart($line) ? checked() : undef);
}

# With manual failover, an operator notices after a few seconds that there is no leader.  serves() then judges the result.
sub call_operator
{
	return if within(3, \&serving);
	print "         $_\n" for split /\n/, type('fail_over_if_asked; leader >/dev/null')->{said};
	return;
}

# After a tenant's action, and on the quiet days that follow it.  A disturbance explains other findings, so it is reported first.
# The second comparison finds a disturbance that began while the cluster was recovering from the action.
sub after_tenant
{
	my ($line, $before, $done) = @_;
	my $finding = YearTenant::disturbance($before->{tenant});
	if (!$finding)
	{
		my $other = promised($line, $before, $done) // serves() // whole();
		$finding = YearTenant::disturbance($before->{tenant}) // $other;
	}
	YearTenant::drop_slot();
	my @crashes = YearLeftovers::crashes();
	return $finding // (@crashes ? [ 'a server has crashed by itself', join "\n", @crashes ] : undef);
}

# The leader has died during a change of settings. The next line restarts what waits for that.
sub leaves_restart { my ($line) = @_; return $line =~ /outage .* & pg_quorum settings / }

# What the line has left behind.
sub left
{
	my ($done) = @_;
	return if !$healthy;
	my %members = members();
	return YearLeftovers::after_line($done->{group}, grep { $members{$_} } up());
}

# Who ran, and runs no more, although nobody has removed it. To restart may take a moment.
sub ended
{
	my (@before) = @_;
	my @ended;
	within(15, sub { my %up = map { $_ => 1 } up(); @ended = map { !$up{$_} && -s "n$_/PG_VERSION" ? "n$_" : () } @before; return !@ended });
	return @ended;
}

sub promised
{
	my ($line, $before, $done) = @_;
	my $command = $before->{command};
	my $said = "exit code $done->{code}: $done->{said}";
	my $wrong = $command && $command->{wrong};

	return [ 'a mistake is taken', $said ] if $wrong && $done->{code} == 0;
	return [ 'a refused command has changed something', $said . changes($before) ] if $before->{state} && $done->{code} != 0 && !within(10, sub { changes($before) eq '' });
	return if $wrong;
	return ends_early($line) || !$before->{healthy} && is_excused($done->{said}) ? undef : [ $before->{healthy} ? 'a healthy cluster refuses it' : 'it is refused while one is away', $said ] if $done->{code} != 0;

	my @without;
	my %members = members();
	my @there = grep { $members{$_} } up();
	return if within(5, sub { @without = YearPromises::without($command, $before, @there); return !@without });
	return [ 'it says done, and is not', "$said\n" . join "\n", @without ];
}

# With a witness, one that is away may be the only other one with data. "history" ends with 1 without its part (command.md).
sub is_excused
{
	my ($said) = @_;
	my %up = map { $_ => 1 } up();
	my @missing = $said =~ /the history of "n(\d)" is missing/g;
	push @missing, $said =~ /member "n(\d)" (?:is unreachable|does not answer), so it cannot / if file('w.pid') ne '';    # it is gone for less than a lease
	return $said =~ $excuse || file('w.pid') ne '' && $said =~ /no other voter is ready to (?:become the leader|lead)/ || @missing && !grep { $up{$_} } @missing;
}

# Whose end nobody can promise: the leader dies meanwhile.
sub ends_early { my ($line) = @_; return $line =~ /crash|outage/ }

# What a refused command leaves alone.
sub state_of
{
	my ($number) = @_;
	return join '', sort(split /^/, file("n$number/postgresql.auto.conf")), file("n$number/pg_hba.conf");
}
sub changes { my ($before) = @_; return join '', map { state_of($_) eq ($before->{state}{$_} // '') ? '' : "\nn$_ has other files" } grep { $before->{state}{$_} } up() }

# A row that was written from now on is acknowledged, by each way to the cluster.
sub serves
{
	my $now = time();

	for my $writer (grep { $_ eq 'writer' || file('pgbouncer.pid') ne '' } @writers)
	{
		next if within($silence, sub { last_acknowledged($writer) > $now });
		my $number = (up())[0];
		return [ $writer eq 'writer' ? 'nobody can write' : 'nobody can write through the pool', "for $silence s\n" . ($number ? said('status', $number) : 'no server runs') ];
	}
	return;
}

# The longest time between two acknowledged rows is in the log; a planned change has a limit.
sub paused
{
	my ($before, $done) = @_;
	my ($last, $longest) = (1000 * $before->{at}, 0);

	open(my $in, '<', 'writer') or return;
	seek $in, $before->{written} // 0, 0;
	for my $at (map { /^A (\d+\.\d+) / ? $1 : () } <$in>) { $longest = max($longest, $at - $last); $last = $at }
	$done->{pause} = $longest / 1000;
	return if !$before->{healthy} || !$before->{command} || $done->{pause} < $longest_pause;
	return [ 'writes stand still in a planned change', sprintf "for %.1f s\n%s", $done->{pause}, $done->{said} ];
}

# Two that are as good may stand at one moment: the one that status has named takes over mostly, not always.
sub compare_next
{
	my ($next) = @_;
	my $leader = 'n' . (serving() // return);
	print "         $leader leads, and status has named $next\n" if $leader ne $next;
	return;
}

sub last_acknowledged
{
	my ($writer) = @_;
	open(my $in, '<', $writer) or return 0;
	seek $in, max(0, (-s $in) - 4096), 0;
	my $last = 0;
	while (<$in>) { $last = $1 / 1000 if /^A (\d+\.\d+) / }
	close $in;
	return $last;
}

# In a planned change clients of a pool see a pause, and no error.
sub smooth
{
	my ($before, $done) = @_;
	return if !$before->{healthy} || $done->{code} != 0 || !$before->{command} || $before->{command}{name} !~ /^(?:switchover|restart|settings)$/;
	my @errors = map { /^([RUD]) (\d+)\.\d+ (.*)/ && $2 / 1000 > $before->{at} ? "$1 $3" : () } split /\n/, file('writer.pool');
	return @errors ? [ 'a client of the pool sees an error in a planned change', join "\n", @errors ] : undef;
}

# Metrics have the verdict of status, on every member.
sub pages
{
	my @others;
	return if !$healthy;
	within(10, sub { @others = grep { YearHosts::page($_, '/metrics') =~ /^pg_quorum_cluster_health [12]/m } up(); return !@others });
	return answers() // wrong_pages(@others);
}

sub wrong_pages
{
	my (@others) = @_;
	return if !@others;
	return [ 'status is healthy, and a page says otherwise', join "\n", map { "n$_: " . (YearHosts::page($_, '/status') =~ s/.*<body[^>]*>//sr =~ s/<[^>]*>|\s+/ /gr =~ s/ +/ /gr =~ s/^(.{600}).*/$1/sr) } @others ];
}

# Load balancers and probes find each member where it is.
sub answers
{
	my (%members, %wrong);
	my $leader = serving() // return;
	within(15, sub {
		%members = members();
		%wrong = ();
		for my $number (grep { $members{$_} } up())
		{
			my $late = (ask($number, 'SHOW quorum.replay_delay') // 0) ne '0';
			my %wanted = ('/primary' => $number == $leader, '/liveness' => 1, '/read-only' => !$late, '/replica' => !$late && $number != $leader, $late ? () : ('/readiness' => 1));
			for my $path (sort keys %wanted)
			{
				my ($answer) = YearHosts::page($number, $path) =~ m{^(HTTP/1\.\d \d+) };
				$wrong{"n$number$path"} = $answer // 'no answer' if $wanted{$path} != (($answer // '') =~ / 200$/ ? 1 : 0);
			}
		}
		return !%wrong;
	});
	return %wrong ? [ "n$leader leads, and HTTP says otherwise", join "\n", map { "$_: $wrong{$_}" } sort keys %wrong ] : undef;
}

# What was promised once still holds, for members that were away or came later, too.
sub kept
{
	return if !$healthy;
	my %members = members();
	my (@broken, $list);
	within(20, sub { @broken = YearPromises::broken(grep { $members{$_} } up()); return !@broken }) or return [ 'it was done, and is no more', join "\n", @broken ];
	return if !YearPromises::lost() || rand() < 0.6;
	within(10, sub { $list = said('undo --list', (grep { $members{$_} } up())[0]); @broken = grep { $list !~ /\.$_$/m } YearPromises::lost(); return !@broken })
	  or return [ 'a lost table is not in the list', "@broken\n$list" ];
	return;
}

# With a directory a command asks "postgres -C" where its server is, which costs more than the rest of it.
sub by_port { my ($number) = @_; return ('-h', '127.0.0.1', '-p', port($number), '-d', 'postgres') }
sub said { my ($what, $number, @where) = @_; my $done = type([ 'pg_quorum', split(' ', $what), @where ? @where : ('-D', "n$number"), '-U', 'dba' ], 30); return "pg_quorum $what on n$number, exit code " . ($done->{hangs} ? 'none' : $done->{code}) . ":\n$done->{said}" }

# While everybody is there, status says healthy before long, maybe after what it says to type. While one is away it does not.
sub whole
{
	my ($typed) = @_;
	my (%members, @away, $status);

	# Status says sooner or later that the archive cannot be reached.
	if (-d 'archive.away' || -d 'repo.away') { $healthy = 0; return }
	my $told = within($typed ? 30 : $patience, sub {
		%members = members() or return 0;
		my %up = map { $_ => 1 } up();
		@away = grep { !$up{$_} } sort keys %members;
		my ($asked) = grep { $members{$_} } sort keys %up;
		$status = said('status', $asked, by_port($asked));
		return $healthy = $status =~ /exit code 0:/ if !@away;
		return !grep { $status !~ /^ ! .*\bn$_\b/m } @away;
	});
	$healthy = 0 if !$told || @away;
	my @strangers = grep { !$members{$_} } ($status // '') =~ /\bn(\d)\b/g;
	return [ 'status names who is no member', $status ] if $told && @strangers;
	return if $told;
	return [ 'status does not name who is away', $status ] if @away;
	my $all = up() ? join "\n", map { said($_, (up())[0]) } qw(status check) : $status // 'nobody leads';
	my @commands = $typed ? () : advice($all);
	return [ 'not healthy again' . ($typed ? ', also after what it says to type' : ''), $all ] if !@commands;
	print "         it says to type: $_\n" for @commands;
	type($_) for @commands;
	return whole(1);
}

# What status and check say to type, for the first server that runs.
sub advice
{
	my ($text) = @_;
	my ($number) = up();
	return map { "$_ -D n$number -U dba" . (/ (?:restart|settings|rotate|remove) / ? ' --yes' : '') } $text =~ /"(pg_quorum (?:resume|restart|rotate|settings|remove)[^"]*)"/g;
}

# A check without a failure is a promise, and each warning on a healthy cluster needs its reason.
my @reasons = (
	[ qr/^WARN .*(?:slot "|subscri|logical)/, sub { return -d 'feed' || -s 'next.release' } ],    # also of a copy on the next release
	[ qr/^WARN .*hostssl record cannot match/, sub { return !-e 'root.crt' } ],
	[ qr/^WARN (\w+): .*(?:is not encrypted|unencrypted) - /, sub { return -e "$_[0]/pg_quorum.secret" } ],    # created by release 1.3
	[ qr/^WARN pg_hba\.conf of /, sub { return grep { file("n$_/pg_hba.conf") =~ /# typed/ } up() } ],
	[ qr/^WARN .* (?:has little room|is low on free space) - /, sub { return 1 } ],    # true, of the host that lives the year
	[ qr/^WARN .* (?:its SQL objects are those of|but the extension is still at version) /, sub { return -d 'programs' } ],    # "one_release" looks when that is over
	[ qr/^WARN (\w+) differs: /, sub { return YearPromises::is_by_hand($_[0]) } ]);

sub checked
{
	return if !$healthy;
	my ($said, @wrong);
	within(25, sub {
		$said = said('check', (up())[ int(rand(up())) ]);
		@wrong = grep { my $line = $_; !grep { $line =~ $_->[0] && $_->[1]->($1) } @reasons } $said =~ /^((?:WARN|FAIL) .*)$/mg;
		return !@wrong;
	});
	print "         $_\n" for $said =~ /^((?:WARN|FAIL) .*)$/mg;
	return @wrong ? [ 'healthy, and check complains', join "\n", @wrong ] : undef;
}

# ---- in the end --------------------------------------------------------------------------------------------------

# Each row that a client was told of is there, on every member, and none that was refused.
sub rows
{
	my (%fate);
	for (map { split /\n/, file($_) } @writers) { $fate{$2} = $1 if /^([AR]) \S+ \d+ (\d+)/ }
	my $leader = serving() // return [ 'nobody leads', '' ];
	my $end = ask($leader, 'SELECT pg_current_wal_flush_lsn()');
	my %members = members();

	my @there = grep { $members{$_} && (ask($_, 'SHOW quorum.replay_delay') // '') eq '0' } up();    # a late one has its rows later
	for my $number (@there)
	{
		within($patience, sub { $number == $leader || (ask($number, "SELECT pg_last_wal_replay_lsn() >= '$end'") // '') eq 't' }) or return [ 'it does not replay', "n$number" ];
		my %there = map { $_ => 1 } split /\n/, ask($number, 'SELECT id FROM drill') // '';
		my @lost = grep { $fate{$_} eq 'A' && !$there{$_} } sort { $a <=> $b } keys %fate;
		my @false = grep { $fate{$_} eq 'R' && $there{$_} } sort { $a <=> $b } keys %fate;
		return [ 'acknowledged rows are lost', "on n$number: @lost[0 .. ($#lost < 20 ? $#lost : 20)]" ] if @lost;
		return [ 'refused rows are there', "on n$number: @false" ] if @false;
	}
	return YearLeftovers::in_the_end(@there);
}

1;
