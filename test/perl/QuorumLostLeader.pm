# QuorumLostLeader.pm
#	  Create a three-member cluster with the pg_quorum command, and kill its leader while it has unreplicated
#	  WAL.
#
#   three(@options);            # options for "init" and "join"
#   my $old = lose_leader();    # returns the old leader's number after the failover
#   start($old);
#   streams($old);
#
# streams() queries the standby, because the leader may have no free connection slot.
package QuorumLostLeader;

use strict;
use warnings;

use Exporter qw(import);
use IPC::Run ();
use QuorumByCommand qw(:DEFAULT start_psql pg_ctl wait_for_answer);
use QuorumProcesses;
use Test::More;

our @EXPORT = qw(three streams start lose_leader);

sub three
{
	my (@with) = @_;
	my ($rc, $out, $err) = run_it('pg_quorum', 'init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, @with,
		"--token-file=$token");

	is($rc, 0, 'init') or BAIL_OUT($out . $err . log_of(1));
	for my $number (2, 3)
	{
		($rc, $out, $err) = run_it('pg_quorum', 'join', place($number), @settings, @with, "\@$token");
		is($rc, 0, "n$number joins") or BAIL_OUT($out . $err . log_of($number));
	}
	streams($_) for 2, 3;
	return;
}

sub streams
{
	my ($number) = @_;
	return wait_for_answer("n$number streams",
		$number, "SELECT count(*) FROM quorum.replication WHERE direction = 'from' AND counted", 1);
}

sub start
{
	my ($number) = @_;
	my ($rc, $out, $err) = pg_ctl($number, '-w', '-t', '60', 'start');
	return is($rc, 0, "n$number starts") || diag($out, $err);
}

sub lose_leader
{
	my $old = leader();

	streams($_) for grep { $_ != $old } 1 .. 3;
	QuorumProcesses::suspend(split /\n/, ask($old, 'SELECT pid FROM pg_stat_replication'));
	my $writer = start_psql($old, $database, 'CREATE TABLE lost AS SELECT FROM generate_series(1, 1000)');
	wait_until(
		'WAL that only the old leader has',
		sub {
			return (ask($old, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") // 0) > 0;
		});
	kill_node($old);
	IPC::Run::finish($writer);
	leader($old);
	return $old;
}

1;
