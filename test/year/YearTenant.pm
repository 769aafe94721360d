# YearTenant.pm
#	  Generates random actions of a careless unprivileged user (the tenant), and checks that they do not disturb the
#	  cluster.  The actions are implemented in tenant.sh.
#
#	my ($lines, $later) = YearTenant::draw($year);    # $later: a line for some days later, or undef
#	my $before = YearTenant::snapshot($line);         # undef unless the tenant is responsible for what happens during this line
#	my $finding = YearTenant::disturbance($before);   # undef, or [ what is wrong, details ]
package YearTenant;

use strict;
use warnings;

use YearHosts;

# ---- generating actions --------------------------------------------------------------------------

my @settings = (
	"local_preload_libraries = 'missing'",
	"local_preload_libraries = 'missing'",
	'default_transaction_read_only = on',
	'statement_timeout = 1',
	'idle_session_timeout = 1',
	'idle_in_transaction_session_timeout = 1',
	'lock_timeout = 1',
	'search_path = nowhere',
	'default_transaction_isolation = serializable',
	'client_encoding = SJIS',
	'role = tenant',
	'exit_on_error = on',
	'synchronous_commit = remote_apply',
	'debug_print_plan = on',
	'quorum.connect_to = standby');
my @restrictions = (
	[ 'ALLOW_CONNECTIONS false', 'ALLOW_CONNECTIONS true' ],
	[ 'CONNECTION LIMIT 0', 'CONNECTION LIMIT -1' ],
	[ 'IS_TEMPLATE true', 'IS_TEMPLATE false' ]);
my @errors = (
	'53100 could not extend file "base/5/1259": No space left on device',
	'53200 out of memory',
	'53300 sorry, too many clients already',
	'58030 could not fsync file "base/5/1259": Input/output error',
	'58P01 could not open file "global/1262": No such file or directory',
	'XX000 cache lookup failed for relation 1259',
	'XX001 invalid page in block 0 of relation global/1260',
	'XX002 index "pg_class_oid_index" contains unexpected zero page',
	'57P03 the database system is shutting down',
	'54000 database is not accepting commands to avoid wraparound data loss',
	'25006 cannot execute INSERT in a read-only transaction');

# Awkward database names, in the syntax of bash's $'...'.
my @names = (
	'plain', 'x' x 59, 'two words', 'it\\\'s "quoted"',
	'line\\nbreak', 'host=nowhere dbname=x', '\\e[8mhidden', '%s%n\\\\',
	'../<b>&', '\\xc3\\xa4\\xff');
my @database_options = (
	'',
	'STRATEGY file_copy',
	"TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'",
	"TEMPLATE template0 ENCODING 'EUC_JP' LOCALE 'POSIX'",
	"TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C.@{[ '+' x 70 ]}utf8'",
	"TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE 'de-u-co-phonebk-kn-true'");

# Each entry has the servers on which a transaction stays open, its statement, and the statements that the leader runs
# meanwhile.
my @transactions = (
	[ 'leader', 'UPDATE items SET n = n + 1' ],
	[ 'leader', 'LOCK items' ],
	[ 'leader', 'SELECT count(*) FROM items', 'UPDATE items SET n = n + 1', 'VACUUM items' ],
	[ 'standbys', 'SELECT count(*) FROM items', 'UPDATE items SET n = n + 1', 'VACUUM items' ],
	[ 'standbys', 'LOCK items IN ACCESS SHARE MODE', 'VACUUM FULL items' ],
	[ 'standby', 'SELECT count(*) FROM items', 'REINDEX TABLE items' ]);

sub one_of { return $_[ int(rand(@_)) ] }

sub line
{
	return join ' ', 'tenant', map { m{^[\w.-]+$} || /^\$'/ ? $_ : !/'/ ? "'$_'" : '"' . s/(["\$\\])/\\$1/gr . '"' } @_;
}

# Return a random duration for an action.  Most are short, but some last long enough for a member to react to a fault.
sub seconds { return one_of(1, 1, 2, 2, 8) }
sub database { my ($year) = @_; return one_of('shop', $year->{exposed} ? 'postgres' : ()) }

sub setting
{
	my ($year) = @_;
	my $database = database($year);
	my $target = one_of(("DATABASE $database") x 3, 'ROLE tenant', "ROLE tenant IN DATABASE $database");
	return [ line('alter', seconds(), $database, "ALTER $target SET " . one_of(@settings), "ALTER $target RESET ALL") ];
}

sub restriction
{
	my ($year) = @_;
	my $database = database($year);
	return [ line('alter', seconds(), $database, map { "ALTER DATABASE $database $_" } @{ one_of(@restrictions) }) ];
}

sub advisory_locks { return [ line('advisory_locks', one_of(qw(leader standby standbys)), seconds()) ] }
sub connections { return [ line('connections', one_of(qw(leader standby)), seconds()) ] }
sub errors { return [ line('errors', one_of(qw(leader leader standbys)), seconds(), split ' ', one_of(@errors), 2) ] }

sub transaction
{
	my ($where, @statements) = @{ one_of(@transactions) };
	return [ line('transaction', $where, seconds(), @statements) ];
}

# Write a temporary file that either leaves slightly more than quorum.min_free_space, or grows until the query fails.
sub temp_files
{
	return [
		line(
			'temp_files', one_of(qw(leader leader standby)),
			@{ one_of([ 90, 1000, 4 ], [ -10, 40, 0 ], [ -10, 200, 0 ]) })
	];
}

sub log_line
{
	my ($year) = @_;
	return [ line('log_line', one_of(qw(leader standbys)), one_of(1, 4)) ] if $year->{away} || rand() < 0.7;
	my $server = one_of(@{ $year->{members} });
	return [
		"slow_log $server",
		"pg_quorum switchover -D $server -U dba --to=$server",
		line('log_line', 'leader', 12),
		"reboot $server"
	];
}

# Create a database with an awkward name.
sub new_database
{
	my ($year) = @_;
	my $name = sprintf q{$'%d%s'}, ++$year->{made}, one_of(@names);
	my ($create, $drop) = (line('create_database', $name, one_of(@database_options)), line('drop_database', $name));
	return ([$create], $drop);
}

my @actions = (
	(\&setting) x 5,
	(\&restriction) x 2,
	(\&advisory_locks) x 3,
	\&connections,
	(\&errors) x 3,
	(\&transaction) x 4,
	(\&temp_files) x 2,
	(\&log_line) x 2,
	(\&new_database) x 2);

sub draw { my ($year) = @_; return one_of(@actions)->($year) }

# ---- checking the cluster ------------------------------------------------------------------------

my $responsible;    # true from a tenant's action until the next line that is not an idle day

# A restart after a backend crash keeps the postmaster's start time, but replaces the checkpointer.
my $state =
  q{SELECT term, pg_postmaster_start_time() || ', checkpointer ' || (SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'),
	(SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE wal_status IN ('reserved', 'extended') AND current_setting('max_slot_wal_keep_size') = '-1')
	FROM quorum.status};

# Return a member's term, start time and valid slots, or undef if it does not respond.
sub state_of
{
	my ($number) = @_;
	my ($term, $started, $slots) = split /\|/, ask($number, $state) // return;
	return { term => $term, started => $started, slots => { map { $_ => 1 } split ' ', $slots // '' } };
}

sub snapshot
{
	my ($line) = @_;
	$responsible = $line =~ /^tenant / || $responsible && $line =~ /^quiet\b/;
	return if !$responsible;
	my $leader = within(30, \&serving) // return;
	my %members = members();
	return {
		leader => $leader,
		members => {
			map {
				my $number = $_;
				$number => scalar within(15, sub { state_of($number) })
			} grep { $members{$_} } up()
		}
	};
}

# Compare the cluster with the snapshot.  May be called repeatedly, until drop_slot().
sub disturbance
{
	my ($before) = @_;
	my ($with_slot) = file('lagging.slot') =~ /(\d)/;
	my (@restarted, @terms, @slots);

	for my $number (sort keys %{ $before->{members} })
	{
		my $old = $before->{members}{$number}
		  // return [ 'a member does not answer before a tenant\'s action', "n$number" ];
		my $new = within(15, sub { state_of($number) });
		if (!$new) { push @restarted, "n$number is down, or does not answer"; next }
		push @restarted, "n$number had started at $old->{started}, and now at $new->{started}"
		  if $new->{started} ne $old->{started};
		push @terms, "n$before->{leader} was the leader of term $old->{term}, and n$number is now in term $new->{term}"
		  if $new->{term} > $before->{members}{ $before->{leader} }{term};

		# The snapshot may have a standby's copy of the slot that drop_slot() had just dropped on the leader.
		my @expected = grep { $_ ne 'lagging' } sort keys %{ $old->{slots} };
		push @slots, map { "slot \"$_\" on n$number" } grep { !$new->{slots}{$_} } @expected,
		  $number == ($with_slot // 0) ? 'lagging' : ();
	}
	return [ 'a tenant has caused a leader change', join "\n", @terms, @restarted ] if @terms;
	return [ 'a tenant has stopped or restarted a member', join "\n", @restarted ] if @restarted;
	return [ 'a tenant has caused the loss of a replication slot', join "\n", @slots ] if @slots;
	return;
}

# Drop the slot "lagging" after each action, because no client advances it.
sub drop_slot
{
	my ($number) = file('lagging.slot') =~ /(\d)/ or return;
	ask($number, q{SELECT pg_drop_replication_slot('lagging')});
	unlink 'lagging.slot';
	return;
}

1;
