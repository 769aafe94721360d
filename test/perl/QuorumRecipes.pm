# QuorumRecipes.pm
#	  Run the client examples of docs/examples/clients, and check that they keep writing across leader changes.
#
# QuorumDrivers.pm builds the programs.
package QuorumRecipes;

use strict;
use warnings;

use Cwd ();
use FindBin;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumDrivers;
use Test::More;
use Time::HiRes qw(time);

my $dir = Cwd::abs_path(PostgreSQL::Test::Utils::tempdir());
my ($node_modules, $jar) = ($QuorumDrivers::node_modules, $QuorumDrivers::jar);
my $programs;

sub installed { return QuorumDrivers::installed(@_) }

sub _put
{
	my ($file, $text) = @_;

	unlink "$dir/$file";
	append_to_file("$dir/$file", $text);
	return;
}

sub _command
{
	my ($node, $driver) = @_;

	$programs //= QuorumDrivers->new(
		examples => "$FindBin::RealBin/../../docs/examples/clients",
		dir => $dir,
		pg_config => $node->installed_command('pg_config'));
	return $programs->command($driver);
}

# Build the programs of these drivers in advance, so that the compilers do not compete with running clients for
# CPU.
sub build
{
	my ($node, @names) = @_;

	_command($node, $_) for @names;
	return;
}

sub uri
{
	my ($node, @options) = @_;
	my ($out, $err) = ('', '');

	IPC::Run::run([ $node->installed_command('pg_quorum'), 'uri', '-d', $node->connstr('postgres'), @options ],
		'>', \$out, '2>', \$err)
	  or die "pg_quorum uri @options: $err";
	chomp $out;
	return $out;
}

# Test programs for the read-your-writes examples: driver => [ URI format, code to append, command ].
my %own = (
	node => [ 'node', <<'END', 'node', "$dir/own.js" ],
;(async () => {
  let stale = 0
  for (let i = 1; i <= 50; i++) {
    const position = await write((c) => c.query('UPDATE account SET amount = $1', [i]))
    stale += (await read(position, 'SELECT amount FROM account'))[0].amount !== i
  }
  console.log(`stale ${stale}`)
  process.exit(0)
})().catch((error) => { console.error(error); process.exit(1) })
END
	pgjdbc => [ 'jdbc', <<'END', qw(java -XX:TieredStopAtLevel=1 -cp), "$jar:$dir", 'Own' ],
import java.sql.*;

class Own {
    public static void main(String[] none) throws Exception {
        int stale = 0;
        for (int i = 1; i <= 50; i++) {
            String update = "UPDATE account SET amount = " + i;
            String position = OwnWrites.write(c -> {
                try (Statement s = c.createStatement()) { return s.executeUpdate(update); }
            });
            int seen = OwnWrites.read(position, c -> {
                try (Statement s = c.createStatement(); ResultSet r = s.executeQuery("SELECT amount FROM account")) {
                    r.next();
                    return r.getInt(1);
                }
            });
            if (seen != i) stale++;
        }
        System.out.println("stale " + stale);
    }
}
END
);

# Run a driver's read-your-writes example, and return its stdout and stderr.
sub own_writes
{
	my ($driver, $node) = @_;
	my ($format, $follows, @command) = @{ $own{$driver} };
	my $recipes = "$FindBin::RealBin/../../docs/examples/clients";
	my @uri = ("--format=$format", '--database=postgres', '--user=' . getpwuid $>);
	my ($out, $err) = ('', '');

	if ($driver eq 'node')
	{
		_put('own.js', join '', map({ slurp_file("$recipes/$_") } 'recipe.js', 'recipe_own_writes.js'), $follows);
	}
	else
	{
		_put('Own.java', $follows);
		system('javac', '-d', $dir, '-cp', $jar, "$recipes/Recipe.java", "$recipes/OwnWrites.java", "$dir/Own.java") ==
		  0
		  or die "could not compile OwnWrites.java\n";
	}
	local @ENV{qw(NODE_PATH DATABASE READERS)} =
	  ($node_modules, uri($node, @uri), $driver eq 'node' ? '' : uri($node, @uri, '--read-only'));
	IPC::Run::run(\@command, '<', \undef, '>', \$out, '2>', \$err);
	return $out . $err;
}

# Start a driver's example in the background.  Options: name (the label of its rows), uri (extra arguments for
# "pg_quorum uri"), and database (a connection string to use instead of that command's output).
sub start
{
	my ($class, $driver, $node, %options) = @_;
	my $format = QuorumDrivers::uri_format($driver);
	my @command = _command($node, $driver);
	my $self = bless { name => $options{name} // $driver, out => '', err => '' }, $class;
	my $user = getpwuid $>;

	local @ENV{qw(NAME DATABASE)} = (
		$self->{name},
		$options{database}
		  // uri($node, "--format=$format", '--database=postgres', "--user=$user", @{ $options{uri} // [] }));
	$ENV{DATABASE} =~ s/sslmode=require/sslmode=disable/ if $driver eq 'rust';    # Debian has no TLS crate for it
	$self->{run} = IPC::Run::start(\@command, '<', '/dev/null', '>', \$self->{out}, '2>', \$self->{err});
	return $self;
}

sub _pump { my ($self) = @_; $self->{run}->pump_nb if !$self->{finished} && $self->{run}->pumpable; return }
sub name { return $_[0]{name} }

# Return the client's stderr, without the notices that libpq prints but the application never sees: the
# termination of an idle session, and warnings from pgpool-II.
sub errors
{
	return $_[0]{err} =~
	  s/^(?:FATAL:  terminating connection due to administrator command|FATAL:  terminating connection because the leader has ended the forwarded session|HINT:  Reconnect\.|WARNING:  write on backend .*|DETAIL:  while trying to write data .*)\n//gmr;
}
sub ended { $_[0]->_pump; return !$_[0]{run}->pumpable }
sub count { my ($self) = @_; $self->_pump; return scalar(() = $self->{out} =~ /\n/g) }

my %make = (
	switchover => sub {
		my ($cluster, $old) = @_;
		$cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30) // die $cluster->{last_error};
	},
	kill => sub { my ($cluster, $old) = @_; $cluster->kill_all($old) },
	freeze => sub { my ($cluster, $old) = @_; $cluster->freeze($old) },);
my %mend = (
	switchover => sub { },
	kill => sub { my ($cluster, $old) = @_; $cluster->start($old) },
	freeze => sub { my ($cluster, $old) = @_; $cluster->thaw($old) },);

# Assert that every client commits at least two more rows.
sub _all_write
{
	my ($cluster, $when, @runs) = @_;
	my %before = map { $_->name => $_->count } @runs;

	for my $run (@runs)
	{
		eval {
			$cluster->wait_until($run->name . ' writes',
				sub { $run->count > $before{ $run->name } + 1 || $run->ended }, 40);
		};
		cmp_ok($run->count, '>', $before{ $run->name } + 1, $run->name . " writes $when") or diag($run->errors);
	}
	return;
}

# Inject the faults listed in $ENV{FAULTS}, $ENV{CHANGES} times over.  Then check that no client saw an error
# and that all acknowledged rows exist.  With $cut, the old leader is resumed or restarted only after all
# clients are writing to the new one.
sub through_faults
{
	my ($cluster, $cut, @runs) = @_;

	_all_write($cluster, 'at the start', @runs);
	for my $fault ((split ' ', $ENV{FAULTS} // 'switchover') x ($ENV{CHANGES} // 1))
	{
		my $old = $cluster->leader;
		$cluster->wait_for_followers;
		my $at = time();
		$make{$fault}->($cluster, $old);
		$cluster->wait_for_leader(not => $old);
		$mend{$fault}->($cluster, $old) if !$cut;
		_all_write($cluster, "after a $fault", @runs);
		note(sprintf '%s: all of them write again after %.1f s', $fault, time() - $at);
		$mend{$fault}->($cluster, $old) if $cut;
	}

	append_to_file("$dir/stop", '');
	my $last = $cluster->leader;
	for my $run (@runs)
	{
		$run->{run}->finish;
		$run->{finished} = 1;
		is($run->errors, '', $run->name . ' has seen no error');
		my $count = $run->count;
		is( $cluster->ask(
				$last, sprintf q{SELECT count(*) FROM driven WHERE driver = '%s' AND id <= %d},
				$run->name, $count),
			$count,
			"... and all its $count rows are there");
	}
	return;
}

1;
