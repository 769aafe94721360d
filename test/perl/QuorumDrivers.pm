# QuorumDrivers.pm
#	  Build the examples of docs/examples/clients as programs that write rows, for tests and benchmarks.
#
# An example defines transaction().  The code that we append calls it in a loop until the file $STOP
# exists, inserts ($NAME, number) into the table "driven", and prints each committed number.  Before
# each transaction, it waits for an empty line on standard input, or for the end of that input.
package QuorumDrivers;

use strict;
use warnings;

use QuorumNodes ();

our $node_modules = '/usr/local/lib/pg_quorum-drivers/node_modules';
our $jar = '/usr/share/java/postgresql.jar';

my $python = <<'END';

import sys
name, stop, number = os.environ["NAME"], os.environ["STOP"], 0
while not os.path.exists(stop):
    sys.stdin.readline()
    number += 1
    transaction(lambda c: c.execute(INSERT))
    print(number, flush=True)
    time.sleep(0.01)
END
my $python_plain = $python =~ s/INSERT/"INSERT INTO driven VALUES (%s, %s) ON CONFLICT DO NOTHING", (name, number)/r;
my $python_text = "\nfrom sqlalchemy import text\n" . $python =~
  s/INSERT/text("INSERT INTO driven VALUES (:n, :i) ON CONFLICT DO NOTHING"), {"n": name, "i": number}/r;

my $c = <<'END';
#include <stdio.h>
int
main(void)
{
	for (int number = 1; access(getenv("STOP"), F_OK) != 0; number++)
	{
		char		sql[200];

		(void) getchar();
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
            System.in.read();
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
  const lines = require('readline').createInterface({ input: process.stdin })[Symbol.asyncIterator]()
  for (let i = 1; !require('fs').existsSync(process.env.STOP); i++) {
    await lines.next()
    await transaction((c) => c.query('INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING', [process.env.NAME, i]))
    console.log(i)
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
  process.exit(0)
})().catch((error) => { console.error(error); process.exit(1) })
END

my $postgresjs =
  $js =~ s/c\.query\(.*\)\)$/c`INSERT INTO driven VALUES (\${process.env.NAME}, \${i}) ON CONFLICT DO NOTHING`)/mr;

my $asyncpg = <<'END';


async def main():
    import sys
    name, stop, number = os.environ["NAME"], os.environ["STOP"], 0
    while not os.path.exists(stop):
        sys.stdin.readline()
        number += 1
        await transaction(lambda c: c.execute("INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING", name, number))
        print(number, flush=True)
        await asyncio.sleep(0.01)


asyncio.run(main())
END
my $php = <<'END';

for ($i = 1; !file_exists(getenv('STOP')); $i++) {
    fgets(STDIN);
    transaction(fn($c) => $c->prepare('INSERT INTO driven VALUES (?, ?) ON CONFLICT DO NOTHING')->execute([getenv('NAME'), $i]));
    echo "$i\n";
    usleep(10000);
}
END

my $ruby = <<'END';

$stdout.sync = true
(1..).each do |i|
  break if File.exist?(ENV['STOP'])
  $stdin.gets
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
		fmt.Scanln()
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
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut client = None;
    for i in 1i32.. {
        if std::path::Path::new(&env::var("STOP").unwrap()).exists() {
            break;
        }
        std::io::stdin().read_line(&mut String::new())?;
        transaction(&mut client, |t| Box::pin(async move {
            t.execute("INSERT INTO driven VALUES ($1, $2) ON CONFLICT DO NOTHING", &[&env::var("NAME").unwrap(), &i]).await.map(|_| ())
        })).await?;
        println!("{}", i);
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
END

# Cargo.toml of the Rust example.  The crates come from Debian packages, so the build works offline.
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
my $target = $ENV{CARGO_TARGET_DIR} // 'DIR/target';    # a persistent directory saves minutes of compiling
my @crates = (
	'--config', 'source.crates-io.replace-with="debian"',
	'--config', 'source.debian.directory="/usr/share/cargo/registry"');

my $python_new = $ENV{PYTHON} // '/usr/bin/python3';

# Each entry has the output format of "pg_quorum uri", the example file, the code to append, a command that
# tests whether the driver is installed, and the command that runs the program.  DIR is the build directory.
my %drivers = (
	libpq => [ 'libpq', 'recipe.c', $c, 'cc --version', 'DIR/recipe' ],
	psycopg3 => [
		'psycopg', 'recipe_psycopg3.py',
		$python_plain, q{/usr/bin/python3 -c 'import psycopg'},
		'/usr/bin/python3', 'DIR/recipe_psycopg3.py'
	],
	psycopg2 => [
		'psycopg', 'recipe_psycopg2.py',
		$python_plain, q{/usr/bin/python3 -c 'import psycopg2'},
		'/usr/bin/python3', 'DIR/recipe_psycopg2.py'
	],
	sqlalchemy => [
		'sqlalchemy', 'recipe_sqlalchemy.py',
		$python_text, q{/usr/bin/python3 -c 'import sqlalchemy, psycopg2'},
		'/usr/bin/python3', 'DIR/recipe_sqlalchemy.py'
	],
	pgjdbc => [
		'jdbc', 'Recipe.java', $java,
		"test -e $jar && javac -version",
		qw(java -XX:TieredStopAtLevel=1 -cp),
		"$jar:DIR", 'Recipe'
	],
	php => [
		'libpq', 'recipe.php', $php, q{php -m | grep -q pdo_pgsql},
		'php', '-r', 'eval(file_get_contents($argv[1]));',
		'DIR/recipe.php'
	],
	ruby => [ 'libpq', 'recipe.rb', $ruby, q{ruby -e 'require "pg"'}, 'ruby', 'DIR/recipe.rb' ],
	postgresjs => [
		'postgresjs', 'recipe_postgresjs.js',
		$postgresjs, "test -d $node_modules/postgres && node --version",
		'node', 'DIR/recipe_postgresjs.js'
	],
	asyncpg => [
		'asyncpg', 'recipe_asyncpg.py',
		$asyncpg, "$python_new -c 'from asyncpg import TargetServerAttributeNotMatched'",
		$python_new, 'DIR/recipe_asyncpg.py'
	],
	pgx => [
		'uri', 'recipe.go', $go, 'go version && test -d /usr/share/gocode/src/github.com/jackc/pgx/v4',
		'DIR/recipe_go'
	],
	rust => [
		'conninfo', 'recipe.rs', $rust, 'test -x /usr/bin/cargo && ls -d /usr/share/cargo/registry/tokio-postgres-0.7*',
		"$target/debug/recipe"
	],
	node => [ 'node', 'recipe.js', $js, "test -d $node_modules/pg && node --version", 'node', 'DIR/recipe.js' ],);

# Return those of the given drivers (default: all) that are installed.
sub installed
{
	my (@wanted) = @_;
	@wanted = sort keys %drivers unless @wanted;
	return grep { system("($drivers{$_}[3]) >/dev/null 2>&1") == 0 } @wanted;
}

# Return the format of "pg_quorum uri" that the driver takes.
sub uri_format { my ($driver) = @_; return $drivers{$driver}[0] }

# Named arguments: examples (source directory), dir (build directory) and pg_config (path of the program).
sub new
{
	my ($class, %self) = @_;
	return bless {%self}, $class;
}

sub _compile
{
	my ($self, $file) = @_;
	my $dir = $self->{dir};
	my ($kind) = $file =~ /\.(c|java|go|rs)$/ or return;
	my ($include, $lib) = split /\n/, `$self->{pg_config} --includedir --libdir`;
	my %compile = (
		c => [ 'cc', '-o', "$dir/recipe", "$dir/$file", "-I$include", "-L$lib", '-lpq' ],
		java => [ 'javac', '-d', $dir, "$dir/$file" ],
		go => [
			'env', 'GO111MODULE=off', 'GOPATH=/usr/share/gocode', 'GOCACHE=' . ($ENV{GOCACHE} // "$dir/go"),
			'go', 'build', '-o', "$dir/recipe_go", "$dir/$file", "$dir/main.go"
		],
		rs => [
			'env', "CARGO_HOME=$dir", 'PATH=/usr/bin:/bin', 'cargo',
			'build', '--quiet', '--offline', @crates,
			'--manifest-path', "$dir/Cargo.toml"
		]);

	system(@{ $compile{$kind} }) == 0 or die "could not compile $file\n";
	return;
}

# Build the driver's program unless that has been done, and return the command that runs it.
sub command
{
	my ($self, $driver) = @_;
	my (undef, $file, $loop, undef, @command) = @{ $drivers{$driver} };
	my $dir = $self->{dir};

	if (!$self->{built}{$driver}++)
	{
		my $text = join '', map { "$_\n" } QuorumNodes::read_lines("$self->{examples}/$file");

		$text =~ s/^\}\n\z//m if $file =~ /java$/;    # reopen the class to append main()
		QuorumNodes::write_file("$dir/main.go", '>', $loop) if $file =~ /go$/;
		QuorumNodes::write_file("$dir/Cargo.toml", '>', $cargo) if $file =~ /rs$/;
		QuorumNodes::write_file("$dir/$file", '>', $file =~ /go$/ ? $text : $text . $loop);
		$self->_compile($file);
	}
	return ('env', "NODE_PATH=$node_modules", "STOP=$dir/stop", map { s/\bDIR\b/$dir/r } @command);
}

1;
