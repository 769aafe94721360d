#!/usr/bin/perl
# attach.pl
#	  Runs the tools for Tools.pm, in the directory that holds the file "options".
#
# One process supervises the streams and queries the standbys, and a second one takes and restores the backups.  Both append
# to "findings", "counts" and standard output.  The test creates the file "finish", and this program "attached" and "finished".
use strict;
use warnings;

use FindBin ();
use lib "$FindBin::RealBin/../../perl", $FindBin::RealBin;
use JSON::PP ();
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(sleep time);
use ToolsBackups;
use ToolsCluster;
use ToolsStreams;

my $poll_interval = 0.5;    # seconds
my $backup_interval = 30;    # seconds

my $option = JSON::PP::decode_json(join '', QuorumNodes::read_lines('options'));
my $test_pid = getppid();
$| = 1;
$SIG{QUIT} = sub { POSIX::_exit(1) };

# A batch is a table from which one transaction deletes rows.  The same transaction records the new number of rows in
# tools.batches, so every snapshot on every member must find that number.  The leader must not read a batch: its hint bits
# would cause a full-page image, which would repair a wrong page on a standby before a query could notice it.
my @schema = (
	'CREATE SCHEMA tools',
	'CREATE TABLE tools.batches (number int PRIMARY KEY, rows bigint NOT NULL)',
	<<'EOQ', <<'EOQ', <<'EOQ', <<'EOQ');
CREATE PROCEDURE tools.create_batch(number int) LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE format('CREATE TABLE tools.batch_%s WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 100) AS id', number);
	EXECUTE format('CREATE TABLE tools.scratch_%s ()', number);
	INSERT INTO tools.batches VALUES (number, 100);
END $$
EOQ
CREATE PROCEDURE tools.begin_delete(number int) LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE format('DELETE FROM tools.batch_%s WHERE id > 40', number);
END $$
EOQ
CREATE PROCEDURE tools.end_delete(batch int) LANGUAGE plpgsql AS $$
BEGIN
	UPDATE tools.batches SET rows = 40 WHERE number = batch;
	-- A standby sets hint bits only for commits before its minimum recovery point, which the replay of a DROP advances.
	EXECUTE format('DROP TABLE tools.scratch_%s', batch);
END $$
EOQ
CREATE FUNCTION tools.wrong_batches() RETURNS SETOF text STABLE LANGUAGE plpgsql AS $$
DECLARE
	batch record;
	rows bigint;
BEGIN
	FOR batch IN SELECT * FROM tools.batches LOOP
		EXECUTE format('SELECT count(*) FROM tools.batch_%s', batch.number) INTO rows;
		IF rows <> batch.rows THEN
			RETURN NEXT format('tools.batch_%s has %s rows instead of %s', batch.number, rows, batch.rows);
		END IF;
	END LOOP;
END $$
EOQ

my $cluster = ToolsCluster->new(%$option);
my $streams = ToolsStreams->new($cluster);
my $backups = ToolsBackups->new($cluster);

# Check the row counts of all batches on the servers.  Ignore failed queries, which faults can cause at any
# time.
my %reported;

sub query_members
{
	my (@servers) = @_;
	for my $server (@servers)
	{
		my $answer = $cluster->ask($server,
			'SELECT tools.wrong_batches() UNION ALL SELECT NULL FROM public.drill HAVING max(id) = 0') // next;
		$cluster->count('standby queries');
		$cluster->find('wrong rows', $_)
		  for grep { !$reported{$_}++ } map { "$server->{name}: $_" } split /\n/, $answer;
	}
	return;
}

sub run_backups
{
	for (my $next = time() + $backup_interval; !-e 'finish'; sleep 0.1)
	{
		$cluster->read_logs;
		next if time() < $next;
		$backups->rotate;
		$next = time() + $backup_interval;
	}
	$backups->finish;
	return;
}

my $leader = $cluster->retry(60, sub { $cluster->leader }) or die "there is no leader\n";
$cluster->execute($leader, join ';', "CREATE ROLE tools SUPERUSER LOGIN PASSWORD '$option->{password}'", @schema);
$streams->attach($leader);
$backups->attach;
$streams->wait_for_copies or die "the standbys have no copies of the slots\n";
QuorumNodes::write_file('attached', '>', '');

defined(my $backup_pid = fork()) or die "fork: $!\n";
if ($backup_pid == 0)
{
	POSIX::nice(5);    # keep backups from delaying the servers, which have time limits
	run_backups();
	exit 0;
}
for (my $round = 0; waitpid($backup_pid, POSIX::WNOHANG) == 0; $round++)
{
	kill 'QUIT', -$$ if getppid() != $test_pid;
	$streams->supervise;
	query_members($cluster->standbys) if $round % 2 == 0;
	sleep(-e 'finish' ? 0.1 : $poll_interval);
}
exit 1 if $? != 0;
$streams->finish;
query_members($cluster->standbys, $cluster->leader // ());
QuorumNodes::write_file('finished', '>', '');
