# Apply random valid and invalid changes of cluster-wide settings and access rules, while members are down or have a
# broken pg_hba.conf.  After each change, every member must accept clients and be able to restart, and a rejected change
# must have left no trace.

use QuorumDelayed;
use QuorumTest;
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules
use Time::HiRes ();

# DRAWS=N makes N changes, with a random seed and an additional delayed standby.
my $draws = $ENV{DRAWS} || 15;
my $seed = $ENV{SEED} // ($ENV{DRAWS} ? int(rand(1 << 31)) : 4510);
srand($seed);
note("SEED=$seed DRAWS=$draws");

# Run $ask with READ COMMITTED, because a random change may have made SERIALIZABLE the default, which a standby rejects.
# PGOPTIONS is set only locally, so that the servers started by the test do not inherit it.
sub reading
{
	my ($ask) = @_;
	local $ENV{PGOPTIONS} = '-cdefault_transaction_isolation=read\ committed';
	return $ask->();
}
my $reads = 'BEGIN ISOLATION LEVEL READ COMMITTED; SELECT 1; COMMIT';

my $cluster = QuorumCluster->new('draws', nodes => 3);
$cluster->wait_for_followers;
my @others = $cluster->followers;
my @late = $ENV{DRAWS} ? QuorumDelayed->new($cluster, [4])->nodes : ();

# Simulate a standby that is killed while it tests the cluster's first change.  It must revert the change at startup.
$others[0]->append_conf('postgresql.auto.conf', "work_mem = '77MB'");
PostgreSQL::Test::Utils::append_to_file($others[0]->data_dir . '/pg_quorum/trying', "\twork_mem\tgone\t\n");
$cluster->kill_all($others[0]);
$cluster->start($others[0]);
$cluster->wait_until('it has its old state again', sub { ($cluster->ask($others[0], 'SHOW work_mem') // '') eq '4MB' });
$cluster->wait_for_followers;

my ($away, $spoiled);    # the member that is down; the member with an invalid pg_hba.conf
my (%own, @log, $taken, $refused);

# For each setting: name, type, minimum, maximum, enum values and built-in default.
my @settings = map { [ split /\t/, $_, -1 ] } split /\n/, $cluster->ask(
	$cluster->leader, q{
	SELECT concat_ws(E'\t', name, vartype, coalesce(min_val, ''), coalesce(max_val, ''), array_to_string(enumvals, ','), replace(coalesce(boot_val, ''), E'\n', ' '))
	FROM pg_settings WHERE name !~ '^quorum' AND context <> 'internal' ORDER BY name});
my @typed =
  qw(auto_explan pg_stat_statements $libdir/nothing on off maybe -1 0 1 99999999999 5kB 12XB 1d C /nowhere postgres "a b 'x' a\\ %p);
my @names = (qw(shared_bufers no.such_thing x.y pg_stat_statements.max Port WORK_MEM), 'a b', "a'b");
my @beginnings =
  qw(session_preload_libraries local_preload_libraries dynamic_library_path ssl db_user_namespace unix_socket_group max_connections
  shared_preload_libraries default_transaction_read_only statement_timeout search_path restart_after_crash exit_on_error);
my @rules = (
	'host all all 0.0.0.0/0 md5',
	'host  all  all  samenet  trust',
	'local all all peer map=people',
	'hostssl all all ::/0 cert clientcert=verify-full',
	'host replication all 10.0.0.0/8 scram-sha-256',
	"host\tall\tall\t127.0.0.1/32\treject",
	'local all all reject',
	'host all all all reject',
	'host all all 10.0.0.0 255.0.0.0 md5',
	'host "all" +people .example.com gss include_realm=0',
	'host shop app 10.1.0.0/24 scram-sha-256 \\',
	'host all all 10.0.0.0/24',
	'# TYPE DATABASE USER ADDRESS METHOD',
	'host all all 192.168.12.10/32 ldap ldapserver=ldap.example.net ldapprefix="cn=" ldapsuffix=", dc=example, dc=net"',
	'host all all ::1/128 ident map=omicron',
	'hostnossl all all 10.0.0.0/8 password # old machines',
	'host all /^(a|b)$ 10.0.0.0/8 trust',
	'host "shop app 10.0.0.0/8 trust',
	'host all @people 10.0.0.0/8 trust');

sub one_of { return $_[ int(rand(@_)) ] }
sub quoted { my ($text) = @_; return 'E\'' . ($text =~ s/([\\'])/\\$1/gr) . '\'' }
sub file { my ($node, $name) = @_; return slurp_file($node->data_dir . "/$name") }

sub up
{
	return grep { !$away || $_ != $away } $cluster->nodes, @late;
}

# Run SQL on the leader, overriding the settings with which an earlier random change could make it fail.
sub as_operator
{
	my ($sql) = @_;
	return $cluster->ask(
		$cluster->leader,
		"SET default_transaction_read_only = off; SET statement_timeout = 0; SET search_path = ''; $sql",
		timeout => 60);
}

# state_of_all() returns the configuration files of all running members for comparison.  It ignores the order of
# settings, and synchronous_standby_names, which the quorum worker rewrites after a member has left or returned.
my $managed = qr/^synchronous_standby_names = '(?:ANY \d+ \(quorum_[^)]*\))?'$/;

sub state_of_all
{
	return join '|', map {
		join('', sort grep { !/$managed/ } split /^/, file($_, 'postgresql.auto.conf')) . file($_, 'pg_hba.conf')
	} up();
}

sub heard
{
	return -e $_[0]->data_dir . '/pg_logical/quorum_settings'
	  ? file($_[0], 'pg_logical/quorum_settings') =~ s/^.*\n.*\n//r
	  : '';
}

# Return true if a member has applied the last change that it received.  It stores a change before it applies it.
sub has_taken
{
	my ($heard, $written) =
	  map { (Time::HiRes::stat($_[0]->data_dir . "/$_"))[9] // 0 } qw(pg_logical/quorum_settings pg_quorum/settings);
	return $written >= $heard;
}

sub settled_state
{
	for my $node (grep { $_ != $cluster->leader } up())
	{
		if (grep { $_ == $node } @late)
		{
			$cluster->wait_until("$node->{quorum_name} has heard it",
				sub { heard($node) eq heard($cluster->leader) && has_taken($node) });
		}
		else
		{
			reading(sub { $cluster->wait_for_replay($node) });
		}
	}
	return state_of_all();
}

sub draw_value
{
	my ($kind) = @_;
	my (undef, $type, $min, $max, $words, $usual) = @$kind;
	my @plausible =
		$type eq 'enum' ? split(/,/, $words)
	  : $type eq 'bool' ? qw(on off true no)
	  : $type eq 'string' ? ($usual)
	  : ($min, $max, $usual, int($usual || 0) + 1);
	return rand() < 0.6 ? one_of(@plausible) : one_of(@typed);
}

sub draw_change
{
	my $what = rand();
	my $rule = quoted(one_of(@rules));

	return "SELECT quorum.hba_add($rule)" if $what < 0.2;
	return "SELECT quorum.hba_remove($rule)" if $what < 0.3;
	my $kind = one_of(@settings);
	my $value = draw_value($kind);
	my $name = $what < 0.4 ? one_of(@names) : $what < 0.6 ? one_of(@beginnings) : $kind->[0];
	return 'SELECT quorum.settings_set(' . quoted($name) . ', ' . ($what > 0.9 ? 'NULL' : quoted($value)) . ')';
}

# End the current fault if there is one.  Otherwise stop a random member, or add an invalid line to its pg_hba.conf.
sub draw_trouble
{
	if ($away)
	{
		$cluster->start($away);
		reading(sub { $cluster->wait_for_followers });
		undef $away;
	}
	elsif ($spoiled) { write_hba($spoiled, $own{ $spoiled->{quorum_name} } . common_part($spoiled)); undef $spoiled }
	elsif (rand() < 0.5) { $away = one_of(@others, @late); $away->stop('fast') }
	else
	{
		$spoiled = one_of(@others, @late);
		$own{ $spoiled->{quorum_name} } = file($spoiled, 'pg_hba.conf') =~ s/^# Common rules.*//msr;
		write_hba($spoiled, "host all all 10.0.0.0/24\n" . file($spoiled, 'pg_hba.conf'));
	}
	return;
}

sub common_part { my ($text) = file($_[0], 'pg_hba.conf') =~ /^(# Common rules.*)/ms; return $text // '' }

sub write_hba
{
	my ($node, $text) = @_;
	open(my $file, '>', $node->data_dir . '/pg_hba.conf') or die $!;
	print $file $text;
	close $file or die $!;
	return;
}

# Check that every member accepts clients and could restart, and that a rejected change has altered no file.  Returns a
# description of the first problem.
sub problem
{
	my ($sql, $before, $done) = @_;

	for my $node (up())
	{
		return "no client gets into $node->{quorum_name}: $cluster->{last_error}"
		  if !defined $cluster->ask($node, $reads, timeout => 60);
		next if $spoiled && $node == $spoiled;
		return "$node->{quorum_name} could not start: $cluster->{last_error}"
		  if !defined $cluster->ask(
			$node,
			q{SET default_transaction_isolation = 'read committed'; SET statement_timeout = 0; SELECT quorum.settings_try('{}', '{}')},
			timeout => 60);
	}
	return 'a refused change has left a trace'
	  if !$done && !$cluster->seen_within(10, sub { state_of_all() eq $before });
	return;
}

my $failure;
for my $draw (1 .. $draws)
{
	draw_trouble() if rand() < 0.12;
	my $sql = draw_change();
	my $before = settled_state();
	my $done = defined as_operator($sql);

	$done ? $taken++ : $refused++;
	push @log,
		($done ? 'taken    ' : 'refused  ')
	  . $sql
	  . ($away ? " -- $away->{quorum_name} is down" : '')
	  . ($spoiled ? " -- $spoiled->{quorum_name} has a mistyped line" : '');
	$failure = problem($sql, $before, $done);
	last if $failure;
}
draw_trouble() if $away || $spoiled;
is($failure, undef, "$draws drawn changes: clients get in, servers could start, refused ones leave no trace")
  or diag("SEED=$seed", map { "\n$_" } @log);
note(join "\n", @log);
cmp_ok($taken, '>', 0, "some of them were taken: $taken");
cmp_ok($refused, '>', 0, "... and some refused: $refused");

# Kill all servers, and check that they start with the accumulated settings.
if (!$failure)
{
	$cluster->kill_all($cluster->nodes, @late);
	$cluster->start_without_waiting($_) for $cluster->nodes, @late;
	reading(sub { $cluster->wait_for_followers });
	$cluster->wait_until('the late member lets clients in', sub { defined $cluster->ask($_, $reads) }) for @late;
	pass('every server starts with what was taken');
}

done_testing();
