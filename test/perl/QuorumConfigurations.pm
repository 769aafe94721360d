# QuorumConfigurations.pm
#	  Valid but unusual configurations, from PostgreSQL's documentation of its settings and files.
#
# With each of them the cluster must be healthy, and every operation must succeed (QuorumTrial.pm).  An entry has
#
#	a name;
#	a function that configures one stopped member;
#	the resources that it takes over.  Configurations that share none are tried together, in one cluster.
#
# A user's program or library appends to the member's file "runs" whenever it is run, which no check may do.
package QuorumConfigurations;

use strict;
use warnings;

use QuorumChanges ();
use QuorumNodes ();

my $ROLE = 'quorum_replicator';

my @configurations;

sub all { return @configurations }

sub find
{
	my ($name) = @_;
	return (grep { $_->{name} eq $name } @configurations)[0] // die "there is no configuration \"$name\"\n";
}

sub configuration
{
	my ($name, $make, @resources) = @_;
	return push @configurations, { name => $name, make => $make, resources => \@resources };
}

# Distribute configurations over as few groups as their resources allow, with at most $size in each.
sub groups
{
	my ($size, @chosen) = @_;
	my @groups;

	for my $entry (@chosen)
	{
		my ($group) = grep {
			my $taken = $_->{taken};
			@{ $_->{names} } < $size && !grep { $taken->{$_} } @{ $entry->{resources} }
		} @groups;

		push @groups, $group = {} if !$group;
		push @{ $group->{names} }, $entry->{name};
		$group->{taken}{$_} = 1 for @{ $entry->{resources} };
	}
	return map { $_->{names} } @groups;
}

# ---- helpers that configure a member --------------------------------------------------------
# In their arguments, OWN is replaced with a per-member directory outside the data directory.

sub expand { my ($member, $text) = @_; return $text =~ s/\bOWN\b/$member->own_dir/ger }

sub append
{
	my ($member, $file, @lines) = @_;
	return QuorumChanges::appended($file, expand($member, join "\n", @lines))->($member);
}

sub settings
{
	my (@lines) = @_;
	return sub { append($_[0], 'postgresql.auto.conf', @lines) }
}

sub lines
{
	my (@lines) = @_;
	return sub { append($_[0], 'postgresql.conf', @lines) }
}

sub options
{
	my (@options) = @_;
	return sub {
		push @{ $_[0]{options} }, map { expand($_[0], $_) } @options;
	}
}

sub steps
{
	my (@steps) = @_;
	return sub { my ($member) = @_; $_->($member) for @steps }
}
sub rules { my ($edit) = @_; return QuorumChanges::edited('pg_hba.conf', $edit) }

# Run shell commands in the data directory.
sub shell
{
	my (@commands) = @_;
	return
	  sub { QuorumNodes::run_or_die('sh', '-ec', expand($_[0], join "\n", 'cd "$0"', @commands), $_[0]->data_dir) };
}

# Enable the logging collector, which then writes to OWN/log/server.log.
sub collected_log
{
	my (@lines) = @_;
	return steps(
		shell('mkdir OWN/log', ': >OWN/log/server.log'),
		sub { $_[0]{log} = $_[0]->own_dir . '/log/server.log' },
		settings('logging_collector = on', "log_directory = 'OWN/log'", "log_filename = 'server.log'", @lines));
}

# Install a server certificate signed by a CA common to all members.  $options is passed to "openssl req".
sub certificate
{
	my ($options) = @_;
	my $new_key = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256';

	return steps(
		shell(
			"test -e OWN/../ca.key || $new_key -nodes -days 900 -subj /CN=authority -keyout OWN/../ca.key -out OWN/../ca.crt",
			"$new_key -days 90 -CA OWN/../ca.crt -CAkey OWN/../ca.key -keyout OWN/server.key -out OWN/server.crt $options",
			'chmod 600 OWN/server.key'),
		settings(
			"ssl_cert_file = 'OWN/server.crt'",
			"ssl_key_file = 'OWN/server.key'",
			"quorum.conninfo = 'user=$ROLE passfile=pgsql_tmp.quorum/pgpass sslmode=verify-full sslrootcert=OWN/../ca.crt gssencmode=disable'"
		));
}

# Build OWN/other.so, a library that must be preloaded first and creates a directory in base/, as Citus does.
sub other_library
{
	my ($member) = @_;

	QuorumNodes::write_file($member->own_dir . '/other.c', '>', expand($member, <<'C'));
#include "postgres.h"
#include <sys/stat.h>
#include "fmgr.h"
#include "tcop/utility.h"
PG_MODULE_MAGIC;
void _PG_init(void);
void _PG_init(void)
{
	if (ProcessUtility_hook != NULL || system("echo library >>OWN/runs") != 0 || (mkdir("base/other_cache", 0700) != 0 && errno != EEXIST))
		elog(ERROR, "this library cannot be initialized");
}
C
	return shell('cc -shared -fPIC -D_GNU_SOURCE -I"$(pg_config --includedir-server)" -o OWN/other.so OWN/other.c')
	  ->($member);
}

# ---- the configuration files ----

configuration(
	'includes',
	steps(
		shell(
			'mkdir OWN/conf.d',
			'echo "include \'../nested.conf\'" >OWN/conf.d/10.conf',
			'echo "work_mem = 5MB" >OWN/nested.conf',
			'echo nonsense >OWN/conf.d/.hidden.conf',
			'echo nonsense >OWN/conf.d/20.conf.old'),
		lines("include_dir 'OWN/conf.d'", "include_if_exists 'absent.conf'")));
configuration('invalid-line-overridden', lines("maintenance_work_mem = 'much'", "maintenance_work_mem = '20MB'"));
configuration(
	'spellings',
	lines(
		'Checkpoint_Timeout 0x200',
		"temp_buffers = '1.5 MB'  # a fraction",
		'enable_sort ye',
		"log_file_mode = 0640\r",
		'sort_mem = 5000'));
configuration('custom-settings', lines("shop.tenant = 'it''s \\'ours\\''", "auto_explain.log_format = 'unchecked'"),
	'auto_explain');
configuration('configuration-linked',
	shell('mv postgresql.conf OWN', 'test ! -d conf.d || cp -r conf.d OWN', 'ln -s OWN/postgresql.conf .'),
	'config_file');
configuration('configuration-elsewhere',
	steps(shell('echo "include \'$PWD/postgresql.conf\'" >OWN/main.conf'), options('--config-file=OWN/main.conf')),
	'config_file');
configuration(
	'command-line-overrides',
	steps(
		settings(
			'wal_level = minimal',
			'fsync = off',
			"listen_addresses = '192.0.2.1'",
			"shared_preload_libraries = 'pg_absent'"),
		options(qw(-c wal_level=replica --fsync=on -h 127.0.0.1 -c shared_preload_libraries=pg_quorum))),
	qw(wal_level listen libraries));
configuration(
	'port-from-environment',
	steps(
		shell('sed -i --follow-symlinks "/^port\b/d" *.conf $(find . -path "./conf.d/*")'),
		sub { $_[0]{environment}{PGPORT} = $_[0]{port} }));

# ---- file locations and modes ----

configuration('hba-file-elsewhere', steps(shell('mv pg_hba.conf OWN/rules'), settings("hba_file = 'OWN/rules'")),
	'hba');
configuration(
	'hba-file-on-command-line',
	steps(
		lines("hba_file = '/nonexistent/pg_hba.conf'"), shell('cp pg_hba.conf OWN/rules'),
		options('-c', 'hba_file=OWN/rules')),
	'hba');
configuration('hba-file-relative', sub { settings("hba_file = 'data/$_[0]{name}/pg_hba.conf'")->(@_) }, 'hba');
configuration('ident-file-absent', settings("ident_file = 'OWN/absent'"), 'ident');
configuration('ident-maps', sub { append($_[0], 'pg_ident.conf', 'staff /^(.*)@example\.org$ \1', 'staff "a b" app') },
	'ident');
configuration('group-access', shell('chmod -R g+rX .', 'chmod -R g-rwx pgsql_tmp.quorum'));
configuration('wal-directory-linked', shell('mv pg_wal OWN/wal', 'ln -s OWN/wal pg_wal'));
configuration('external-pid-file', settings("external_pid_file = '/nonexistent/postgres.pid'"));

# ---- connections ----

configuration(
	'several-sockets',
	sub {
		shell('mkdir "OWN/a, b"')->(@_);
		settings(sprintf q{unix_socket_directories = '%s, "OWN/a, b", @OWN'}, $_[0]->socket_dir)->(@_);
	});
configuration('socket-group', settings('unix_socket_permissions = 0770', "unix_socket_group = '" . ($( + 0) . "'"));
configuration('listen-address-absent', settings("listen_addresses = '192.0.2.1, 127.0.0.1'"), 'listen');
configuration('listen-host-name', settings("listen_addresses = 'localhost'"), 'listen');
configuration(
	'session-limits',
	settings(
		'superuser_reserved_connections = 0',
		'statement_timeout = 100s',
		'lock_timeout = 100s',
		'idle_in_transaction_session_timeout = 100s',
		'client_connection_check_interval = 1s',
		'tcp_user_timeout = 100s'));

# ---- access rules ----

configuration('hba-host-name', rules(sub { s{127\.0\.0\.1/32}{localhost}g }), 'hba');
configuration('hba-samenet', rules(sub { s{127\.0\.0\.1/32}{samenet}g }), 'hba');
configuration('hba-rejects-other-transports',
	QuorumChanges::first_rule("hostgssenc all,replication all all reject\nhostnossl all,replication all all reject"),
	'hba');
configuration(
	'hba-files-and-continuations',
	steps(
		shell("echo '+$ROLE # a group' >members"),
		rules(sub { s{^(host\w*\s+\S+\s+)"?$ROLE"?\s+127\.0\.0\.1/32}{$1\\\n\@members 127.0.0.0 255.0.0.0}mg })),
	'hba');

# ---- SSL ----

my $FOR_ADDRESS = '-subj /CN=member -addext subjectAltName=IP:127.0.0.1';
my $PASSPHRASE = "ssl_passphrase_command = 'echo passphrase >>OWN/runs; echo example'";

configuration('address-as-common-name',
	certificate('-nodes -subj /CN=127.0.0.1 -addext subjectAltName=DNS:db.example.org'),
	'certificate');
configuration('key-with-passphrase', steps(certificate("-passout pass:example $FOR_ADDRESS"), settings($PASSPHRASE)),
	'certificate');
configuration(
	'passphrase-at-reload',
	steps(
		certificate("-passout pass:example $FOR_ADDRESS"),
		settings($PASSPHRASE, 'ssl_passphrase_command_supports_reload = on')),
	'certificate');
configuration(
	'tls-1.3-only',
	settings(
		"ssl_min_protocol_version = 'tlsv1.3'",
		"ssl_max_protocol_version = 'TLSv1.3'",
		"ssl_ecdh_curve = 'secp384r1'"),
	'protocol');
configuration(
	'tls-1.2-only',
	steps(
		shell('openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out OWN/dh.pem', 'mkdir OWN/crls'),
		settings(
			"ssl_max_protocol_version = 'TLSv1.2'",
			"ssl_ciphers = 'ECDHE+AESGCM:NONE-SUCH'",
			"ssl_dh_params_file = 'OWN/dh.pem'",
			"ssl_crl_dir = 'OWN/crls'")),
	'protocol');

# ---- libraries ----

configuration('library-with-work-files',
	steps(\&other_library, settings("shared_preload_libraries = 'OWN/other.so, pg_quorum'")), 'libraries');
configuration(
	'library-paths',
	steps(
		shell('ln -s "$(pg_config --pkglibdir)/pg_stat_statements.so" OWN/statements.so'),
		settings(
			"dynamic_library_path = '/nonexistent:OWN:\$libdir'",
			q{shared_preload_libraries = '"$libdir/pg_quorum.so", statements'})),
	'libraries');
configuration('session-library',
	settings("session_preload_libraries = 'auto_explain'", 'auto_explain.log_min_duration = 10s'),
	'auto_explain');

# ---- the server log ----

configuration('log-directory-read-only',
	steps(collected_log('log_rotation_age = 0', 'log_rotation_size = 0'), shell('chmod 500 OWN/log')), 'collector');
configuration('structured-logs',
	collected_log("log_destination = 'stderr, csvlog, jsonlog'", 'log_truncate_on_rotation = on'), 'collector');
configuration(
	'verbose-log',
	settings(
		'log_error_verbosity = verbose',
		"log_line_prefix = '%n %-10u %q%a '",
		'log_connections = on',
		'log_hostname = on',
		"log_statement = 'all'",
		'log_replication_commands = on',
		"log_timezone = 'Asia/Kathmandu'"));

# ---- defaults of sessions ----

configuration(
	'objects-of-another-database',
	lines(
		"default_text_search_config = 'shop.public.products'",
		"default_table_access_method = 'columnar'",
		"default_tablespace = 'absent'",
		"temp_tablespaces = 'absent, pg_default'"));
configuration(
	'transaction-settings',
	lines(
		"default_transaction_isolation = 'repeatable read'",
		'default_transaction_deferrable = on',
		'transaction_deferrable = on'));
configuration(
	'output-formats',
	settings(
		"datestyle = 'German, DMY'",
		'intervalstyle = sql_standard',
		"timezone = '<+1245>-12:45'",
		"timezone_abbreviations = 'Australia'",
		'extra_float_digits = -3',
		'bytea_output = escape',
		"client_encoding = 'SJIS'"));
configuration(
	'compatibility-settings',
	settings(
		'array_nulls = off',
		'backslash_quote = off',
		'quote_all_identifiers = on',
		'transform_null_equals = on',
		'password_encryption = md5',
		'row_security = off',
		"search_path = 'absent, public, pg_catalog'"));
configuration(
	'planner-methods-off',
	settings(
		map({ "enable_$_ = off" } qw(hashjoin mergejoin hashagg indexonlyscan material)),
		'jit = off', 'max_parallel_workers = 0'));

# ---- resources and WAL ----

configuration(
	'shared-memory-types',
	settings(
		'shared_memory_type = sysv',
		'dynamic_shared_memory_type = mmap',
		'huge_pages = off',
		'max_files_per_process = 100'));
configuration(
	'statistics-off',
	settings(
		'track_activities = off',
		'track_counts = off',
		'update_process_title = off',
		'stats_fetch_consistency = snapshot'));
configuration(
	'wal-files',
	settings(
		'wal_compression = pglz',
		'wal_init_zero = off',
		'wal_recycle = off',
		'wal_sync_method = open_datasync',
		'wal_buffers = 32kB',
		'recovery_init_sync_method = syncfs',
		'recovery_prefetch = off'));
configuration(
	'wal-contents',
	settings(
		'wal_level = logical',
		'track_commit_timestamp = on',
		'max_prepared_transactions = 3',
		'hot_standby_feedback = on'),
	'wal_level');
configuration('archive-always',
	steps(shell('mkdir OWN/archive'), settings('archive_mode = always', "archive_command = 'cp %p OWN/archive/%f'")));

1;
