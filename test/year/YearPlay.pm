# YearPlay.pm
#	  Runs the command lines of a year through play.pl, and reduces a failing list to a short reproducer.  The first
#	  line creates the cluster, and is always kept.
#
#	my $play = YearPlay->new(directory => $dir, writer => $program, ports => \@ports);
#	my $finding = $play->lines(@lines);		# undef, or { what, number, line, text }
#	my @short = $play->shortest($finding, @lines);
package YearPlay;

use strict;
use warnings;

use File::Basename qw(dirname);
use File::Path ();
use POSIX ();
use Time::HiRes qw(time usleep);

sub new
{
	my ($class, %self) = @_;
	return bless { here => dirname(__FILE__), tries => 24, seconds => 1200, %self }, $class;
}

# Run the lines in a new directory, and return the failure, if any.  The directory is kept only after a failure.
sub lines
{
	my ($self, @lines) = @_;
	my $directory = $self->{last} = "$self->{directory}/y" . ++$self->{count};

	mkdir $directory or die "$directory: $!\n";
	open(my $typed, '>', "$directory/lines") or die "$directory/lines: $!\n";
	print $typed map { "$_\n" } @lines;
	close $typed;
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		my $here = $self->{here};
		@ENV{qw(PORTS YEAR_WORDS SOCKETS HOME LC_ALL PGPASSWORD PGCONNECT_TIMEOUT)} =
		  ("@{ $self->{ports} }", "$here/hosts.sh", $directory, $directory, 'C', 'of dba', 10);
		chdir $directory;
		open(STDIN, '<', 'lines');
		{ no warnings 'exec'; exec $^X, "$here/play.pl", $self->{writer} }
		POSIX::_exit(127);
	}
	my $status = $self->tell($pid, "$directory/log");
	my $finding = finding("$directory/finding");
	$finding //= { what => "the player ended with status $status", number => scalar @lines, line => '', text => '' }
	  if $status != 0;
	File::Path::remove_tree($directory) if !$finding;
	copy_from_disks($directory) if $finding;
	return $finding;
}

# Replace links to small disks with the data directories, because the disks disappear when the run ends.
sub copy_from_disks
{
	my ($directory) = @_;
	for my $link (grep { -l } glob("$directory/n[1-6]"))
	{
		my $target = "$directory/" . readlink $link;
		unlink $link;
		system('cp', '-a', $target, $link);
	}
	return;
}

# Wait for play.pl and return its exit status.  In verbose mode, print its log as it grows.
sub tell
{
	my ($self, $pid, $log) = @_;
	my ($in, $ended);

	while (!$ended)
	{
		$ended = waitpid($pid, $self->{loud} ? POSIX::WNOHANG : 0);
		my $status = $?;
		$in = undef if !$in && !open($in, '<', $log);
		if ($in && $self->{loud}) { seek $in, 0, 1; print while readline $in }
		return $status if $ended;
		usleep(100_000);
	}
	return;
}

sub finding
{
	my ($file) = @_;
	open(my $in, '<', $file) or return;
	chomp(my ($what, $number, $line, @text) = <$in>);
	return { what => $what, number => $number, line => $line, text => join "\n", @text };
}

# Return a signature of a failure without server names and numbers, to recognize the same failure in another run.
sub kind
{
	my ($finding) = @_;
	my ($first) = grep { /error|FAIL|!|:  / } split /\n/, $finding->{text};
	return join ' ', $finding->{what},
	  map { s/\bn\d\b/n/gr =~ s/[\d.\/]+/0/gr } $finding->{line} =~ /^(\S+ \w+)/ ? $1 : '', substr $first // '', 0, 60;
}

# Shorten a list of lines while it still reproduces the failure.  First try only its last lines, which usually suffice;
# then remove ever smaller chunks.  The number of attempts and the total time are limited.
sub shortest
{
	my ($self, $finding, @lines) = @_;
	my $until = time() + $self->{seconds};
	my $left = $self->{tries};
	my $wanted = kind($finding);
	my $shows = sub {
		return 0 if $left-- <= 0 || time() > $until;
		my $again = $self->lines(@_);
		my $same = $again && kind($again) eq $wanted;
		File::Path::remove_tree($self->{last});
		return $same;
	};

	local $self->{loud} = 0;
	$#lines = $finding->{number} - 1 if $finding->{number} < @lines;
	for (my $count = 1; $count < $#lines; $count *= 3)
	{
		my @end = @lines[ 0, -$count .. -1 ];
		if ($shows->(@end)) { @lines = @end; last }
	}
	for (my $size = POSIX::ceil(@lines / 2); @lines > 2 && $size >= 1; $size = $size == 1 ? 0 : POSIX::ceil($size / 2))
	{
		for (my $at = 1; $at < @lines && @lines > 2;)
		{
			my @rest = @lines;
			splice @rest, $at, $size;
			if (@rest > 1 && $shows->(@rest)) { @lines = @rest }
			else { $at += $size }
		}
	}
	return @lines;
}

# Format the lines as a shell script that reproduces the failure.
sub script
{
	my ($finding, @lines) = @_;
	return join "\n", '#!/bin/bash',
	  "# $finding->{what}" . ($finding->{line} eq '' ? '' : ", after: $finding->{line}"),
	  '# Run it in an empty directory, as a user that may have servers.',
	  '. test/year/hosts.sh', @lines, '';
}

1;
