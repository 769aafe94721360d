# QuorumChanges.pm
#	  A list of changes by an administrator that might break a later failover or rejoin.
#
# QuorumTrial.pm applies each change to a cluster and finds out whether it is harmful.  An entry has a name, a
# pattern that a problem reported by "pg_quorum check" must match, a function that makes the change on one
# member, and these options:
#
#   places           where to make the change: leader, standby, all, or catalog (replicated SQL)
#   clone            also test cloning a member
#   deliberate       the change turns automation off, so a warning is enough
#   repaired         a file that the member must rewrite automatically
#   found_at_start   no check can predict the failure, as the manual states
#   rejects_clients  the change locks clients out, so a report is correct even if failover works
#   firewall         the change needs a network namespace
package QuorumChanges;

use strict;
use warnings;

use File::Path qw(remove_tree);
use IO::Socket::INET ();
use QuorumNodes ();
use QuorumQuery ();
use QuorumState ();

my $ROLE = 'quorum_replicator';
my $KEYS = 'pgsql_tmp.quorum';
my $NO_CAUSE = qr/(?!)/;

my @changes;

sub all { return @changes }

sub find
{
	my ($name) = @_;
	return (grep { $_->{name} eq $name } @changes)[0] // die "there is no change \"$name\"\n";
}

sub change
{
	my ($name, $cause, $make, %option) = @_;
	return push @changes,
	  { name => $name, cause => $cause, make => $make, places => [qw(leader standby all)], %option };
}

# ---- helpers that return a function which changes one member --------------------------------

sub removed
{
	my ($pattern) = @_;
	return sub { remove_tree(glob $_[0]->path($pattern)) or die "there is no $pattern\n" }
}

sub mode
{
	my ($mode, $pattern) = @_;
	return sub { chmod $mode, glob $_[0]->path($pattern) or die "$pattern: $!\n" }
}

sub written
{
	my ($file, $text) = @_;
	return sub { QuorumNodes::write_file($_[0]->path($file), '>', $text) }
}

sub appended
{
	my ($file, $text) = @_;
	return sub { QuorumNodes::write_file($_[0]->path($file), '>>', "$text\n") }
}

sub reloaded
{
	my ($make) = @_;
	return sub { $make->(@_); $_[0]->reload }
}
sub unloaded_setting { my ($lines) = @_; return appended('postgresql.auto.conf', $lines) }
sub setting { my ($lines) = @_; return reloaded(unloaded_setting($lines)) }

sub edited
{
	my ($file, $edit) = @_;
	return sub {
		local $_ = QuorumState::content($_[0]->path($file));
		$edit->($_[0]) or die "the edit of $file has no effect\n";
		written($file, $_)->(@_);
	};
}

sub first_rule
{
	my ($rule) = @_;
	return edited('pg_hba.conf', sub { s/^/$rule\n/ });
}

# Return a function that removes an installed file, or replaces it with an executable containing $text.
sub installed
{
	my ($directory, $file, $text) = @_;
	return sub {
		my $path = $_[0]->installed_file($directory, $file);
		unlink $path or die "$path: $!\n";
		return if !defined $text;
		QuorumNodes::write_file($path, '>', $text);
		chmod 0755, $path;
	};
}

# Define a change that consists of SQL statements, which pg_quorum may reject.  DATABASE_NAME is replaced with
# the database that contains the extension.
sub sql_change
{
	my ($name, $cause, $statements, %option) = @_;
	return change(
		$name, $cause,
		sub {
			my ($leader) = @_;
			for my $sql (split /; /, $statements)
			{
				my $in = $sql =~ /^ALTER DATABASE/ ? undef : $leader->database;
				my ($result, $error) =
				  $leader->try_query($sql =~ s/DATABASE_NAME/'"' . $leader->database . '"'/ger, $in);
				die "$sql: $error\n" if !defined $result && $error !~ /cluster|member|replication|quorum\.conninfo/;
			}
		},
		places => ['catalog'],
		%option);
}

# Return a function that blocks new connections to a port.  Established connections are not affected.
sub closed_port
{
	my ($port, $verdict) = @_;
	return sub {
		system('nft',
			"table ip t { chain c { type filter hook input priority 0; tcp dport $_[0]{$port} tcp flags == syn $verdict; }; }"
		  ) == 0
		  or die "nft has failed\n";
	};
}

# Return a function that occupies the member's spare port and applies the setting $line, with PORT replaced by
# that port's number.
sub moved_to_busy_port
{
	my ($line) = @_;
	return sub {
		my ($member) = @_;
		push @{ $member->{held} },
		  IO::Socket::INET->new(LocalAddr => "127.0.0.1:$member->{spare_port}", Listen => 1, ReuseAddr => 1)
		  // die "listen: $!\n";
		setting($line =~ s/PORT/$member->{spare_port}/r)->($member);
	};
}

change('nothing', $NO_CAUSE, sub { }, clone => 1);

# ---- files: the secret, the password and the certificates ----

change('secret-removed', qr/secret/, removed("$KEYS/secret"));
change('secret-readable', qr/secret/, mode(0644, "$KEYS/secret"));
change(
	'secret-replaced', qr/secret/,
	edited("$KEYS/secret", sub { s/\w{8}$/0a1b2c30/ }),
	places => [qw(leader standby)]);
change('password-file-removed', qr/password/, removed("$KEYS/pgpass"));
change('password-file-readable', qr/password/, mode(0644, "$KEYS/pgpass"));
change('password-file-outdated', qr/password/, written("$KEYS/pgpass", "*:*:*:$ROLE:outdated\n"));
change('certificate-removed', qr/certificate|SSL/, removed("$KEYS/server.pem"));
change('root-certificate-emptied', qr/certificate/, written("$KEYS/root.crt", ''), repaired => "$KEYS/root.crt");
change('key-directory-removed', qr/secret|password/, removed("{pgsql_tmp,$KEYS}"));

# ---- files: the configuration ----

change('syntax-error', qr/postgresql\.conf/, reloaded(appended('postgresql.conf', 'work_mem = = 4MB')));
change('include-missing', qr/tuning\.conf/, appended('postgresql.conf', "include 'tuning.conf'"));
change('optional-include-missing', $NO_CAUSE, reloaded(appended('postgresql.conf', "include_if_exists 'tuning.conf'")));
change('alter-system-reset-all', qr/shared_preload_libraries/, written('postgresql.auto.conf', ''));
change('hba-syntax-error', qr/pg_hba\.conf/, reloaded(appended('pg_hba.conf', 'host all all')));
change('hba-file-moved', qr/hba/, setting("hba_file = '/nonexistent/pg_hba.conf'"));
change('ident-file-removed', qr/pg_ident/, removed('pg_ident.conf'));

# ---- files: the data directory ----

change('data-directory-readable', qr/mode of the data directory/, mode(0755, '.'));
change('state-removed', qr{pg_quorum/state}, removed('pg_quorum/state'));
change('state-restored', qr{pg_quorum/state},
	sub { system('sh', '-ec', 'cp "$0" "$0.new"; mv "$0.new" "$0"', $_[0]->path('pg_quorum/state')) });
change('state-directory-read-only', qr/pg_quorum/, mode(0500, 'pg_quorum'));
change('empty-directory-removed', qr/pg_twophase/, removed('pg_twophase'));
change('unused-directories-removed', qr/pg_s|archive_status/,
	removed('{pg_serial,pg_snapshots,pg_wal/archive_status}'));
change('wal-directory-read-only', qr/pg_wal/, mode(0500, 'pg_wal'), places => ['standby']);
change('slot-directory-read-only', qr/pg_replslot/, mode(0500, 'pg_replslot'));
change(
	'control-file-read-only', qr/pg_control/,
	sub { $_[0]->finish_checkpoints; mode(0400, 'global/pg_control')->(@_) },
	places => ['leader']);
change('version-file-removed', qr/PG_VERSION/, removed('PG_VERSION'));
change('history-files-removed', qr/history/, removed('pg_wal/*.history'));
change('standby-signal-removed', $NO_CAUSE, removed('standby.signal'));
change('recovery-signal-left', qr/recovery\.signal/, written('recovery.signal', ''));
change('backup-label-left', qr/backup_label/, written('backup_label', "left by a backup script\n"));
change(
	'unreadable-file', qr/notes/, sub { written('notes', 'x')->(@_); mode(0, 'notes')->(@_) },
	clone => 1,
	places => ['all']);
change('readable-file', $NO_CAUSE, sub { written($_, 'x')->(@_), mode(0400, $_)->(@_) for 'notes', 'pg_wal/notes' },
	clone => 1);

# ---- programs and libraries ----

my $BROKEN_PROGRAM = "#!/bin/sh\necho 'error while loading shared libraries: libpq.so.5' >&2\nexit 127\n";

change('pg_rewind-removed', qr/pg_rewind/, installed('bindir', 'pg_rewind'));
change('pg_rewind-broken', qr/pg_rewind/, installed('bindir', 'pg_rewind', $BROKEN_PROGRAM));
change(
	'pg_basebackup-broken', qr/pg_basebackup/, installed('bindir', 'pg_basebackup', $BROKEN_PROGRAM),
	clone => 1,
	places => [qw(standby all)]);
change(
	'pg_rewind-hangs',
	qr/pg_rewind" hangs/,
	installed('bindir', 'pg_rewind', "#!/bin/sh\nexec sleep 600\n"),
	places => ['leader']);
change('psql-broken', qr/psql|libpq/, installed('bindir', 'psql', $BROKEN_PROGRAM));
change('pg_dump-removed', $NO_CAUSE, installed('bindir', 'pg_dump'));
change('postgres-removed', qr/postgres/, installed('bindir', 'postgres'));
change('postgres-not-executable', qr/postgres/, sub { chmod 0644, $_[0]->installed_file('bindir', 'postgres') });
change('library-truncated', $NO_CAUSE, installed('pkglibdir', 'pg_quorum.so', ''), found_at_start => 1);
change('walreceiver-library-removed', qr/libpqwalreceiver/, installed('pkglibdir', 'libpqwalreceiver.so'));
change('time-zone-files-removed', qr/timezone/, installed('sharedir', 'timezonesets'));
change('preloaded-library-missing', qr/pg_absent/, setting("shared_preload_libraries = 'pg_quorum, pg_absent'"));
change('preloaded-library-added', $NO_CAUSE, setting("shared_preload_libraries = 'pg_quorum, pg_stat_statements'"));
change('recovery-scripts-missing', qr/_command/,
	setting(join "\n", map { "${_}_command = '/nonexistent/script'" } qw(recovery_end restore archive_cleanup)));

# ---- roles and privileges ----

sql_change('role-expired', qr/$ROLE/, "ALTER ROLE $ROLE VALID UNTIL '2001-01-01'");
sql_change('role-disabled', qr/$ROLE/, "ALTER ROLE $ROLE NOLOGIN");
sql_change('role-connection-limit', qr/too many connections/, "ALTER ROLE $ROLE CONNECTION LIMIT 0");
sql_change('role-password-changed', qr/password/, "ALTER ROLE $ROLE PASSWORD 'changed'");
sql_change(
	'role-settings',
	$NO_CAUSE,
	join('; ',
		map { "ALTER ROLE $ROLE SET $_" } 'statement_timeout = 1',
		'idle_session_timeout = 1000',
		'default_transaction_isolation = serializable',
		'search_path = nowhere',
		'standard_conforming_strings = off',
		'bytea_output = escape'),
	clone => 1);
sql_change('role-resource-limits', $NO_CAUSE,
	"ALTER ROLE $ROLE SET temp_file_limit = 0; ALTER ROLE $ROLE SET work_mem = 64");
sql_change('role-library-missing', qr/pg_absent/, "ALTER ROLE $ROLE SET session_preload_libraries = pg_absent");
sql_change('role-privileges-dropped', qr/permission denied|grants/, "DROP OWNED BY $ROLE");
sql_change('pg_ls_dir-revoked', qr/pg_ls_dir/, "REVOKE ALL ON FUNCTION pg_ls_dir(text, boolean, boolean) FROM $ROLE");
sql_change('pg_tablespace-revoked', qr/pg_tablespace/, 'REVOKE ALL ON pg_tablespace FROM PUBLIC');
sql_change('pg_control-functions-revoked',
	qr/pg_control/, 'REVOKE ALL ON FUNCTION pg_control_checkpoint, pg_control_recovery FROM PUBLIC');
sql_change('public-privileges-revoked', $NO_CAUSE,
	'REVOKE ALL ON DATABASE DATABASE_NAME FROM PUBLIC; REVOKE ALL ON SCHEMA public FROM PUBLIC');
sql_change(
	'connect-revoked',
	qr/permission denied|CONNECT/,
	"REVOKE CONNECT ON DATABASE DATABASE_NAME FROM PUBLIC, $ROLE");
sql_change('database-connection-limit', qr/too many connections/, 'ALTER DATABASE DATABASE_NAME CONNECTION LIMIT 0');
sql_change('database-read-only', $NO_CAUSE, 'ALTER DATABASE DATABASE_NAME SET default_transaction_read_only = on');

# ---- access rules ----

change('hba-rejects-replication', qr/pg_hba\.conf/, reloaded(first_rule('host replication all all reject')));
change('hba-rejects-databases', qr/pg_hba\.conf/, reloaded(first_rule("host all $ROLE all reject")));
change('hba-trusts-everyone', qr/channel binding/, reloaded(first_rule('host all,replication all all trust')));
change('hba-rejects-application', $NO_CAUSE, reloaded(first_rule('host all app all reject')));

# ---- settings ----

change('ssl-off', qr/SSL|ssl/, setting('ssl = off'));
change('ssl-ciphers-invalid', qr/cipher|ssl/, setting("ssl_ciphers = 'NONE-SUCH'"));
change('ssl-curve-invalid', qr/curve/, setting("ssl_ecdh_curve = 'none-such'"));
change('ssl-protocols-reversed', qr/protocol/, setting("ssl_max_protocol_version = 'TLSv1.1'"));
change('ssl-dh-file-missing', qr/ssl_dh_params_file/, setting("ssl_dh_params_file = '/nonexistent'"));
change('conninfo-other-role', qr/somebody|password/,
	reloaded(edited('postgresql.auto.conf', sub { s/user=$ROLE/user=somebody/ })));
change('fsync-off', qr/fsync/, setting('fsync = off'));
change('wal-level-minimal', qr/wal_level/, setting('wal_level = minimal'));
change('recovery-target', qr/recovery.target/, setting("recovery_target_name = 'before_upgrade'"));
change('standby-settings', $NO_CAUSE,
	setting("primary_conninfo = 'port=1'\nprimary_slot_name = 'other'\nrecovery_min_apply_delay = '1h'"));
change('synchronous-standby-names', $NO_CAUSE, setting("synchronous_standby_names = 'absent'"));
change(
	'read-only-by-default', qr/read.only/,
	setting('default_transaction_read_only = on'),
	places => [qw(standby all)]);
change('limits-lowered', $NO_CAUSE, setting("max_connections = 10\nmax_worker_processes = 0"));
change('limits-raised', $NO_CAUSE, setting("max_connections = 30\nmax_prepared_transactions = 5"));
change('too-many-processes', qr/too many|out of range|max_connections/, setting('max_connections = 262143'));
change('too-much-memory', qr/memory/, setting('max_locks_per_transaction = 1000000000'));
change('locale-missing', qr/lc_monetary/, setting("lc_monetary = 'xx_YY.UTF-8'"));
change('log-directory-missing', qr/log_directory/,
	setting("logging_collector = on\nlog_directory = '/nonexistent/log'"));
change('member-renamed', qr/node_name/, setting("quorum.node_name = 'other'"), places => [qw(leader standby)]);
change('automatic-rewind-off', qr/auto_rewind/, setting('quorum.auto_rewind = off'), deliberate => 1);

# ---- ports ----

change('port-moved', qr/port/, sub { setting("port = $_[0]{spare_port}")->(@_) });
change('port-in-use', qr/port/, moved_to_busy_port('port = PORT'));
change('quorum-port-moved', qr/quorum\.address/,
	sub { setting("quorum.address = '127.0.0.1:$_[0]{spare_port}'")->(@_) });
change('http-port-in-use', $NO_CAUSE, moved_to_busy_port("quorum.http_address = '127.0.0.1:PORT'"));
change('listen-address-foreign', qr/listen_addresses/, setting("listen_addresses = '192.0.2.1'"));
change('port-rejected', qr/refuse/, closed_port('port', 'reject with tcp reset'), firewall => 1, places => ['standby']);
change('port-dropped', qr/time/, closed_port('port', 'drop'), firewall => 1, places => ['standby']);
change(
	'quorum-port-rejected', qr/quorum port/, closed_port('quorum_port', 'reject with tcp reset'),
	firewall => 1,
	places => ['standby']);
change('quorum-port-dropped', qr/quorum port/, closed_port('quorum_port', 'drop'), firewall => 1, places => ['all']);

# ---- resources ----

change(
	'connections-in-use', qr/connection slots are in use/, sub { 1 while $_[0]->hold_session(user => 'app') },
	places => ['standby'],
	rejects_clients => 1);
change('walsenders-in-use', qr/max_wal_senders/, sub { 1 while $_[0]->hold_session(replication => 'true') },
	clone => 1);
change('slots-in-use', qr/slots/,
	sub { $_[0]->try_query("SELECT pg_create_physical_replication_slot('other_$_')") for 1 .. 20 },
	clone => 1);
change('replay-paused', $NO_CAUSE, sub { $_[0]->query('SELECT pg_wal_replay_pause()') }, places => ['standby']);
change(
	'transaction-left-open',
	$NO_CAUSE,
	sub {
		setting('max_standby_streaming_delay = -1')->(@_);
		$_[0]->hold_session->answer(time() + 60,
			QuorumQuery::simple('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class'));
	});

1;
