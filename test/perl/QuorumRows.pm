# QuorumRows.pm
#	  Background clients that keep inserting rows, opening a new connection for each row.
#
#   my $clients = QuorumRows->new($conninfo, 'INSERT INTO t VALUES ($n)');    # one client per statement
#   wait_until('more rows', sub { $clients->done >= 20 });
#   $clients->stop;
#
# The client is test/drill/rows.c, because starting psql for each row would use as much CPU as the server.
package QuorumRows;

use strict;
use warnings;

use File::Basename qw(dirname);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumProcesses;
use Time::HiRes qw(time usleep);

our $pause = 200;    # milliseconds that a client sleeps between rows

sub new
{
	my ($class, $conninfo, @statements) = @_;
	my $self = bless { dir => PostgreSQL::Test::Utils::tempdir(), in => '' }, $class;
	my ($include, $lib) = map { my $value = `pg_config --$_`; chomp $value; $value } qw(includedir libdir);

	system_or_bail('cc', '-o', "$self->{dir}/rows", dirname(__FILE__) . '/../drill/rows.c',
		"-I$include", "-L$lib", '-lpq');
	$self->{runs} = [
		map {
			IPC::Run::start([ "$self->{dir}/rows", $conninfo, $statements[$_], "$self->{dir}/log$_", $pause ],
				'<', \$self->{in}, '>', "$self->{dir}/said$_", '2>&1')
		} 0 .. $#statements
	];
	return $self;
}

# Return [ row number, "done" or "failed", time, client number ] for each attempted row.
sub rows
{
	my ($self) = @_;
	return map {
		my $client = $_;
		map { [ split, $client ] } split /\n/, -e "$self->{dir}/log$_" ? slurp_file("$self->{dir}/log$_") : ''
	} 0 .. $#{ $self->{runs} };
}

sub done
{
	my ($self) = @_;
	return grep { $_->[1] eq 'done' } $self->rows;
}

sub failed
{
	my ($self) = @_;
	return grep { $_->[1] eq 'failed' } $self->rows;
}

sub said
{
	my ($self) = @_;
	return map { slurp_file($_) } glob "$self->{dir}/said*";
}

# Run $action while all clients are stopped, and none has a connection.
sub while_disconnected
{
	my ($self, $action) = @_;
	my @pids = map { $_->{KIDS}[0]{PID} } @{ $self->{runs} };
	my $until = time() + 60;

	for my $pid (@pids)
	{
		while (1)
		{
			kill 'STOP', $pid;
			if (QuorumProcesses::file($pid, 'stat') =~ /\) T /)
			{
				last if !grep { (readlink($_) // '') =~ /^socket:/ } glob "/proc/$pid/fd/*";
				kill 'CONT', $pid;
			}
			die "client $pid does not disconnect\n" if time() > $until;
			usleep(5_000);
		}
	}
	my $done = eval { $action->(); 1 };
	kill 'CONT', @pids;
	die $@ if !$done;
	return;
}

sub stop
{
	my ($self) = @_;
	$_->finish for @{ $self->{runs} };
	return;
}

# Return the longest interval between two consecutive commits of the same client.
sub longest_pause
{
	my ($self) = @_;
	my ($longest, %last) = (0);

	for ($self->done)
	{
		my (undef, undef, $when, $client) = @$_;
		$longest = $when - $last{$client} if $when - ($last{$client} // $when) > $longest;
		$last{$client} = $when;
	}
	return $longest;
}

1;
