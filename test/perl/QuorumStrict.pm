# QuorumStrict.pm
#	  The strict configuration with which QuorumCluster and QuorumByCommand create the first server of a cluster.
#
# The files of initdb admit more than those of real hosts, and an empty server has nothing that could get in the way.
# Both would hide faults.  The configuration therefore has these parts:
#
#   rules                 a pg_hba.conf that admits only the members and the test's own clients
#   final_reject          a last rule that rejects all others.  It also hides the cluster-wide rules, which follow it.
#   second_database       a database without the extension, to which only superusers may connect
#   default_privileges    an application's role gets all privileges on each object that the superuser creates
#   login_trigger         on PostgreSQL 17 and later, a trigger that writes, in both databases
#
# A program adds the rules that its own clients need, and gives the reason if its subject needs less:
#
#   use QuorumStrict admit => ['host all app 127.0.0.1/32 trust'];
#   use QuorumStrict without => ['default_privileges'];    # the scripts of earlier releases do not revoke them
#   no QuorumStrict;    # the subject is the server that "init --initdb" creates
package QuorumStrict;

use strict;
use warnings;

use Carp;
use Fcntl qw(LOCK_EX);
use IPC::Run ();
use PostgreSQL::Test::Utils ();

our $superuser = getpwuid $<;
my %uses = map { $_ => 1 } qw(rules final_reject second_database default_privileges login_trigger);
my @admitted;
my $servers = 0;

sub import
{
	my ($class, %options) = @_;

	push @admitted, @{ delete $options{admit} // [] };
	for my $part (@{ delete $options{without} // [] })
	{
		croak "the strict configuration has no part \"$part\"" if !exists $uses{$part};
		$uses{$part} = 0;
	}
	croak "unknown option: @{[ keys %options ]}" if %options;
	return;
}

sub unimport { $_ = 0 for values %uses; return }

sub is_used
{
	return scalar grep { $_ } values %uses;
}

# The test's own clients have the program's name, and write nothing.  They must be able to examine a leader that cannot
# commit, and must not add WAL.  A message in the WAL makes a commit wait like a row, and needs no table in every test.
# A leader that serves no reads refuses even the condition, so a test that examines one must do without the trigger.
my $login_trigger = <<'END';
CREATE FUNCTION record_login() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
  IF current_setting('application_name') !~ '^psql$|\.pl$' AND NOT pg_is_in_recovery() THEN
    PERFORM pg_logical_emit_message(true, 'login', session_user::text);
    RAISE LOG 'recorded a login of % by "%"', session_user, current_setting('application_name');
  END IF;
END $$
END

sub _statements
{
	my ($version) = @_;
	my @statements;

	push @statements, $login_trigger =~ s/\s+/ /gr,
	  'CREATE EVENT TRIGGER record_login ON login EXECUTE FUNCTION record_login()'
	  if $uses{login_trigger} && $version >= 17;
	push @statements, 'CREATE ROLE accountant',
	  map { "ALTER DEFAULT PRIVILEGES GRANT ALL ON $_ TO accountant" } qw(FUNCTIONS SCHEMAS SEQUENCES TABLES)
	  if $uses{default_privileges};
	push @statements, 'CREATE DATABASE accounting TEMPLATE postgres STRATEGY file_copy',
	  'REVOKE ALL ON DATABASE accounting FROM PUBLIC'
	  if $uses{second_database};
	return @statements;
}

# Create the objects of the configuration in a data directory whose server is not running.
sub create_objects
{
	my ($directory) = @_;
	my @statements = _statements(PostgreSQL::Test::Utils::slurp_file("$directory/PG_VERSION") + 0) or return;
	my $input = join '', map { "$_\n" } @statements;
	my @single = (qw(postgres --single -F -c exit_on_error=on -D), $directory, 'postgres');
	my $output;

	IPC::Run::run(\@single, '<', \$input, '>&', \$output) or croak "could not create the objects: $output";
	return;
}

# Replace the pg_hba.conf of a data directory.  It gets @rules, and those of the program.
sub write_rules
{
	my ($directory, @rules) = @_;

	return if !$uses{rules};
	push @rules, @admitted;
	push @rules, 'host all,replication all all reject' if $uses{final_reject};
	truncate("$directory/pg_hba.conf", 0) or croak "$directory/pg_hba.conf: $!";
	PostgreSQL::Test::Utils::append_to_file("$directory/pg_hba.conf", join '', map { "$_\n" } @rules);
	return;
}

# Run initdb with @options, and create the objects.  That takes a second, and gives the same result each time except for
# the system identifier.  If run.pl has named a directory for it, the result is therefore kept there, and copied.  The
# servers of one program are different systems.
sub initdb
{
	my ($directory, @options) = @_;
	my $name = join ' ', ++$servers, @options, @uses{qw(second_database default_privileges login_trigger)},
	  map { $ENV{$_} // '' } qw(LC_ALL LANG LOCPATH TZ);

	return _initdb($directory, @options) if !$ENV{QUORUM_INITDB} || $name =~ m{/} || -e $directory;
	my $kept = "$ENV{QUORUM_INITDB}/$name";
	open(my $lock, '>', "$kept.lock") or croak "$kept.lock: $!";
	flock($lock, LOCK_EX) or croak "flock: $!";
	if (!-e $kept)
	{
		_initdb($directory, @options);
		_run('cp', '-a', $directory, "$kept.new");
		rename("$kept.new", $kept) or croak "$kept: $!";
	}
	close $lock;
	return -e $directory ? () : _run('cp', '-a', $kept, $directory);
}

sub _initdb
{
	my ($directory, @options) = @_;

	_run('initdb', '-D', $directory, @options);
	return create_objects($directory);
}

sub _run
{
	my (@command) = @_;
	return PostgreSQL::Test::Utils::run_log(\@command) || croak "failed: @command";
}

1;
