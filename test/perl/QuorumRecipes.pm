# QuorumRecipes.pm
#	  The recipes of docs/examples/clients as programs that write rows.
#
# A recipe defines transaction(); what follows it here calls that in a loop, and prints the number
# of each row that is committed.
package QuorumRecipes;

use strict;
use warnings;

use Cwd ();
use FindBin;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time);

my $dir = Cwd::abs_path(PostgreSQL::Test::Utils::tempdir());
my $node_modules = '/usr/local/lib/pg_quorum-drivers/node_modules';
my $jar = '/usr/share/java/postgresql.jar';

my $python = <<'END';

name, stop, number = os.environ["NAME"], os.environ["STOP"], 0
while not os.path.exists(stop):
    number += 1
    transaction(lambda c: c.execute(INSERT))
    print(number, flush=True)
    time.sleep(0.01)
END
my $python_plain = $python =~ s/INSERT/"INSERT INTO driven VALUES (%s, %s) ON CONFLICT DO NOTHING", (name, number)/r;
my $python_text = "\nfrom sqlalchemy import text\n"
  . $python =~ s/INSERT/text("INSERT INTO driven VALUES (:n, :i) ON CONFLICT DO NOTHING"), {"n": name, "i": number}/r;

my $c = <<'END';
#include <stdio.h>
int
main(void)
{
	for (int number = 1; access(getenv("STOP"), F_OK) != 0; number++)
	{
		char		sql[200];

		snprintf(sql, sizeof(sql), "INSERT INTO driven VALUES ('%s', %d) ON CONFLICT DO NOTHING",
				 getenv("NAME"), number);
		if (!transaction(sql))
			return fprintf(stderr, "%s", PQerrorMessage(conn)), 1;
		printf("%d\n", number);
		fflush(stdout);
		usleep(10000);
	}
	return 0;
}
END

my $java = <<'END';
    public static void main(String[] none) throws Exception {
        for (int i = 1; !new java.io.File(System.getenv("STOP")).exists(); i++) {
            final int number = i;
            transaction(c -> {
                try (PreparedStatement s = c.prepareStatement("INSERT INTO driven VALUES (?, ?) ON CONFLICT DO NOTHING")) {
                    s.setString(1, System.getenv("NAME"));
                    s.setInt(2, number);
                    return s.executeUpdate();
                }
            });
            System.out.println(number);
            Thread.sleep(10);
        }
    }
}
END

my $js = <<'END';
;(async () => {
  for (let i = 1; !require('fs').existsSync(process.env.STOP); i++) {
    await transaction((c) => c.query('INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING', [process.env.NAME, i]))
    console.log(i)
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
  process.exit(0)
})().catch((error) => { console.error(error); process.exit(1) })
END

my $postgresjs = $js =~ s/c\.query\(.*\)\)$/c`INSERT INTO driven VALUES (\${process.env.NAME}, \${i}) ON CONFLICT DO NOTHING`)/mr;

my $asyncpg = <<'END';


async def main():
    name, stop, number = os.environ["NAME"], os.environ["STOP"], 0
    while not os.path.exists(stop):
        number += 1
        await transaction(lambda c: c.execute("INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING", name, number))
        print(number, flush=True)
        await asyncio.sleep(0.01)


asyncio.run(main())
END
my $php = <<'END';

for ($i = 1; !file_exists(getenv('STOP')); $i++) {
    transaction(fn($c) => $c->prepare('INSERT INTO driven VALUES (?, ?) ON CONFLICT DO NOTHING')->execute([getenv('NAME'), $i]));
    echo "$i\n";
    usleep(10000);
}
END

my $ruby = <<'END';

$stdout.sync = true
(1..).each do |i|
  break if File.exist?(ENV['STOP'])
  transaction { |c| c.exec_params('INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING', [ENV['NAME'], i]) }
  puts i
  sleep 0.01
end
END

my $go = <<'END';
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v4"
)

func main() {
	for i := 1; ; i++ {
		if _, err := os.Stat(os.Getenv("STOP")); err == nil {
			return
		}
		err := transaction(func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING", os.Getenv("NAME"), i)
			return err
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(i)
		time.Sleep(10 * time.Millisecond)
	}
}
END
my $rust = <<'END';

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut client = None;
    for i in 1i32.. {
        if std::path::Path::new(&env::var("STOP").unwrap()).exists() {
            break;
        }
        transaction(&mut client, |t| Box::pin(async move {
            t.execute("INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING", &[&env::var("NAME").unwrap(), &i]).await.map(|_| ())
        })).await?;
        println!("{}", i);
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
END

# The packages of Debian: no registry is asked.
my $cargo = <<'END';
[package]
name = "recipe"
version = "0.1.0"
edition = "2021"
[[bin]]
name = "recipe"
path = "recipe.rs"
[dependencies]
tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }
tokio-postgres = "0.7"
[profile.dev]
debug = false
END
my $target = $ENV{CARGO_TARGET_DIR} // "$dir/target";    # the crates take minutes: one that stays has them
my @crates = ('--config', 'source.crates-io.replace-with="debian"', '--config', 'source.debian.directory="/usr/share/cargo/registry"');

my $python_new = $ENV{PYTHON} // '/usr/bin/python3';

# format of pg_quorum uri, recipe, what follows it, how to see that the driver is here, how to run it
my %drivers = (
	libpq => [ 'libpq', 'recipe.c', $c, 'cc --version', "$dir/recipe" ],
	psycopg3 => [ 'psycopg', 'recipe_psycopg3.py', $python_plain, q{/usr/bin/python3 -c 'import psycopg'}, '/usr/bin/python3', "$dir/recipe_psycopg3.py" ],
	psycopg2 => [ 'psycopg', 'recipe_psycopg2.py', $python_plain, q{/usr/bin/python3 -c 'import psycopg2'}, '/usr/bin/python3', "$dir/recipe_psycopg2.py" ],
	sqlalchemy => [ 'sqlalchemy', 'recipe_sqlalchemy.py', $python_text, q{/usr/bin/python3 -c 'import sqlalchemy, psycopg2'}, '/usr/bin/python3', "$dir/recipe_sqlalchemy.py" ],
	pgjdbc => [ 'jdbc', 'Recipe.java', $java, "test -e $jar && javac -version", qw(java -XX:TieredStopAtLevel=1 -cp), "$jar:$dir", 'Recipe' ],
	php => [ 'libpq', 'recipe.php', $php, q{php -m | grep -q pdo_pgsql}, 'php', '-r', 'eval(file_get_contents($argv[1]));', "$dir/recipe.php" ],
	ruby => [ 'libpq', 'recipe.rb', $ruby, q{ruby -e 'require "pg"'}, 'ruby', "$dir/recipe.rb" ],
	postgresjs => [ 'postgresjs', 'recipe_postgresjs.js', $postgresjs, "test -d $node_modules/postgres && node --version", 'node', "$dir/recipe_postgresjs.js" ],
	asyncpg => [ 'asyncpg', 'recipe_asyncpg.py', $asyncpg, "$python_new -c 'from asyncpg import TargetServerAttributeNotMatched'", $python_new, "$dir/recipe_asyncpg.py" ],
	pgx => [ 'uri', 'recipe.go', $go, 'go version && test -d /usr/share/gocode/src/github.com/jackc/pgx/v4', "$dir/recipe_go" ],
	rust => [ 'conninfo', 'recipe.rs', $rust, 'test -x /usr/bin/cargo && ls -d /usr/share/cargo/registry/tokio-postgres-0.7*', "$target/debug/recipe" ],
	node => [ 'node', 'recipe.js', $js, "test -d $node_modules/pg && node --version", 'node', "$dir/recipe.js" ],
);

# Those that are installed, of the given ones or of all.
sub installed
{
	my (@wanted) = @_;
	@wanted = sort keys %drivers unless @wanted;
	return grep { system("($drivers{$_}[3]) >/dev/null 2>&1") == 0 } @wanted;
}

sub _put
{
	my ($file, $text) = @_;

	unlink "$dir/$file";
	append_to_file("$dir/$file", $text);
	return;
}

my %written;

sub _write
{
	my ($node, $file, $follows) = @_;

	return if $written{$file}++;
	my $text = slurp_file("$FindBin::RealBin/../../docs/examples/clients/$file");

	$text =~ s/^\}\n\z//m if $file =~ /java$/;    # the class goes on
	_put('main.go', $follows), $follows = '' if $file =~ /go$/;
	_put('Cargo.toml', $cargo) if $file =~ /rs$/;
	_put($file, $text . $follows);
	my ($kind) = $file =~ /\.(c|java|go|rs)$/ or return;
	my %compile = (
		c => [ 'cc', '-o', "$dir/recipe", "$dir/$file", '-I' . $node->config_data('--includedir'), '-L' . $node->config_data('--libdir'), '-lpq' ],
		java => [ 'javac', '-d', $dir, "$dir/$file" ],
		go => [ 'env', 'GO111MODULE=off', 'GOPATH=/usr/share/gocode', "GOCACHE=$dir/go", 'go', 'build', '-o', "$dir/recipe_go", "$dir/$file", "$dir/main.go" ],
		rs => [ 'env', "CARGO_HOME=$dir", 'PATH=/usr/bin:/bin', 'cargo', 'build', '--quiet', '--offline', @crates, '--manifest-path', "$dir/Cargo.toml" ]);
	system(@{ $compile{$kind} }) == 0 or die "could not compile $file\n";
	return;
}

# Builds the programs of these drivers in advance.  Otherwise the clients that already run starve the compilers.
sub build
{
	my ($node, @names) = @_;

	_write($node, @{ $drivers{$_} }[ 1, 2 ]) for @names;
	return;
}

sub uri
{
	my ($node, @options) = @_;
	my ($out, $err) = ('', '');

	IPC::Run::run([ $node->installed_command('pg_quorum'), 'uri', '-d', $node->connstr('postgres'), @options ], '>', \$out, '2>', \$err)
	  or die "pg_quorum uri @options: $err";
	chomp $out;
	return $out;
}

# What follows the recipes with which a client reads elsewhere what it has written.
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

# Output and errors of such a client.
sub own_writes
{
	my ($driver, $node) = @_;
	my ($format, $follows, @command) = @{ $own{$driver} };
	my $recipes = "$FindBin::RealBin/../../docs/examples/clients";
	my @uri = ("--format=$format", '--database=postgres', '--user=' . getpwuid $>);
	my ($out, $err) = ('', '');

	if ($driver eq 'node') { _put('own.js', join '', map({ slurp_file("$recipes/$_") } 'recipe.js', 'recipe_own_writes.js'), $follows) }
	else
	{
		_put('Own.java', $follows);
		system('javac', '-d', $dir, '-cp', $jar, "$recipes/Recipe.java", "$recipes/OwnWrites.java", "$dir/Own.java") == 0 or die "could not compile OwnWrites.java\n";
	}
	local @ENV{qw(NODE_PATH DATABASE READERS)} = ($node_modules, uri($node, @uri), $driver eq 'node' ? '' : uri($node, @uri, '--read-only'));
	IPC::Run::run(\@command, '<', \undef, '>', \$out, '2>', \$err);
	return $out . $err;
}

# name: under which its rows go into the table; uri: more options for pg_quorum uri; database: instead of what that prints.
sub start
{
	my ($class, $driver, $node, %options) = @_;
	my ($format, $file, $follows, undef, @command) = @{ $drivers{$driver} };
	my $self = bless { name => $options{name} // $driver, out => '', err => '' }, $class;
	my $user = getpwuid $>;

	_write($node, $file, $follows);
	local @ENV{qw(NAME STOP NODE_PATH DATABASE)} = ($self->{name}, "$dir/stop", $node_modules,
		$options{database} // uri($node, "--format=$format", '--database=postgres', "--user=$user", @{ $options{uri} // [] }));
	$self->{run} = IPC::Run::start(\@command, '<', \undef, '>', \$self->{out}, '2>', \$self->{err});
	return $self;
}

sub _pump { my ($self) = @_; $self->{run}->pump_nb if !$self->{finished} && $self->{run}->pumpable; return }
sub name { return $_[0]{name} }

# libpq writes on standard error how an idle session has ended, and what pgpool-II warns of: the application is not told.
sub errors
{
	return $_[0]{err} =~ s/^(?:FATAL:  terminating connection due to administrator command|FATAL:  terminating connection because the leader has ended the forwarded session|HINT:  Reconnect\.|WARNING:  write on backend .*|DETAIL:  while trying to write data .*)\n//gmr;
}
sub ended { $_[0]->_pump; return !$_[0]{run}->pumpable }
sub count { my ($self) = @_; $self->_pump; return scalar(() = $self->{out} =~ /\n/g) }

my %make = (
	switchover => sub { my ($cluster, $old) = @_; $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30) // die $cluster->{last_error} },
	kill => sub { my ($cluster, $old) = @_; $cluster->kill_all($old) },
	freeze => sub { my ($cluster, $old) = @_; $cluster->freeze($old) },
);
my %mend = (
	switchover => sub { },
	kill => sub { my ($cluster, $old) = @_; $cluster->start($old) },
	freeze => sub { my ($cluster, $old) = @_; $cluster->thaw($old) },
);

# Each of them writes some more rows.
sub _all_write
{
	my ($cluster, $when, @runs) = @_;
	my %before = map { $_->name => $_->count } @runs;

	for my $run (@runs)
	{
		eval { $cluster->wait_until($run->name . ' writes', sub { $run->count > $before{ $run->name } + 1 || $run->ended }, 40) };
		cmp_ok($run->count, '>', $before{ $run->name } + 1, $run->name . " writes $when") or diag($run->errors);
	}
	return;
}

# The faults that FAULTS names, one after the other, CHANGES times; then what the applications were told is held
# against what is there.  With $cut a frozen server goes on only when everybody writes elsewhere.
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
		is($cluster->ask($last, sprintf q{SELECT count(*) FROM driven WHERE driver = '%s' AND id <= %d}, $run->name, $count), $count,
			"... and all its $count rows are there");
	}
	return;
}

1;
