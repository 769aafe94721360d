# QuorumDeputy.pm
#	  A three-member cluster in which a test can pause a rewind or clone.  This gives the test time to examine
#	  the deputy, the process that represents a member while its server is down for the repair.
#
#   my $deputy = QuorumDeputy->new($name);
#   my ($old, $leader, $third) = $deputy->diverge;  # $old and $third are down
#   $deputy->hold('pg_rewind');                     # block it before it changes a file
#   $deputy->hold('pg_basebackup');                 # block it before it writes WAL
#   $deputy->hold('psql');                          # block it at startup
#   $deputy->hold('checkpointer');                  # block it in fsync()
#   my ($from, $pid) = $deputy->start($old);
#   $deputy->go;                                    # release all programs, or the named one
package QuorumDeputy;

use strict;
use warnings;

use PostgreSQL::Test::Utils ();
use QuorumCluster;
use QuorumPreload;

sub new
{
	my ($class, $name, @options) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir() . '/hold';
	my $library = QuorumPreload::library('slow_rewind', <<"C");
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static int held(const char *name, const char *file)
{
	return strcmp(program_invocation_short_name, name) == 0 && access(file, F_OK) == 0;
}
__attribute__((constructor)) static void begin(void)
{
	while (held("psql", "$file.psql"))
		usleep(10000);
}
int fsync(int fd)
{
	char title[64] = "";
	int file = access("$file.checkpointer", F_OK) == 0 ? open("/proc/self/cmdline", O_RDONLY) : -1;
	if (file >= 0 && read(file, title, sizeof(title) - 1) > 0 && strstr(title, "checkpointer") != NULL)
		while (access("$file.checkpointer", F_OK) == 0)
			usleep(10000);
	if (file >= 0)
		close(file);
	return syscall(SYS_fsync, fd);
}
ssize_t write(int fd, const void *bytes, size_t size)
{
	struct stat st;
	while ((held("pg_rewind", "$file.pg_rewind") || held("pg_basebackup", "$file.pg_basebackup")) &&
		   fstat(fd, &st) == 0 && S_ISREG(st.st_mode))
		usleep(10000);
	return syscall(SYS_write, fd, bytes, size);
}
C
	local $ENV{LD_PRELOAD} = $library;
	my $cluster = QuorumCluster->new($name, nodes => 3, @options);

	$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id int, filler text)');
	$cluster->wait_for_followers;
	return bless { cluster => $cluster, file => $file, library => $library }, $class;
}

sub cluster { return $_[0]{cluster} }
sub hold { PostgreSQL::Test::Utils::append_to_file("$_[0]{file}.$_[1]", "x\n"); return }
sub go { unlink glob("$_[0]{file}." . ($_[1] // '*')); return }

# Kill the leader while it has unreplicated WAL, wait for the failover, and kill the remaining standby too.
# Returns the old leader, the new leader and that standby.
sub diverge
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $old = $cluster->leader;
	my @writers =
	  $cluster->write_alone($old, "INSERT INTO t SELECT -1, repeat('x', 100) FROM generate_series(1, 2000)");

	$cluster->kill_all($old);
	my $leader = $cluster->wait_for_leader(not => $old);
	my ($third) = grep { $_ != $old && $_ != $leader } $cluster->nodes;
	$cluster->wait_for_followers($third);
	$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
	$cluster->kill_all($third);
	return ($old, $leader, $third);
}

# Start a node that needs a rewind.  Returns its log offset before the start, and the PID of its deputy process.
sub start
{
	my ($self, $node) = @_;
	my $cluster = $self->{cluster};
	my $from = $cluster->log_size($node);

	local $ENV{LD_PRELOAD} = $self->{library};
	$cluster->start_without_waiting($node);
	return ($from, $cluster->wait_until('its deputy', sub { return $self->of($node) }));
}

# Return the PID of the node's deputy process, or undef if there is none.
sub of
{
	my ($self, $node) = @_;
	return ($self->{cluster}->process($node, qr/--deputy\0/))[0];
}

1;
