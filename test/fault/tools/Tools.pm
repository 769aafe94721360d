# Tools.pm
#	  Run PostgreSQL's standard backup and replication tools during a long test, and report their problems.
#
# The tools are pg_receivewal and pg_recvlogical (ToolsStreams.pm), and base backups with their restores
# (ToolsBackups.pm).  They run in attach.pl, a separate program, so that they inherit no pipe or session of the test.
#
#	my $tools = Tools->start(%option);    # returns when the slots and the first backup exist
#	my @findings = $tools->findings;      # [ kind, text ]; at any time
#	$tools->finish;                       # when all members are healthy, and the writers have stopped
#	$tools->stop;                         # must be called in any case
#
# The servers need the settings of settings().  The rows that are checked are those that test/drill/writer.c inserts into
# the table "drill".
package Tools;

use strict;
use warnings;

use JSON::PP ();
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(sleep time);

my $start_limit = 120;    # seconds
my $finish_limit = 600;    # seconds; the steps have shorter limits of their own

# Return lines for postgresql.conf.  With a directory, they turn on archiving.
sub settings
{
	my ($bindir, $archive) = @_;
	my $text = "wal_level = logical\nquorum.keep_slots = 'receiver'\n";

	$text .= "summarize_wal = on\n" if -x "$bindir/pg_combinebackup";
	return $text if !$archive;
	my $file = "$archive/%f";
	return $text
	  . "archive_mode = on\narchive_command = 'test ! -f $file && cp %p $file.\$\$ && mv $file.\$\$ $file || cmp -s %p $file'\n";
}

# Options:
#	program    the path of attach.pl
#	bindir     the directory of the programs of PostgreSQL
#	directory  is created for the files of the tools
#	servers    [ { name, host, port, log } ]: every server that can be a member
#	sockets    the directory of their Unix sockets
#	superuser  a role that can connect there without a password
#	password   for the role "tools", which is created
#	writers    the output files of the writers
#	archive    the directory that archive_command fills, if any
#	prune      true if old segments may be removed from that directory
sub start
{
	my ($class, %option) = @_;
	my $self = bless { directory => $option{directory}, owner => $$ }, $class;

	mkdir $self->{directory} or die "$self->{directory}: $!\n";
	QuorumNodes::write_file("$self->{directory}/options", '>', JSON::PP::encode_json(\%option));
	defined($self->{pid} = fork()) or die "fork: $!\n";
	if ($self->{pid} == 0)
	{
		POSIX::setsid();
		chdir $self->{directory};
		open(STDIN, '<', '/dev/null') && open(STDOUT, '>>', 'events') && open(STDERR, '>&', \*STDOUT) && exec $^X,
		  $option{program};
		POSIX::_exit(127);
	}
	$self->wait_for_file('attached', $start_limit);
	return $self;
}

# Wait until attach.pl creates the file.  On failure, record a finding with the last line of its output.
sub wait_for_file
{
	my ($self, $name, $limit) = @_;
	my $until = time() + $limit;

	sleep 0.05 while !-e "$self->{directory}/$name" && time() < $until && waitpid($self->{pid}, POSIX::WNOHANG) == 0;
	return if -e "$self->{directory}/$name";
	my $last = (QuorumNodes::read_lines("$self->{directory}/events"))[-1] // '';
	QuorumNodes::write_file("$self->{directory}/findings", '>>', "tools\tthe tools have not $name: $last\n");
	return;
}

sub findings
{
	my ($self) = @_;
	return map { [ split /\t/, $_, 2 ] } QuorumNodes::read_lines("$self->{directory}/findings");
}

# Let every tool catch up, make the last checks, and stop the tools.
sub finish
{
	my ($self) = @_;
	QuorumNodes::write_file("$self->{directory}/finish", '>', '');
	$self->wait_for_file('finished', $finish_limit);
	$self->stop;
	return;
}

# Return a one-line summary with the numbers of checks and of documented manual interventions.
sub summary
{
	my ($self) = @_;
	my %count;
	$count{$_}++ for QuorumNodes::read_lines("$self->{directory}/counts");
	return join ', ', map { "$_ $count{$_}" } sort keys %count;
}

# Stop attach.pl and its children.  SIGQUIT lets a restored server release its shared memory.
sub stop
{
	my ($self) = @_;
	return if $$ != $self->{owner};
	my $pid = delete $self->{pid} // return;
	kill 'QUIT', -$pid;
	waitpid($pid, 0);
	return;
}

1;
