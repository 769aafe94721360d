# TortureDifferences.pm
#	  Faults for torture.pl that misconfigure a single host: a wrong password, an environment variable, access
#	  rules, or a missing directory.
#
# None of these is replicated.  Existing replication connections keep working, and only new ones are affected.
# This module is a part of TortureNemesis.pm, and uses its methods.
package TortureDifferences;

use strict;
use warnings;
use File::Path ();
use QuorumNodes;

my $password = 'of-all-members';
my $rules = join '', map { "host replication postgres $_ scram-sha-256\n" } '10.99.0.0/16', 'fd99::/16';    # placed before the trust rules
my $closed = join '', map { "host replication all $_ reject\n" } '10.99.0.0/16', 'fd99::/16';
my @odd_variables = (
	'PGPASSWORD=wrong', 'PGHOSTADDR=127.0.0.2', 'PGSSLMODE=verify-full', 'PGOPTIONS=-c nonsense=1',
	'PGSERVICE=nowhere', 'PGTARGETSESSIONATTRS=standby', 'PGUSER=nobody');

sub difference_menu
{
	return ([ 3, 'wrong_password' ], [ 2, 'odd_environment' ], [ 3, 'other_rules' ], [ 2, 'lost_directory' ]);
}

# Return the value of quorum.conninfo for all members.
sub conninfo { return "user=postgres password=$password" }

# Require a password for replication connections from now on.
sub prepare_differences
{
	my ($self, $leader) = @_;
	$ENV{PGPASSWORD} = $password;    # for later base backups; removed from the servers' environment
	$self->{cluster}->query($leader, "ALTER ROLE postgres PASSWORD '$password'");
	for my $node ($self->{cluster}->nodes)
	{
		unshift @{ $node->{environment} }, '-u', 'PGPASSWORD';
		$self->change_rules($node, sub { return $rules . $_[0] });
	}
	return;
}

sub change_rules
{
	my ($self, $node, $how) = @_;
	my $file = "$node->{dir}/pg_hba.conf";
	my $text = join '', map { "$_\n" } QuorumNodes::read_lines($file);
	return if $text eq '';
	unlink "$node->{disk}/filler" if $node->{disk};    # end the fault full_disk, because the new file needs space
	QuorumNodes::write_file("$file.new", '>', $how->($text));
	rename "$file.new", $file or die "$file: $!\n";
	my $pid = $self->alive($node);
	kill 'HUP', $pid if $pid;
	return;
}

# Mark the node as faulty for this time, so that the availability check does not count on it.
sub differs
{
	my ($self, $node, $seconds) = @_;
	$self->hurt($node, $seconds);
	return;
}

sub wrong_password
{
	my ($self) = @_;
	my $node = $self->victim;
	my $seconds = $self->between(0.5, 4);
	$self->differs($node, $seconds);
	$self->{altered}{ $node->{name} }{'quorum.conninfo'} = 1;
	$self->ask($node, "ALTER SYSTEM SET quorum.conninfo = 'user=postgres password=wrong'", 'SELECT pg_reload_conf()');
	$self->later(
		$seconds,
		"$node->{name} knows the password again",
		sub {
			$self->differs($node, 2);
			$self->reset_settings($node);
			$self->{reset_due}{ $node->{name} } = time() + 1;
		});
	return sprintf '%s has a wrong password for %.1f s', $node->{name}, $seconds;
}

# Kill a postmaster, and let it restart with a libpq environment variable that would break its connections.
sub odd_environment
{
	my ($self) = @_;
	my $node = $self->victim;
	my $pid = $self->alive($node) // return;
	my $variable = $self->pick(@odd_variables);
	push @{ $node->{environment} }, $variable;
	$self->later(
		$self->between(4, 10),
		"the next shell of $node->{name} has no $variable",
		sub {
			$node->{environment} = [ grep { $_ ne $variable } @{ $node->{environment} } ];
		});
	kill 'KILL', $pid;
	return "kill -9 of the postmaster of $node->{name}, which starts with $variable";
}

# Kill the postmasters that still run with one of @odd_variables, and return their number.  A member must become healthy
# despite these variables, but PostgreSQL's apply worker obeys them, and may then fail to reach the publisher.
sub end_odd_environments
{
	my ($self) = @_;
	my %is_odd = map { $_ => 1 } @odd_variables;
	my $killed = 0;

	for my $node ($self->{cluster}->nodes)
	{
		my $pid = $self->alive($node) // next;

		next if !grep { $is_odd{$_} } map { split /\0/ } QuorumNodes::read_lines("/proc/$pid/environ");
		$self->say_so("kill -9 of the postmaster of $node->{name}, which still has an odd environment");
		$killed += kill 'KILL', $pid;
	}
	return $killed;
}

sub other_rules
{
	my ($self) = @_;
	my $node = $self->victim;
	my $seconds = $self->between(0.5, 4);
	$self->differs($node, $seconds);
	$self->change_rules($node, sub { return $closed . $_[0] });
	$self->later(
		$seconds,
		"$node->{name} lets streams in again",
		sub {
			$self->differs($node, 1);
			$self->open_rules($node);
		});
	return sprintf '%s lets no stream in for %.1f s', $node->{name}, $seconds;
}

sub open_rules
{
	my ($self, $node) = @_;
	$self->change_rules($node, sub { return $_[0] =~ s/^\Q$closed\E//mgr });
	return;
}

# Delete the directory for temporary files, as if it were on ephemeral storage, and run a sort that needs it.
sub lost_directory
{
	my ($self) = @_;
	my $node = $self->victim;
	$self->alive($node) // return;
	File::Path::remove_tree("$node->{dir}/base/pgsql_tmp", { error => \my $ignored });
	$self->ask($node,
		q{SET work_mem = '64kB'; SELECT count(*) FROM (SELECT g FROM generate_series(1, 100000) AS g ORDER BY g::text) AS sorted}
	);
	return "$node->{name} loses its directory for temporary files";
}

1;
