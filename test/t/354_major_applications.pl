# Upgrade the databases of real applications, which create their own schemas.  APPLICATIONS=1 test/install-deps.sh
# installs them.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;
use QuorumStrict admit => [ 'host all ' . getpwuid($<) . ' 127.0.0.1/32 scram-sha-256' ];

my $place = '/usr/local/lib/pg_quorum-applications';
plan skip_all => "no applications are installed: APPLICATIONS=1 test/install-deps.sh does it"
  unless -d "$place/node_modules/unleash-server";

push @settings, '--set=synchronous_commit=off';
my (undef, @upgrade) = QuorumMajorUpgrade::cluster();
my $owner = ask(1, 'SELECT current_user');
my @databases = qw(unleash wiki zabbix);

# ---- the applications --------------------------------------------------------------------------------------

# Unleash, a feature flag service with hundreds of schema migrations. migrate_unleash() applies them up to $last.
my @migrations = map { m{([^/]+)\.js$} } sort glob "$place/node_modules/unleash-server/dist/migrations/*.js";

sub migrate_unleash
{
	my ($port, $last) = @_;
	return run_it('node', '-e', <<"JS");
const { migrateDb } = require('$place/node_modules/unleash-server/dist/migrator.js');
migrateDb({ db: { driver: 'postgres', host: '127.0.0.1', port: $port, user: '$owner', password: 'known', database: 'unleash', schema: 'public', ssl: false } }, '$last')
  .then(() => process.exit(0), error => { console.error(error); process.exit(1); });
JS
}

# MediaWiki.  Its installer writes the server's port to LocalSettings.php, so each port needs its own copy of that file.
my $wiki = PostgreSQL::Test::Utils::tempdir();

sub install_wiki
{
	my ($port) = @_;
	return run_it(
		'php', "$place/mediawiki/maintenance/install.php",
		'--dbtype=postgres', '--dbserver=127.0.0.1',
		"--dbport=$port", '--dbname=wiki',
		"--dbuser=$owner", '--dbpass=known',
		"--installdbuser=$owner", '--installdbpass=known',
		'--pass=long enough for it', "--confpath=$wiki",
		'--server=http://127.0.0.1', '--scriptpath=/wiki',
		'Test', 'Admin');
}

sub edit_page
{
	my ($port, $text) = @_;
	my $settings = slurp_file("$wiki/LocalSettings.php") =~ s/^\$wgDBport.*$/\$wgDBport = "$port";/mr;
	my $file = "$wiki/Settings.$port.php";
	append_to_file($file, "$settings\n\$wgCacheDirectory = '$wiki';\n") unless -e $file;
	return run_it(\$text, 'php', "$place/mediawiki/maintenance/edit.php", "--conf=$file", '--user=Admin', 'Main_Page');
}

# Load the given SQL files of Zabbix, a monitoring system.
sub load_zabbix
{
	my ($port, @files) = @_;
	return run_it(
		'sh', '-c', 'target=$1; shift; zcat "$@" | psql -Xqw -v ON_ERROR_STOP=1 -d "$target"',
		'sh',
		"host=$sockets port=$port dbname=zabbix",
		map { "$place/zabbix/$_" } @files);
}

sub works { my ($what, @result) = @_; return is($result[0], 0, $what) || diag(@result[ 1, 2 ]) }

ask(1,
	"CREATE DATABASE $_"
	  . ($ENV{UNUSUAL} && $_ ne 'zabbix' ? " TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de-DE'" : ''))
  for @databases;
works('half of the migrations of Unleash', migrate_unleash($port{1}[0], $migrations[ @migrations / 2 ]));
works('MediaWiki is installed', install_wiki($port{1}[0]));
works('... and has a page', edit_page($port{1}[0], 'Written before.'));
works('Zabbix has its tables', load_zabbix($port{1}[0], qw(schema.sql.gz images.sql.gz)));
QuorumMajorUpgrade::make_unusual('zabbix');

# ---- the upgrade ---------------------------------------------------------------------------------

QuorumMajorUpgrade::in_place([ @upgrade, '--single-server' ], @databases);
works('Unleash completes its migrations', migrate_unleash($port{1}[0], $migrations[-1]));
works('Zabbix gives its tables of values a key', load_zabbix($port{1}[0], 'history_pk_prepare.sql.gz'));
works('MediaWiki works', edit_page($port{1}[0], 'Written in the new release.'));

done_testing();
