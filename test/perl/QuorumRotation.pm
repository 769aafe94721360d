# QuorumRotation.pm
#	  A cluster for tests that replace its secret: two voters, a witness and a delayed standby.
#
# The nodes are those of QuorumByCommand.  All statements are logged, and WAL is retained, so that a
# test can search both for secrets.
package QuorumRotation;

use strict;
use warnings;

use Exporter qw(import);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumByCommand;
use QuorumWitness;
use Test::More;

our @EXPORT = qw($witness $delayed make_cluster succeeds healthy secret_of password_of kill_and_restart_leader
  without_failed_commit leaks_of all_use_only);

our $witness;
our $delayed = 4;

# Run pg_quorum, and return its output.  Dies if the command fails.
sub succeeds
{
	my (@arguments) = @_;
	my ($rc, $out, $err) = run_it('pg_quorum', @arguments);
	$rc == 0 or die "pg_quorum @arguments: exit code $rc\n$out$err";
	return $out . $err;
}

sub make_cluster
{
	my (@init_options) = @_;
	my @all = (@settings, '--set=log_statement=all', '--set=wal_keep_size=1GB');

	succeeds('init', '--initdb', '--allow=127.0.0.1/32', place(1), @all, @init_options, "--token-file=$token");
	ask(1, 'CREATE TABLE t (n int)');
	succeeds('join', place(2), @all, "\@$token");
	succeeds('join', place($delayed), @all, '--delay=10h', "\@$token");
	$witness = QuorumWitness->new(
		command => 'pg_quorum',
		directory => directory(5),
		name => 'w',
		port => $port{5}[1],
		secret => '',
		more => ["--token=\@$token"]);
	unlink $witness->{secret_file};
	$witness->start or die $witness->log_since;
	ask(1, "SELECT quorum.add_member('w', '127.0.0.1:$port{5}[1]', kind => 'witness')");
	return healthy();
}

END { local $?; $witness->kill_all if $witness }

# Wait until the standby could take over, and the leader reaches all nodes.
sub healthy
{
	return wait_until(
		'a healthy cluster',
		sub {
			(   ask(leader(),
					'SELECT count(*) FILTER (WHERE reachable), count(*) FILTER (WHERE electable) FROM quorum.members')
				  // '') eq '4|2'
			  && (run_it('pg_quorum', 'status', '-D', directory(leader())))[0] == 0;
		});
}

sub secret_of { return slurp_file(directory($_[0]) . '/pgsql_tmp.quorum/secret') }
sub password_of { return slurp_file(directory($_[0]) . '/pgsql_tmp.quorum/pgpass') =~ s/^.*://mgr }

sub kill_and_restart_leader
{
	my $old = leader();

	kill_node($old);
	leader($old);
	run_it('pg_ctl', '-D', directory($old), '-l', directory($old) . '/server.log', '-W', 'start');
	return healthy();
}

# Run the code while a session commits continuously, and check that it had no error.
sub without_failed_commit
{
	my ($what, $code) = @_;
	my $leader = leader();
	my $term = ask($leader, 'SELECT term FROM quorum.status');
	my $errors = '';
	my $writer = IPC::Run::start(
		[ 'psql', '-XAtqw', '-h', $sockets, '-p', $port{$leader}[0], '-d', 'postgres' ],
		'<', \"SET log_statement = none;\nINSERT INTO t VALUES (1) \\watch 0.02\n",
		'>', '/dev/null', '2>', \$errors);
	my $commits_go_on = sub {
		my $rows = ask($leader, 'SELECT count(*) FROM t');
		wait_until('a commit',
			sub { $writer->pump_nb; $errors ne '' || ask($leader, 'SELECT count(*) FROM t') > $rows + 1 });
	};

	$commits_go_on->();
	$code->();
	$commits_go_on->();
	is($errors, '', "$what: no commit fails");
	is(ask($leader, 'SELECT term FROM quorum.status'), $term, '... and there is no election');
	$writer->kill_kill;
	return;
}

# Check that all members have only the leader's current secret, and that the witness has only its derived key.
sub all_use_only
{
	my ($what) = @_;
	my $leader = leader();

	like(secret_of($leader), qr/^pgq2-secret:[0-9a-f]{64}\n\z/, "$what: the leader has one secret");
	is_deeply(
		[ map { secret_of($_) . password_of($_) } 1, 2, $delayed ],
		[ (secret_of($leader) . password_of($leader)) x 3 ],
		'... all members have the same secret and password');
	is( slurp_file($witness->{secret_file}),
		succeeds('token', '--witness', '-D', directory($leader)),
		'... and the witness only its key');
	is_deeply(
		[
			grep { -e } map { (directory($_) . '/pgsql_tmp.quorum/next', directory($_) . '/pgsql_tmp.quorum/saved') } 1,
			2,
			$delayed
		],
		[],
		'... no other copy is left');
	return;
}

# Return the files outside the key directories that contain the leader's secret or password, as text
# or in hex.  They include the WAL, the logs, and all that a base backup copies.
sub leaks_of
{
	my ($leader) = @_;
	my @texts = map { /(\w+)$/ } secret_of($leader), password_of($leader);
	my ($rc, $out) = run_it(
		'grep', '-rlF',
		'--exclude-dir=pgsql_tmp.quorum',
		(map { ('-e', $_, '-e', unpack 'H*', $_) } @texts),
		(map { directory($_) } 1, 2, $delayed, 5),
		$witness->{log}, $witness->{secret_file});
	return $out;
}

1;
