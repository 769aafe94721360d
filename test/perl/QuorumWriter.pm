# QuorumWriter.pm
#	  A client that keeps inserting rows on whichever server accepts writes.
#
# It records the time of each acknowledged row in a file.  The caller creates the table, with
# "CREATE TABLE written (id int PRIMARY KEY)".
package QuorumWriter;

use strict;
use warnings;

use IO::Handle ();
use IPC::Open2 qw(open2);
use List::Util qw(max);
use POSIX ();
use PostgreSQL::Test::Utils ();
use Time::HiRes qw(time usleep);

# Start the client.  The connection string should name all servers.
sub new
{
	my ($class, $conninfo) = @_;
	my $self = bless { file => PostgreSQL::Test::Utils::tempdir() . '/acknowledged' }, $class;
	my $parent = $$;

	PostgreSQL::Test::Utils::append_to_file($self->{file}, '');
	$self->{pid} = fork // die "fork: $!";
	return $self if $self->{pid};
	local @SIG{qw(INT TERM PIPE)} = qw(DEFAULT DEFAULT IGNORE);
	insert_rows("$conninfo target_session_attrs=read-write connect_timeout=2", $self->{file}, $parent);
	return POSIX::_exit(0);
}

sub insert_rows
{
	my ($conninfo, $file, $parent) = @_;
	my $id = 0;

	open STDERR, '>', '/dev/null' or return;
	while (getppid() == $parent)
	{
		my $psql = open2(my $answers, my $statements, qw(psql -XAtqw -v ON_ERROR_STOP=1 -d), $conninfo);

		$statements->autoflush(1);
		while (getppid() == $parent)
		{
			$id++;
			print {$statements} "INSERT INTO written VALUES ($id) RETURNING id;\n";
			last if !defined readline $answers;
			PostgreSQL::Test::Utils::append_to_file($file, "$id " . time() . "\n");
			usleep(10_000);
		}
		close $statements;
		waitpid $psql, 0;
		usleep(20_000);
	}
	return;
}

# Return [ id, time ] for each acknowledged row.
sub rows
{
	my ($self) = @_;
	return map { [ split ' ' ] } PostgreSQL::Test::Utils::slurp_file($self->{file}) =~ /^(.*)\n/mg;
}

# Return the time of the last acknowledgement, or 0.
sub last_time
{
	my ($self) = @_;
	my @rows = $self->rows;
	return @rows ? $rows[-1][1] : 0;
}

# Return the longest time between two acknowledgements that overlaps the period, in milliseconds.
sub longest_pause
{
	my ($self, $from, $to) = @_;
	my @times = map { $_->[1] } $self->rows;
	return
	  int(1000 *
		  max(map { $times[$_] - $times[ $_ - 1 ] } grep { $times[$_] > $from && $times[ $_ - 1 ] < $to } 1 .. $#times)
	  );
}

# Return the IDs of acknowledged rows that are missing from the table.  $ask is a function that runs a query.
sub missing
{
	my ($self, $ask) = @_;
	my @acknowledged = map { $_->[0] } $self->rows;
	my %present = map { $_ => 1 } split ' ', $ask->('SELECT id FROM written') // '';
	return join ' ', grep { !$present{$_} } @acknowledged;
}

sub stop
{
	my ($self) = @_;
	kill 'KILL', $self->{pid};
	waitpid $self->{pid}, 0;
	return;
}

1;
