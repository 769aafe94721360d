# Run random routine operations, and accidentally destroy tables in between.  "pg_quorum undo --list" must show exactly
# those accidents, and one command on any host must recover each table.  DAYS=30 ACCIDENTS=10 SEED=1 simulates a month.

use QuorumTest;
use QuorumArchive;
use QuorumByCommand qw(:DEFAULT command_output wait_for_answer);
use QuorumPreload;
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules

my $days = $ENV{DAYS} // 3;
my $accidents = $ENV{ACCIDENTS} // 2;
my $seed = $ENV{SEED} // ($ENV{DAYS} ? int(rand(1 << 31)) : 1);
srand($seed);
note("SEED=$seed DAYS=$days ACCIDENTS=$accidents");
sub one_of { return $_[ int(rand(@_)) ] }

# This library makes statvfs() report the number of free megabytes in the file "room" of the data directory.
my $disk = QuorumPreload::library('room', QuorumPreload::free_space_code('room'));
local $ENV{LD_PRELOAD} = $disk;

# ---- a cluster that is set up as the manual describes --------------------------------------------

my $archive = QuorumArchive->new;
my @own = map { s/ *= *'?/=/r =~ s/'$//r } split /\n/, $archive->conf . $archive->reading;
my $late = 4;
my %away;    # numbers of the members that are down

sub done
{
	my ($what, @arguments) = @_;
	my ($rc, $said) = command_output(@arguments);
	return $rc == 0 || BAIL_OUT("$what: $said");
}

sub up
{
	return grep { !$away{$_} } 1 .. 4;
}

sub serving
{
	return leader(grep { $away{$_} } 1 .. 3);
}

done(
	'init', 'init', '--initdb', '--allow=127.0.0.1/32',
	'--wal-segsize=1', place(1), @settings, (map { "--set=$_" } @own),
	"--token-file=$token");
ask(1, "CREATE ROLE dba SUPERUSER LOGIN PASSWORD 'of dba'");
done('a rule for its role', 'hba', '-D', directory(1), 'add', 'host all dba 127.0.0.0/8 scram-sha-256');
done("join of n$_", 'join', place($_), @settings, $_ == $late ? '--delay=10h' : (), "\@$token") for 2 .. 4;
local $ENV{PGPASSWORD} = 'of dba';

sub on_leader
{
	my ($sql) = @_;
	my $answer;
	wait_until($sql, sub { defined($answer = ask(serving(), $sql)) });
	return $answer;
}

sub start
{
	my ($number) = @_;
	delete $away{$number};
	my ($rc, @said) =
	  run_it('pg_ctl', '-D', directory($number), '-l', directory($number) . '/server.log', '-w', 'start');
	return $rc == 0 || BAIL_OUT("n$number does not start: @said");
}

sub healthy
{
	my $said;
	my $done = eval {
		wait_until(
			'a healthy cluster',
			sub {
				my $rc;
				($rc, $said) = command_output('status', '-D', directory(one_of(up())), '-U', 'dba');
				return $rc == 0;
			});
	};
	return $done || BAIL_OUT($said);
}

my @happened;    # accidents as [ action, table, checksum before the accident ]
my $next = 0;    # index of the next accident to undo
my $first = 0;    # index of the first accident that the delayed standby has not replayed

# ---- routine operations --------------------------------------------------------------------------

sub quiet_hour
{
	on_leader('SELECT pg_switch_wal() FROM pg_logical_emit_message(true, $$test$$, $$hour$$)');
	ask($_, 'CHECKPOINT') for up();
	return;
}

# Stop or crash a member, and write WAL and checkpoints on the others while it is down.
sub day_without
{
	my ($number, $how) = @_;
	$away{$number} = 1;
	$how eq 'crash' ? kill_node($number) : run_it('pg_ctl', '-D', directory($number), '-m', 'fast', '-w', 'stop');
	quiet_hour() for 1 .. 5;
	return;
}

my %kinds = (
	'a switchover' => sub { done('switchover', 'switchover', '-D', directory(one_of(up()))) },
	'quiet hours' => sub { quiet_hour() for 1 .. 3 },
	'a restart of all members' =>
	  sub { done('restart', 'restart', '--all', '--yes', '-D', directory(one_of(up())), '-U', 'dba') },
	'a setting' => sub {
		done('settings', 'settings', '--yes', '-D', directory(one_of(up())),
			'-U', 'dba', one_of('work_mem=' . one_of(5 .. 50) . 'MB', 'max_connections=' . one_of(100 .. 120)));
	},
	'an access rule' => sub {
		done('hba', 'hba', '-D', directory(one_of(up())),
			'-U', 'dba', 'add', 'host all all 10.' . one_of(0 .. 255) . '.0.0/16 scram-sha-256');
	},
	'new secrets' => sub { done('rotate', 'rotate', '--yes', '-D', directory(one_of(up())), '-U', 'dba') },
	'a crash of the leader' => sub { my $number = serving(); day_without($number, 'crash'); start($number) },
	'a host away for a day' => sub { my $number = one_of(1 .. 4); day_without($number, 'stop'); start($number) },
	'a full disk' => sub {
		my $number = one_of(1 .. 3);
		append_to_file(directory($number) . '/room', "30\n");
		quiet_hour() for 1 .. 3;
		unlink directory($number) . '/room';
	},
	# Low disk space makes the delayed standby replay all its WAL, so earlier accidents can no longer be undone.
	'a full disk of the late member' => sub {
		append_to_file(directory($late) . '/room', "70\n");
		on_leader('SELECT pg_logical_emit_message(true, $$test$$, $$next$$)');
		wait_for_answer('it has replayed all', $late, 'SELECT count(*) FROM quorum.accidents(10)', '0');
		unlink directory($late) . '/room';
		wait_until('it is late again', sub { (ask($late, 'SELECT reason FROM quorum.status') // '') =~ /10h late/ });
		$first = $next = @happened;
	},
	'maintenance' => sub {
		on_leader($_)
		  for 'VACUUM FULL shop.kept', 'ALTER TABLE shop.kept ALTER i TYPE ' . one_of(qw(int8 numeric)),
		  'REINDEX TABLE shop.kept', 'REFRESH MATERIALIZED VIEW shop.seen';
		run_it(
			'psql', '-XAtqw',
			'-d', "host=$sockets port=$port{@{[ serving() ]}}[0] dbname=postgres",
			'-c', 'CREATE TEMP TABLE t AS SELECT i FROM generate_series(1, 2000) i',
			'-c', 'DELETE FROM t',
			'-c', 'TRUNCATE t',
			'-c', 'DROP TABLE t');
	});

# ---- accidents ------------------------------------------------------------------------------------------------

my %statements = (
	drop => 'DROP TABLE %s',
	truncate => 'TRUNCATE %s',
	delete => 'DELETE FROM %s',
	update => q{UPDATE %s SET t = 'x'});

sub contents
{
	my ($table) = @_;
	return on_leader("SELECT count(*) || ' ' || sum(hashtext(x::text)::int8) FROM $table x");
}

sub make
{
	my ($table) = @_;
	return on_leader("CREATE TABLE $table AS SELECT i AS id, md5(i::text) AS t FROM generate_series(1, "
		  . one_of(20, 200, 20_000)
		  . ') i');
}

sub accident
{
	my $young = rand() < 0.3;
	my $table = ($young ? 'shop.young' : 'shop.t') . @happened;
	my $what = one_of(sort keys %statements);

	make($table) if $young;
	push @happened, [ $what, $table, contents($table) ];
	note("$what of $table");
	return on_leader(sprintf $statements{$what}, $table);
}

sub undo { my (@arguments) = @_; return command_output('undo', @arguments, '-D', directory(one_of(up())), '-U', 'dba') }

# Check that "undo --list" shows exactly the unreplayed accidents, in order.
sub list_has_all
{
	my ($when) = @_;
	my $wanted = join ', ', map { "$$_[0] postgres.$$_[1]" } @happened[ $first .. $#happened ];
	my ($rc, $said, $found);

	eval {
		wait_until(
			'the list',
			sub {
				($rc, $said) = undo('--list', '--rows=10');
				$found = join ', ', $said =~ /^ \S+ \S+ +\d+ +(\S.*)$/mg;
				$found =~ s/ +~?\d+ +| {2,}/ /g;
				return $rc == 0 && $found eq $wanted;
			});
	};
	return is($found, $wanted, "after $when the list has each accident, and nothing else") || BAIL_OUT($said);
}

# Undo the earliest remaining accident.  The order matters, because replay cannot go backwards.
sub comes_back
{
	my ($what, $table, $before) = @{ $happened[ $first = $next++ ] };
	my (undef, $list) = undo('--list', '--rows=10');
	my ($xid) = $list =~ /^ \S+ \S+ +(\d+) +$what .*\Q$table\E$/m;
	my $name = 'back_' . int(rand(1 << 31));
	my ($rc, $said) = undo("--table=$table", "--before=$xid", "--as=$name");

	return is($rc == 0 && contents("shop.$name"), $before, "... and $table comes back after its $what")
	  || BAIL_OUT($said);
}

# Create the tables, and let the delayed standby replay them, as if they were older than its delay.
on_leader('CREATE SCHEMA shop');
make("shop.t$_") for 0 .. $accidents - 1;
on_leader($_)
  for 'CREATE TABLE shop.kept AS SELECT i, i::text AS t FROM generate_series(1, 2000) i',
  'ALTER TABLE shop.kept ADD PRIMARY KEY (i)', 'CREATE MATERIALIZED VIEW shop.seen AS SELECT t FROM shop.kept';
my $old = on_leader('SELECT pg_current_wal_lsn()');
on_leader('SELECT pg_logical_emit_message(true, $$test$$, $$later$$)');
wait_until('the late member has these tables', sub { (ask($late, "SELECT quorum.stop_replay('$old')") // '') eq 't' });

my $left = $days;
for my $number (0 .. $accidents - 1)
{
	my @drawn = map { one_of(sort keys %kinds) } 1 .. $left / ($accidents - $number);
	my $at = int(rand(@drawn + 1));
	$left -= @drawn;
	for my $day (0 .. $#drawn)
	{
		accident() if $day == $at;
		note($drawn[$day]);
		$kinds{ $drawn[$day] }->();
	}
	accident() if $at == @drawn;
	healthy();
	list_has_all(join ', ', @drawn);
	comes_back() if $next < @happened && rand() < 0.5;
}

comes_back() while $next < @happened;
healthy();
done_testing();
