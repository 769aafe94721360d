# TortureSubscription.pm
#	  Let the tortured cluster subscribe to a plain server, and compare their rows at the end.
#
# The members reach the publisher through its Unix socket, so a leader that is cut off from its standbys still receives
# and applies changes.  The publisher commits in bursts, which give the apply worker a backlog, and also has streamed and
# prepared transactions.  Each row gets a random stamp when it is applied.  A row that is applied again after a failover
# has another stamp, which shows whether a reader has seen a commit that was undone.
package TortureSubscription;

use strict;
use warnings;

use POSIX ();
use QuorumNodes;
use Time::HiRes qw(sleep time);

my $catch_up_limit = 120;    # seconds
my $checksum = 'SELECT count(*), sum(hashtext((id, version)::text)) FROM subscribed';

# The settings of each mode apply to the subscription, but not to the clients of the torture.
my %statements_of_mode = (
	quorum => [],
	local => ['ALTER ROLE postgres SET synchronous_commit = on'],
	async => ['ALTER ROLE subscriber SET quorum.commit = async']);

# Return lines for the postgresql.conf of the members.
sub settings
{
	my ($mode) = @_;

	die "SUBSCRIPTION is quorum, local or async, not $mode\n" if !$statements_of_mode{$mode};
	return $mode eq 'local' ? "quorum.allow_local_commit = on\n" : '';
}

# Start the publisher, and subscribe to it.  Returns after the initial copy.
sub start
{
	my ($class, %self) = @_;
	my ($cluster, $leader) = @self{qw(cluster leader)};
	my $servers = QuorumNodes->new(
		bindir => $cluster->{bindir},
		count => 1,
		prefix => 'publisher',
		encrypt => 0,
		settings => "listen_addresses = ''\nwal_level = logical\nfsync = off\nmax_prepared_transactions = 2\n"
		  . "logical_decoding_work_mem = 64kB\nwal_sender_timeout = 5s\n");
	my ($publisher) = $servers->nodes;

	delete $publisher->{number};    # it has no host of its own, and suffers no fault
	$servers->init_first;
	$servers->query($publisher, $_)
	  for 'CREATE TABLE subscribed (id bigserial PRIMARY KEY, version int DEFAULT 0)',
	  'INSERT INTO subscribed SELECT FROM generate_series(1, 100)', 'CREATE PUBLICATION p FOR TABLE subscribed';
	$cluster->query($leader, $_)
	  for 'CREATE ROLE subscriber SUPERUSER LOGIN', @{ $statements_of_mode{ $self{mode} } },
	  'CREATE TABLE subscribed (id bigint PRIMARY KEY, version int, stamp uuid DEFAULT gen_random_uuid())',
	  "CREATE SUBSCRIPTION s CONNECTION 'host=$self{workspace} port=$publisher->{port} user=postgres' PUBLICATION p"
	  . ' WITH (streaming = on, two_phase = true, enabled = false)',
	  'ALTER SUBSCRIPTION s OWNER TO subscriber', 'ALTER SUBSCRIPTION s ENABLE';
	$cluster->wait_for(
		$catch_up_limit,
		'the initial copy of the subscription',
		sub {
			return $cluster->query($leader, 'SELECT srsubstate FROM pg_subscription_rel') eq 'r';
		});
	return bless { %self, servers => $servers, publisher => $publisher }, $class;
}

# Call $step in a child process until stop_load() is called.
sub repeat
{
	my ($self, $step) = @_;

	defined(my $pid = fork()) or die "fork: $!\n";
	return push @{ $self->{pids} }, $pid if $pid;
	local @SIG{qw(INT TERM HUP)} = ('DEFAULT') x 3;
	chdir $self->{workspace};
	my $parent = getppid();
	for (my $round = 1; !-e "$self->{workspace}/publisher.stop" && getppid() == $parent; $round++)
	{
		eval { $step->($round); 1 } or QuorumNodes::write_file("$self->{workspace}/publisher.errors", '>>', $@);
		sleep 0.3;
	}
	return POSIX::_exit(0);
}

sub stop_load
{
	my ($self) = @_;

	QuorumNodes::write_file("$self->{workspace}/publisher.stop", '>', '');
	waitpid($_, 0) for splice @{ $self->{pids} };
	return;
}

sub publish
{
	my ($self, $round) = @_;
	my $insert = 'INSERT INTO subscribed SELECT FROM generate_series';
	my @statements = "DO 'BEGIN FOR i IN 1..20 LOOP $insert(1, 1); COMMIT; END LOOP; END'";

	push @statements, 'UPDATE subscribed SET version = version + 1 WHERE id > (SELECT max(id) - 1000 FROM subscribed)'
	  if $round % 20 == 0;
	push @statements, "BEGIN; $insert(1, 3); PREPARE TRANSACTION 'p'",
	  ($round % 2 ? 'COMMIT' : 'ROLLBACK') . " PREPARED 'p'"
	  if $round % 3 == 0;
	$self->{servers}->query($self->{publisher}, $_) for @statements;
	return;
}

# Read the newest row on the leader for a second, and record the answers.
sub read_newest
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my ($hosts, $ports) = map {
		my $what = $_;
		join ',', map { $_->{$what} } $cluster->nodes
	} qw(host port);
	my $target = "host=$hosts port=$ports user=postgres target_session_attrs=read-write connect_timeout=2";
	my @reads = ('-c', 'SELECT stamp FROM subscribed ORDER BY id DESC LIMIT 1', '-c', 'SELECT pg_sleep(0.02)') x 50;
	my (undef, $text) = QuorumNodes::run('timeout', '10', $cluster->bin('psql'), '-XAtq', '-d', $target, @reads);

	QuorumNodes::write_file("$self->{workspace}/publisher.seen", '>>', join '', $text =~ /^([-0-9a-f]{36}\n)/mg);
	return;
}

# Call this before the test opens pipes, which the children would keep open.
sub start_load
{
	my ($self) = @_;

	$self->repeat(sub { $self->publish(@_) });
	$self->repeat(sub { $self->read_newest }) if $self->{mode} eq 'quorum';
	return;
}

# Stop the load, and wait for the subscription.  Returns the findings as [ kind, text ], and prints a summary.
sub finish
{
	my ($self, $leader) = @_;
	my ($cluster, $servers, $publisher) = @$self{qw(cluster servers publisher)};
	my $until = time() + $catch_up_limit;

	$self->stop_load;
	my @findings = map { [ 'publisher', $_ ] } QuorumNodes::read_lines("$self->{workspace}/publisher.errors");
	my $expected = $servers->query($publisher, $checksum);
	my $end = $servers->query($publisher, 'SELECT pg_current_wal_lsn()');
	my $confirmed = "SELECT confirmed_flush_lsn >= '$end' FROM pg_replication_slots WHERE slot_name = 's'";

	sleep 0.1 while $servers->query($publisher, $confirmed) ne 't' && time() < $until;
	push @findings, [ 'subscription', "it has not caught up in $catch_up_limit s" ] if time() >= $until;
	my $found = $cluster->query($leader, $checksum);
	push @findings, [ 'subscription', "rows and checksum are $found, but $expected on the publisher" ]
	  if $found ne $expected;

	my %stamps = map { $_ => 1 } split /\n/, $cluster->query($leader, 'SELECT stamp FROM subscribed');
	my @seen = QuorumNodes::read_lines("$self->{workspace}/publisher.seen");
	push @findings, map { [ 'undone read', "the row with stamp $_" ] } grep { !$stamps{$_}++ } @seen;
	printf "subscription: %d of %d rows, %d reads on leaders\n", (map { /^(\d+)/ } $found, $expected), scalar @seen;
	$cluster->query($leader, 'ALTER SUBSCRIPTION s DISABLE');
	return @findings;
}

1;
