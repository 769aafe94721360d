# YearDays.pm
#	  Generates a random year of cluster operations, as shell command lines that use the functions of hosts.sh.
#
#	my @lines = YearDays::draw($seed, $days, @with);
#
# Most days are idle.  About 75 days of a year have an operation, and some of those have two concurrent operations.
#
# The lines depend only on the seed, not on the results of running them.  The generator therefore keeps its own model of
# which servers are members and which one is down.  A line that ends with "# wrong" is invalid, and must be rejected.
package YearDays;

use strict;
use warnings;

use YearTenant;

my ($busy, $both) = (0.2, 0.15);    # fraction of days with an operation; fraction of those days with two

# The relative frequency of each operation.  Each key names a function in this file.
my %often = (
	switchover => 10,
	setting => 10,
	restart_setting => 4,
	own_setting => 3,
	unset => 3,
	wrong_setting => 10,
	rule => 5,
	old_rule => 3,
	wrong_rule => 3,
	restart => 6,
	rotate => 4,
	crash_leader => 6,
	crash_standby => 4,
	away => 7,
	reboot => 5,
	pause => 3,
	newcomer => 4,
	leaves => 3,
	replaced => 2,
	learner => 3,
	roles => 3,
	databases => 3,
	copies => 2,
	by_hand => 4,
	mistyped => 7,
	maintenance => 2,
	busy => 2,
	looks => 4,
	frozen => 3,
	preferred => 1,
	drill => 1,
	killed_meanwhile => 5,
	blackout => 3,
	killed => 4,
	promoted => 1,
	moved => 2,
	again => 3,
	majority_lost => 1,
	job => 3,
	lease => 3,
	payment => 3,
	prepared => 2,
	script => 2,
	asks => 6,
	forgotten => 1,
	opened => 3,
	password => 2,
	priority => 1,
	any_name => 2,
	habit => 4,
	hardened => 1,
	audited => 1);

# For each optional feature of the cluster, the frequencies that it adds to %often.
my %of_features = (
	released => {},
	encrypted => { new_certificates => 4 },
	late => { accident => 10, late_away => 3, readers => 3, payment => 3, rotate => 3 },
	archive => { restore => 5, archive_away => 5, begun => 4, undone_by_backup => 1 },
	pgbackrest => { restore => 4, archive_away => 3, begun => 2 },
	witness => { witness_away => 5 },
	site => { takeover => 4, site_away => 3 },
	zones => {},
	pool => { switchover => 5, any_name => 5 },
	feed => { orders => 8, orders_meanwhile => 5 },
	subscriber => { prices => 8 },
	tenant => { tenant => 60 },
	manual => { withheld => 15 },
	unattended => {});
# The only operations of a year with the feature "unattended".  The switchovers let each member be the leader for a
# while.
my %unattended = (tenant => 30, switchover => 1);
# Operations that may run concurrently.  A command that is rejected is retried afterwards.
my @at_once = qw(switchover setting restart_setting own_setting unset rule restart rotate reboot busy looks);
my %at_once = (
	late => ['lost'],
	archive => ['from_archive'],
	pgbackrest => ['from_archive'],
	feed => ['orders'],
	pool => ['any_name']);
# Groups of mutually exclusive features.  A random cluster gets at most one feature from each group.
my @choices = (
	[qw(released)], [qw(encrypted)], [qw(witness site zones)], [qw(late)],
	[qw(archive pgbackrest)], [qw(pool)], [qw(feed subscriber)], [qw(tenant)],
	[qw(manual)]);

my %settings = (
	work_mem => [ map { "${_}MB" } 5 .. 60 ],
	random_page_cost => [qw(1.1 1.5 2 3)],
	log_min_duration_statement => [qw(250ms 1s 5s)],
	checkpoint_timeout => [qw(4min 7min 10min)],
	autovacuum_naptime => [qw(20s 30s 2min)],
	maintenance_work_mem => [qw(32MB 128MB)],
	default_statistics_target => [ 50, 200, 500 ],
	log_connections => ['on'],
	wal_compression => ['pglz'],
	max_wal_size => [qw(512MB 2GB)],
	min_wal_size => [qw(40MB 100MB)],
	statement_timeout => [qw(5min 1h)],
	timezone => [qw(UTC Europe/Berlin)],
	'quorum.connect_to' => [qw(leader here)],
	# The following settings also affect pg_quorum's own sessions, or replication between the members.
	synchronous_commit => [qw(off local remote_apply)],
	idle_session_timeout => [qw(2s 1min)],
	idle_in_transaction_session_timeout => [qw(1s 10min)],
	lock_timeout => ['500ms'],
	intervalstyle => ['sql_standard'],
	bytea_output => ['escape'],
	extra_float_digits => [0],
	standard_conforming_strings => ['off'],
	transform_null_equals => ['on'],
	client_min_messages => ['error'],
	search_path => ['app,public'],
	session_preload_libraries => ['auto_explain'],
	track_activities => ['off'],
	track_counts => ['off'],
	log_statement => ['all'],
	update_process_title => ['off'],
	hot_standby_feedback => ['on'],
	max_standby_streaming_delay => [qw(0 -1)],
	max_slot_wal_keep_size => [qw(8MB 64MB)],
	wal_keep_size => ['32MB'],
	wal_sender_timeout => [qw(2s 0)],
	wal_receiver_status_interval => [0],
	row_security => ['off']);
my %needs_restart = (
	max_connections => [ 101 .. 130 ],
	max_worker_processes => [ 16 .. 20 ],
	max_locks_per_transaction => [ 64, 80, 128 ],
	max_prepared_transactions => [ 0, 10, 20 ],
	wal_level => ['logical'],
	track_commit_timestamp => ['on'],
	max_replication_slots => [ 14 .. 19 ],
	shared_preload_libraries => ['pg_stat_statements,pg_quorum'],
	wal_log_hints => ['on']);
# Settings for ALTER ROLE on "dba", the role that runs the pg_quorum commands.
my @habits = (
	'default_transaction_read_only = on',
	'default_transaction_isolation = serializable',
	'statement_timeout = 50',
	'lock_timeout = 1',
	'search_path = nowhere',
	'client_min_messages = error',
	'standard_conforming_strings = off',
	'DateStyle = German',
	'IntervalStyle = postgres_verbose',
	'bytea_output = escape',
	'TimeZone = "Asia/Kolkata"',
	'role = report',
	'synchronous_commit = off',
	'idle_in_transaction_session_timeout = 10',
	'row_security = off',
	'transform_null_equals = on',
	'quote_all_identifiers = on',
	'session_replication_role = replica');
my @wrong_settings = (
	'work_mem=12XB', 'shared_bufers=1GB',
	'ssl=on ssl_cert_file=nowhere.crt', 'shared_preload_libraries=nothing,pg_quorum',
	'max_connections=-5', 'log_timezone=Mars/Olympus',
	'unix_socket_directories=/nowhere', 'shared_preload_libraries=',
	'session_preload_libraries=nothing', 'session_preload_libraries=sepgsql',
	'max_connections=9999999');
my @rules = map {
	my $net = $_;
	map { "$_ 10.$net.0.0/16 scram-sha-256" } 'host all all', 'host postgres app', 'hostssl all +dba'
} 1 .. 9;
my @wrong_rules = (
	'host all all 10.0.0.0/24',
	'host all all 10.0.0.0/33 md5',
	'hosts all all all md5',
	'host all "all 10.0.0.0/8 md5');

my ($year, @later);    # the model of the cluster; deferred operations as [ day, function that returns lines ]
my @last_line;    # the number of each day's last line; day 0 is the cluster setup

sub one_of { return $_[ int(rand(@_)) ] }

sub up
{
	return grep { !$year->{away} || $_ ne $year->{away} } @{ $year->{members} };
}
sub host { return one_of(up()) }
sub typed { my ($what, @words) = @_; return join ' ', "pg_quorum $what -D " . host() . ' -U dba', @words }

# Validate the requested features and return them in setup order.  "any" adds a random selection.
sub features
{
	my (%with) = map { $_ => 1 } @_;
	if (delete $with{any})
	{
		$with{ one_of(@$_) } = 1 for grep { rand() < 0.35 } @choices;
	}
	my ($unknown) = grep { !$of_features{$_} } sort keys %with;
	die "there is no \"$unknown\" to live a year with\n" if defined $unknown;
	$with{tenant} = 1 if $with{unattended};
	$with{encrypted} = 1 if $with{released} && $with{witness};    # otherwise the secret could not be rotated
	return grep { $with{$_} } (map { @$_ } @choices), 'unattended';
}

sub draw
{
	my ($seed, $days, @with) = @_;

	srand($seed);
	@with = features(@with);
	my %drawn = %often;
	for my $more (map { $of_features{$_} } @with)
	{
		$drawn{$_} += $more->{$_} for keys %$more;
	}
	%drawn = %unattended if grep { $_ eq 'unattended' } @with;
	my @names = map { my $name = $_; ($name) x $drawn{$name} } sort keys %drawn;
	my @for_two = (@at_once, map { @{ $at_once{$_} // [] } } @with);

	@later = ();
	$year = { members => [qw(n1 n2 n3)], rules => [], set => [], made => 0, with => { map { $_ => 1 } @with } };
	my @lines = (
		join(' ', 'cluster', $year->{with}{released} ? 'released' : (), $year->{with}{tenant} ? 'disks' : ()),
		map { __PACKAGE__->can("begin_$_")->() } @with);
	push @lines, 'tools';
	@last_line = scalar @lines;
	for my $day (1 .. $days)
	{
		my @typed = map { $_->[1]->() } grep { $_->[0] <= $day } @later;
		@later = grep { $_->[0] > $day } @later;
		push @typed, may_lose_one()
		  && !$year->{with}{unattended}
		  && rand() < $both ? two(@for_two) : __PACKAGE__->can(one_of(@names))->($day)
		  if rand() < $busy;
		if (@typed && "@typed" ne 'quiet') { push @lines, @typed }
		elsif ($lines[-1] =~ /^quiet ?(\d*)$/) { $lines[-1] = 'quiet ' . (1 + ($1 || 1)) }
		else { push @lines, 'quiet' }
		push @last_line, scalar @lines;
	}
	push @lines, (map { $_->[1]->() } @later), discarded_commit();
	return @lines;
}

# Return the day to which a line number belongs, in the most recently generated year.
sub day_of
{
	my ($line) = @_;
	return scalar grep { $_ < $line } @last_line[ 0 .. $#last_line - 1 ];
}

sub quoted { my ($text) = @_; return "'" . $text =~ s/'/'\\''/gr . "'" }

sub two
{
	my (@names) = @_;
	my $joins = rand() < 0.2 && !$year->{with}{pool} && may_grow() && next_server();    # a pooler would be reconfigured too late
	my $one = one_of(@names);
	my @both = map { join ' && ', __PACKAGE__->can($_)->() } $one, $joins ? () : one_of(grep { $_ ne $one } @names);
	unshift @both, "has_joined $joins || join_from $joins " . host() if $joins;
	push @{ $year->{members} }, $joins || ();
	return sprintf 'together %.1f %s %s', rand($joins ? 3 : 1.5), map { quoted($_) } @both;
}

# Return a day 1 to 12 days later on which to finish an operation, so that other operations can fall in between.
sub in_some_days { my ($day) = @_; return $day + 1 + int(rand(12)) }

# ---- administrative operations -------------------------------------------------------------------

sub switchover { return typed('switchover', rand() < 0.4 ? '--to=' . host() : ()) }

sub value_of
{
	my ($of) = @_;
	my $name = one_of(sort keys %$of);
	push @{ $year->{set} }, $name;
	return "$name=" . one_of(@{ $of->{$name} });
}
sub setting { return typed('settings', '--yes', value_of(\%settings)) }
# Change a setting that needs a restart.  While a member is down, a restart would block commits, so change a reloadable
# setting instead.
sub restart_setting
{
	return setting() if $year->{away};
	return typed('settings', '--yes', value_of(\%needs_restart)) if rand() < 0.7;
	return typed('settings', '--yes', '--no-restart', value_of(\%needs_restart)) . ' && '
	  . typed('restart', '--yes', '--pending');
}
sub own_setting { return typed('settings', '--yes', '--member=' . host(), 'work_mem=' . one_of(61 .. 99) . 'MB') }

sub unset
{
	my $name = one_of(@{ $year->{set} }) // return setting();
	return setting() if $year->{away} && $needs_restart{$name};    # the restart would wait five minutes for the absent member
	$year->{set} = [ grep { $_ ne $name } @{ $year->{set} } ];
	# Keep wal_level at logical: pg_quorum refuses to lower it while logical slots exist.
	return typed('settings', '--yes', $name eq 'wal_level' ? 'wal_level=logical' : "--reset=$name");
}

sub wrong_setting
{
	return typed('settings', '--yes', (map { quoted($_) } split ' ', one_of(@wrong_settings)), '# wrong');
}

sub rule
{
	my $rule = one_of(@rules);
	push @{ $year->{rules} }, $rule if !grep { $_ eq $rule } @{ $year->{rules} };
	return typed('hba', "add '$rule'");
}

sub old_rule
{
	return @{ $year->{rules} }
	  ? typed('hba', "remove '" . splice(@{ $year->{rules} }, rand @{ $year->{rules} }, 1) . "'")
	  : rule();
}
sub wrong_rule { return typed('hba', "add '" . one_of(@wrong_rules) . "' # wrong") }

sub restart
{
	return typed('restart', '--yes', one_of('--all', '--all', '--pending', host()), $year->{away} ? '--wait=20' : ());
}
# Rotate the secrets.  A rotation cannot finish while a member is down; in that case expect a failure, and repeat it
# later.
sub rotate
{
	return typed('rotate', '--yes') if !$year->{away};
	push @later, [ $later[-1][0], sub { return typed('rotate', '--yes') } ] if @later;
	return 'refused ' . typed('rotate', '--yes', '--wait=3');
}

sub habit
{
	my $command = one_of(\&switchover, \&setting, \&rule, \&restart, \&looks)->();
	return ($command =~ /^pg_quorum (?!psql)/ ? "accustomed '" . one_of(@habits) . "' " : '') . $command;
}

# Return true if all members are up, so that a cluster of three keeps its quorum when one fails.
sub may_lose_one { return !$year->{away} }
sub crash_leader { return may_lose_one() ? ('crash "$(leader)"', 'everybody') : setting() }
sub crash_standby { my $server = host(); return may_lose_one() ? ("crash $server", "start $server") : quiet() }
sub reboot { return may_lose_one() ? 'reboot ' . host() . one_of('', ' smart', ' immediate') : switchover() }
sub any_server { return one_of('"$(leader)"', host()) }
sub blackout { return may_lose_one() ? one_of('blackout', 'weekend') : quiet() }

sub killed
{
	return may_lose_one()
	  ? 'killed '
	  . any_server() . " '"
	  . one_of('checkpointer', 'walwriter', 'walsender', 'walreceiver', 'startup', 'autovacuum', 'quorum', ' app ')
	  . "'"
	  : quiet();
}
sub promoted { return may_lose_one() ? 'promoted ' . any_server() : quiet() }
sub moved { return may_lose_one() ? 'moved ' . host() : quiet() }

# Return a random disturbance, such as a switchover or crash, for a function of apps.sh to run during its test.
sub meanwhile
{
	return may_lose_one()
	  ? one_of('true', typed('switchover'), 'outage "$(leader)"', 'killed "$(leader)" checkpointer', 'reboot ' . host())
	  : typed('switchover');
}

sub away
{
	my ($day) = @_;
	return quiet() if !may_lose_one();
	my $server = $year->{away} = host();
	push @later, [ in_some_days($day), sub { undef $year->{away}; return "start $server" } ];
	return (one_of('stop', 'crash') . " $server", map { 'quiet' } 1 .. rand 4);
}

sub pause
{
	return looks() if !may_lose_one();
	return 'paused_crash' if rand() < 0.5;
	return join '; ', typed('pause', '--for=10min'),
	  one_of('reboot "$(leader)"', 'reboot ' . host(), 'crash "$(leader)"; everybody', 'quiet'), typed('resume');
}

sub frozen { return may_lose_one() ? 'freeze ' . one_of('"$(leader)"', host()) : quiet() }

sub preferred
{
	my $server = host();
	return (typed('set', $server, '--preferred'), 'quiet', typed('set', $server, '--no-preferred'));
}

sub priority
{
	my $server = host();
	return ("sql $server 'ALTER SYSTEM SET quorum.priority = " . one_of(50, 150) . "' 'SELECT pg_reload_conf()'",
		switchover(), "sql $server 'ALTER SYSTEM RESET quorum.priority' 'SELECT pg_reload_conf()'");
}
sub drill { return may_lose_one() ? 'drilled ' . host() : quiet() }

# Add an invalid line to a configuration file.  Until it is removed, the leader may change, but a rolling restart must
# be rejected.
sub mistyped
{
	my $server = any_server();
	my ($file, $line) = @{
		one_of(
			[ 'postgresql.conf', 'temp_buffers = 12XB' ],
			[ 'postgresql.conf', 'shared_bufers = 1GB' ],
			[ 'postgresql.conf', 'max_files_per_process = many' ],
			[ 'pg_hba.conf', 'host all all 10.0.0.0/24' ],
			[ 'pg_hba.conf', 'hosts all all all md5' ])
	};
	my $meanwhile =
	  may_lose_one()
	  ? one_of(
		typed('switchover'),
		'refused ' . typed('restart', '--yes', '--all'),
		'freeze "$(leader)"',
		'true', 'quiet')
	  : 'true';
	return "mistyped $server $file '$line' $meanwhile";
}

# ---- membership changes --------------------------------------------------------------------------

# Return an unused server name.  n6 is reserved for restores, n5 for a delayed standby and n4 for a second site.
sub next_server
{
	my %taken = map { $_ => 1 } @{ $year->{members} }, $year->{with}{late} ? 'n5' : (),
	  $year->{with}{site} ? 'n4' : (), 'n6';
	return (grep { !$taken{$_} } map { "n$_" } 1 .. 6)[0];
}
sub may_grow { return !keeps_its_members() && !$year->{away} && @{ $year->{members} } <= 3 }
sub keeps_its_members { return $year->{with}{zones} || $year->{with}{site} || $year->{with}{witness} }

sub newcomer
{
	return quiet() if keeps_its_members() || $year->{away};
	return leaves() if @{ $year->{members} } > 3 || !next_server();
	my ($from, $server) = (host(), next_server());
	push @{ $year->{members} }, $server;
	return ("join_from $server $from", pool_again()) if rand() < 0.7;
	# Crash the leader during the join, then repeat the join to resume it.  The new member may already be the leader by
	# then, so reconfigure the pooler after each attempt.
	my ($pause, @pool) = (rand(3), pool_again());
	return (
		join('; ', sprintf('(sleep %.1f; outage "$(leader)") & join_from %s %s; wait', $pause, $server, $from), @pool),
		"has_joined $server || join_from $server $from",
		@pool);
}

sub leaves
{
	return quiet() if keeps_its_members() || !may_lose_one();
	return newcomer() if @{ $year->{members} } < 4;
	my $server = host();
	my $own = rand() < 0.5 ? typed('settings', '--yes', "--member=$server", 'work_mem=' . one_of(61 .. 99) . 'MB') : '';
	$year->{members} = [ grep { $_ ne $server } @{ $year->{members} } ];
	return (
		$own || (),
		typed('remove', $server, '--yes') . " && scrap $server",
		$own ? typed('settings', '--yes', "--member=$server", '--reset=work_mem') : (),
		pool_again());
}

sub again
{
	return quiet() if keeps_its_members() || !may_lose_one();
	my $server = host();
	my ($other) = grep { $_ ne $server } @{ $year->{members} };
	return "again $server $other" . one_of('', ' copy');
}

sub majority_lost { return keeps_its_members() || !may_lose_one() || $year->{with}{late} ? quiet() : 'majority_lost' }

# Destroy a member's host and replace the member with a new server.
sub replaced
{
	return quiet() if $year->{with}{site} || !may_lose_one() || !next_server();
	my ($server, $next) = (host(), next_server());
	$year->{members} = [ grep { $_ ne $server } @{ $year->{members} } ];
	my $from = host();
	push @{ $year->{members} }, $next;
	my $replace =
	  "pg_quorum token -D $from --token-file=token && pg_quorum replace $server \$(place $next) --yes \@token";
	my $zone = $year->{zone}{$next} = delete $year->{zone}{$server};

	# Wait until the leader has noticed the loss, as it would have before an operator reacts.  In a cluster with zones,
	# the new member becomes a voter only after it is given a zone.
	return (
		"crash $server; rm -rf $server; soon is_unheard $server",
		$zone ? "{ $replace; pg_quorum set $next --zone=$zone -D $from -U dba; } && soon is_voter $next" : $replace,
		pool_again());
}

sub learner
{
	my $server = host();
	return quiet() if keeps_its_members() || !may_lose_one();
	return join '; ', "[ \"\$(leader)\" != $server ] || pg_quorum switchover -D $server -U dba",
	  typed('set', $server, '--kind=learner'), one_of('quiet', "reboot $server", 'true'),
	  typed('set', $server, '--kind=voter');
}

# Return the final test of a year, in which a learner replays a commit that is then lost.  It is skipped if no member
# can be added.
sub discarded_commit
{
	my $server = may_grow() && next_server() or return;
	return ("join_from $server " . host() . ' --kind=learner', "discarded_commit $server");
}

# ---- optional features ---------------------------------------------------------------------------

# Run the previous release of pg_quorum for a few days, then update it as docs/releases.md describes.
sub begin_released
{
	my @days =
	  map { one_of('quiet', 'crash "$(leader)"; everybody', 'reboot ' . host(), 'pg_quorum switchover -D n1 -U dba') }
	  0 .. rand 3;
	return (
		@days,
		'packages',
		one_of(
			'pg_quorum restart -D "$(leader)" -U dba --yes --all',
			'(sleep 4; outage "$(leader)") & pg_quorum restart -D "$(leader)" -U dba --yes --all; wait'),
		'one_release || pg_quorum restart -D "$(leader)" -U dba --yes --all && one_release',
		'pg_quorum rotate -D n1 -U dba --yes');
}

sub begin_encrypted { return 'encrypted' }
sub new_certificates { return ('certificates ' . join(' ', up()), 'pg_quorum switchover -D ' . host() . ' -U dba') }

sub begin_pool { return 'pool n1' }
sub pool_again { return $year->{with}{pool} ? 'pool ' . host() : () }

sub begin_feed { return ('feed', 'orders 100') }
sub orders { return 'orders ' . one_of(10, 300, 2000) . ' && same orders feed leader' }

sub orders_meanwhile
{
	return orders() if !may_lose_one();
	return sprintf '(sleep %.1f; %s) & for i in 1 2 3 4 5; do orders 300; done; wait; same orders feed leader',
	  rand(2), one_of('outage "$(leader)"', 'freeze "$(leader)"', typed('switchover'));
}
sub begin_subscriber { return ('pg_quorum settings -D n1 -U dba --yes wal_level=logical', 'feed', 'prices 100') }
sub prices { return 'prices ' . one_of(10, 300, 2000) }

sub begin_late { return 'join_from n5 n1 --delay=6h' }

# Destroy a table's data and schedule its recovery.  Tables are recovered in the order of their loss, because the
# delayed standby cannot replay backwards.
sub accident
{
	my ($day) = @_;
	my $table = 'lost' . ++$year->{made};
	my $back = in_some_days($day);
	$back = $year->{undone} if $back < ($year->{undone} // 0);
	$year->{undone} = $back;
	push @later, [ $back, sub { return 'undone ' . host() . " $table" . one_of('', ' query') } ];
	return "accident $table '" . one_of('DROP TABLE', 'TRUNCATE', 'DELETE FROM') . "'";
}

sub lost { return typed('undo', '--list') }
sub late_away { return (one_of('stop', 'crash') . ' n5', one_of(\&quiet, \&setting, \&rule)->(), 'start n5') }

sub begin_archive { return ('archive n1', 'backup n2') }
sub begin_pgbackrest { return ('repository n1', 'backup n2') }

sub begun
{
	return restore() if $year->{away} || @{ $year->{members} } > 3 || !next_server();
	my ($from, $server) = (host(), next_server());
	push @{ $year->{members} }, $server;
	my $late = $year->{with}{late} && $year->{with}{archive} && rand() < 0.5;
	$year->{zone}{$server} = 'd';
	return (
		$late ? 'backup n5' : (),
		"begun $server $from" . ($year->{with}{zones} ? ' d' : ''),
		pool_again(), $late ? 'backup ' . host() : ());
}
sub from_archive { return one_of('backup ' . host(), 'restored', 'restored moment') }
sub undone_by_backup { return 'undone_by_backup dropped' . ++$year->{made} }
sub restore { return ((rand() < 0.5 ? 'backup ' . host() : ()), 'restored' . one_of('', ' moment')) }

# Make the WAL archive unreachable for a few days, in which the leader may change.  A restore then verifies that the
# archive has no gap.
sub archive_away
{
	my $where = $year->{with}{archive} ? 'archive' : 'repo';
	my @days = map {
		one_of('quiet', 'busy',
			may_lose_one() ? ('crash "$(leader)"; everybody', 'pg_quorum switchover -D ' . host() . ' -U dba') : ())
	} 0 .. 1 + rand 3;
	return ("mv $where $where.away", @days, "reachable $where", 'restored');
}

# Replace n3 with a witness.  The cluster still tolerates the loss of one member.
sub begin_witness
{
	$year->{members} = [qw(n1 n2)];
	return 'pg_quorum remove -D n1 -U dba n3 --yes && scrap n3 && witness && '
	  . q{sql "$(leader)" "SELECT quorum.add_member('w', '127.0.0.1:$(quorum_port w)', kind => 'witness')"};
}
sub witness_away { return $year->{away} ? quiet() : 'witness_away' }

sub begin_site { return ('pg_quorum set -D n1 -U dba n1 --site=east', 'join_from n4 n1 --site=west') }

sub takeover
{
	return $year->{away}
	  ? quiet()
	  : 'pg_quorum takeover -D n1 -U dba --site=west --yes && quiet && pg_quorum takeover -D n1 -U dba --site=east --yes';
}
sub site_away { return (one_of('stop', 'crash') . ' n4', one_of(\&quiet, \&setting, \&rule)->(), 'start n4') }

sub begin_zones
{
	$year->{zone} = { n1 => 'a', n2 => 'b', n3 => 'c' };
	return ((map { "pg_quorum set -D n1 -U dba n$_ --zone=" . qw(a b c) [ $_ - 1 ] } 1 .. 3),
		'pg_quorum survive -D n1 -U dba zone');
}

sub begin_tenant
{
	$year->{exposed} = rand() < 0.5;
	return ('pg_quorum settings -D n1 -U dba --yes wal_level=logical',
		'create_tenant', $year->{exposed} ? 'expose_postgres' : ());
}
sub begin_unattended { return }

sub begin_manual { return 'manual_mode n1' }

sub withheld
{
	return may_lose_one() ? 'withheld ' . one_of(qw(crash stop)) . ' ' . one_of(qw(failover failover start)) : quiet();
}

sub tenant
{
	my ($day) = @_;
	my ($lines, $last) = YearTenant::draw($year);
	unshift @later, [ in_some_days($day), sub { return $last } ] if $last;    # not push, because rotate() reads the last element
	return @$lines;
}

# ---- application activity ------------------------------------------------------------------------

sub job { return 'held ' . meanwhile() }
sub script { return 'watched ' . meanwhile() }

sub lease
{
	my ($day) = @_;
	my $name = 'job' . ++$year->{made};
	push @later, [ in_some_days($day), sub { return "kept $name" } ];
	return "leased $name";
}

sub payment
{
	my ($day) = @_;
	push @later, [ in_some_days($day), sub { return 'known' } ];
	return 'paid';
}

sub prepared
{
	return $year->{away}
	  ? quiet()
	  : (typed('settings', '--yes', 'max_prepared_transactions=10'), 'prepared ' . meanwhile());
}
sub forgotten { return 'forgotten' }
sub readers { return 'by_uri ' . host() }
# Let every member forward its sessions to the leader, so that clients can write through any of them.
sub any_name { return typed('settings', '--yes', 'quorum.connect_to=leader') }
sub opened { return 'opened ' . meanwhile() }
sub password { return 'password new' . ++$year->{made} }
sub asks { return one_of('read_back ' . host(), 'by_any ' . host(), 'views ' . host(), 'configured ' . int(rand(100))) }

sub on_leader
{
	my (@statements) = @_;
	return join ' ', 'sql "$(leader)"', map { "'$_'" } @statements;
}

sub roles
{
	my $number = ++$year->{made};
	return (
		on_leader("CREATE ROLE report$number LOGIN", "GRANT SELECT ON drill TO report$number"),
		rand() < 0.5 ? on_leader("DROP OWNED BY report$number", "DROP ROLE report$number") : ());
}

sub databases
{
	my $number = ++$year->{made};
	return (
		on_leader("CREATE DATABASE shop$number"),
		rand() < 0.3 ? "DATABASE=shop$number " . on_leader('CREATE EXTENSION pg_quorum') : (),
		rand() < 0.5 ? on_leader("DROP DATABASE shop$number") : ());
}

sub copies
{
	my $number = ++$year->{made};
	return join ' && ',
	  'pg_dump --no-subscriptions --no-publications -h "$SOCKETS" -p "$(port ' . host() . ')" postgres >dump.sql',
	  on_leader("CREATE DATABASE copy$number"),
	  "psql -XqAt -v ON_ERROR_STOP=1 -h \"\$SOCKETS\" -p \"\$(port \"\$(leader)\")\" -d copy$number -f dump.sql",
	  on_leader("DROP DATABASE copy$number");
}

sub by_hand
{
	my $server = host();
	return one_of(
		"echo 'work_mem = 6MB' >>$server/postgresql.conf; pg_ctl -s -D $server reload",
		"printf '\\n%s\\n' 'host all all 10.77.0.0/16 md5 # typed' >>$server/pg_hba.conf; pg_ctl -s -D $server reload",
		"sql $server \"ALTER SYSTEM SET log_temp_files = '1MB'\" 'SELECT pg_reload_conf()'",
		"[ -n \"\$(tail -c 1 $server/pg_hba.conf)\" ] || truncate -s -1 $server/pg_hba.conf; pg_ctl -s -D $server reload"
	);
}

sub maintenance
{
	return on_leader(
		one_of('VACUUM FULL drill', 'REINDEX TABLE drill', 'ALTER TABLE drill ALTER id TYPE bigint', 'VACUUM ANALYZE'));
}

# Revoke the default privileges of PUBLIC, at most once in a year.
sub hardened
{
	return $year->{hardened}++ || $year->{with}{pool} ? quiet() : on_leader(
		'REVOKE ALL ON DATABASE postgres FROM PUBLIC',
		'GRANT CONNECT ON DATABASE postgres TO app, report',
		'REVOKE ALL ON SCHEMA public FROM PUBLIC',
		'GRANT USAGE ON SCHEMA public TO app, report');
}

sub audited
{
	return quiet() if $year->{audited}++;
	return on_leader(
		'CREATE TABLE audit (at timestamptz DEFAULT now(), tag text)',
		'CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO public.audit (tag) VALUES (tg_tag); END$$',
		'CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit()');
}

sub quiet { return 'quiet' }
sub busy { return 'busy' }

sub looks
{
	return rand() < 0.4
	  ? 'by_uri '
	  . host()
	  : typed(one_of(
		'history', 'uri --format=' . one_of(qw(libpq psycopg sqlalchemy jdbc node postgresjs asyncpg)),
		'settings', 'hba', 'restart', "psql -c 'SELECT 1'"));
}

# Crash the leader while an administrative command is running.
sub killed_meanwhile
{
	return quiet() if !may_lose_one();
	my $command = one_of(\&switchover, \&setting, \&restart_setting, \&rule, \&restart, \&rotate)->();
	# Retry a failed "hba add", because a later day may remove that rule.  An interrupted rolling restart is completed
	# with --pending.
	my $again = $command =~ /^pg_quorum hba / ? " || { wait; soon healthy && $command; }" : '';
	return (
		sprintf('(sleep %.1f; outage "$(leader)") & %s%s; wait', rand(4), $command, $again),
		$command =~ / (?:settings|restart) / ? 'pg_quorum restart -D "$(leader)" -U dba --yes --pending' : ());
}

1;
