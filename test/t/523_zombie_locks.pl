# Test the start of a server whose killed postmaster remains a zombie, as in a container whose process 1 reaps no orphans.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command_output command_succeeds);
use QuorumProcesses;

# After a failed start, "init --initdb" continues with the same directory.
my @init = ('init', '--initdb', place(1), @settings);
command_output(@init, '--set=work_mem=lots');
append_to_file(directory(1) . '/postgresql.auto.conf', "work_mem = 4MB\n");

my $server = IPC::Run::start([ 'postgres', '-D', directory(1) ], '<', '/dev/null', '>&', directory(1) . '.log');
my $postmaster = $server->{KIDS}[0]{PID};
my $checkpointer;
wait_until('the server runs',
	sub { $checkpointer = ask(1, q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'}) });
my @processes = QuorumProcesses::children($postmaster);

sub have_exited
{
	my (@pids) = @_;
	return !grep { (QuorumProcesses::file($_, 'stat') // '') =~ /\) [^Z] / } @pids;
}

QuorumProcesses::suspend($checkpointer);
kill 'KILL', $postmaster;
wait_until(
	'only the checkpointer runs',
	sub {
		have_exited($postmaster, grep { $_ != $checkpointer } @processes);
	});
like(
	(command_output(@init))[1],
	qr/lock file "postmaster.pid" already exists/,
	'the lock file stays while a process uses the shared memory');

kill 'KILL', $checkpointer;
wait_until('the other processes exit', sub { have_exited(@processes) });
command_succeeds('the server starts after that process has exited', @init);
$server->finish;

done_testing();
