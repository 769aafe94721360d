# FreezableDisks.pm
#	  File systems that a drill creates for itself and freezes, as a backup agent does for a snapshot.
#
# Drills run as an unprivileged user, so a child process keeps root's rights and executes their
# requests.  It freezes only through descriptors of the file systems that it has mounted itself.  It
# thaws them before it reads the next request, and unmounts them however the drill ends.
package FreezableDisks;

use strict;
use warnings;
use File::Temp ();
use IO::Handle;
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(time sleep);

my ($FIFREEZE, $FITHAW) = (0xC0045877, 0xC0045878);    # ioctl numbers from linux/fs.h
my $image_size = 16 * 1024**3;    # the image file is sparse
my %mounted;    # in the child: mount point => open handle

# Start the privileged child.  Call this before QuorumNodes::open_workspace.
sub new
{
	my ($class) = @_;

	$> == 0 or die "only root can create and freeze file systems\n";
	pipe(my $requests, my $to_child) or die "pipe: $!\n";
	pipe(my $from_child, my $replies) or die "pipe: $!\n";
	$_->autoflush(1) for $to_child, $replies;
	defined(my $pid = fork()) or die "fork: $!\n";
	return bless { pid => $pid, to => $to_child, from => $from_child }, $class if $pid;

	close $_ for $to_child, $from_child;
	POSIX::setsid();
	$SIG{$_} = 'IGNORE' for qw(INT TERM HUP PIPE);
	while (my $line = <$requests>)
	{
		chomp $line;
		my ($request, @arguments) = split /\t/, $line;
		last if $request eq 'quit';
		my $result = eval { $request eq 'mount' ? _mount(@arguments) : _freeze(@arguments) };
		print $replies defined $result ? "ok $result\n" : $@;
	}
	close $_ for values %mounted;
	system('umount', '--lazy', $_) for keys %mounted;
	POSIX::_exit(0);
}

sub _mount
{
	my ($directory) = @_;
	my $image = File::Temp->new(TEMPLATE => 'pg_quorum-disk-XXXX', TMPDIR => 1);
	my (undef, $uid, $gid) = QuorumNodes::unprivileged_user();

	mkdir $directory or die "$directory: $!\n";
	my $outer_device = (stat $directory)[0];
	truncate($image, $image_size) or die "$image: $!\n";
	system('mkfs.ext4', '-q', '-E', "root_owner=$uid:$gid", "$image") == 0 or die "mkfs.ext4 failed\n";
	system('mount', '-o', 'loop', "$image", $directory) == 0 or die "could not mount a loop device\n";
	open(my $handle, '<', $directory) or die "$directory: $!\n";
	(stat $handle)[0] != $outer_device or die "$directory is not a file system of its own\n";
	$mounted{$directory} = $handle;
	return 1;
}

# FIFREEZE blocks writers while it flushes, so we flush beforehand and count its duration as well.
sub _freeze
{
	my ($seconds, @directories) = @_;
	my @handles = map { $mounted{$_} // die "$_ was not mounted by this drill\n" } @directories;

	system('sync', '--file-system', @directories) if @directories;
	my $start = time();
	my @frozen = grep { ioctl($_, $FIFREEZE, 0) } @handles;
	my $error = "$!";
	my $left = $start + $seconds - time();
	sleep $left if $left > 0;
	ioctl($_, $FITHAW, 0) for @frozen;
	@frozen == @handles or die "could not freeze a file system: $error\n";
	return time() - $start;
}

sub _request
{
	my ($self, @words) = @_;

	print { $self->{to} } join("\t", @words), "\n";
	my $reply = readline($self->{from}) // "the process that manages the disks has ended\n";
	return $reply =~ /^ok (.*)/ ? $1 : die $reply;
}

# Create the directory, and mount a new ext4 file system on it.
sub mount { my ($self, $directory) = @_; return $self->_request('mount', $directory) }

# Freeze the file systems for $seconds.  Returns how long they were actually frozen.
sub freeze { my ($self, $seconds, @directories) = @_; return $self->_request('freeze', $seconds, @directories) }

# Unmount and discard all file systems.
sub unmount_all
{
	my ($self) = @_;

	print { $self->{to} } "quit\n";
	waitpid($self->{pid}, 0);
	return;
}

1;
