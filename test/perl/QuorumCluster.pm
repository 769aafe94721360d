
=head1 NAME

QuorumCluster - a pg_quorum cluster of real servers for TAP tests

=head1 SYNOPSIS

  my $cluster = QuorumCluster->new('drill', nodes => 3);
  my $old = $cluster->leader;
  $cluster->kill_postmaster($old);
  my $new = $cluster->wait_for_leader(not => $old);

The cluster is encrypted unless C<< encrypt => 0 >> is given.  The option C<conninfo> is appended
to quorum.conninfo.  The servers have the configuration of QuorumStrict, and admit members from
C<network>, by default 127.0.0.1/32.

Waits are for conditions, with a limit; nothing sleeps in the hope that something
has happened.  When a test fails, the end of every server log is printed.

=cut

package QuorumCluster;

use strict;
use warnings;

use Carp;
use Fcntl qw(LOCK_EX);
use File::Basename qw(dirname);
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QuorumDirect;
use QuorumLease;
use QuorumProcesses;
use QuorumQuery;
use QuorumSession;
use QuorumStrict;
use QuorumWitness;
use Test::More;
use Time::HiRes qw(time usleep);

my %encrypted = (secret => 'pgq2-secret:' . '5a' x 32, secret_file => 'pgsql_tmp.quorum/secret',
	conninfo => 'sslmode=require gssencmode=disable sslrootcert=pgsql_tmp.quorum/root.crt');
my %clear_text = (secret => 'a secret that only the tests of this cluster know', secret_file => 'pg_quorum.secret', conninfo => '');
my $proxy_role = 'quorum_members_log_in_by_this_name_with_the_session_of_a_client';
my @clusters;

# For TLS, libpq looks for client certificates in the home directory, which may still be that of root.
INIT { $ENV{HOME} = PostgreSQL::Test::Utils::tempdir() if !-x ($ENV{HOME} // '') }

sub new
{
	my ($class, $name, %options) = @_;
	my $self = bless {
		name => $name,
		nodes => [],
		($options{encrypt} // 1) ? %encrypted : %clear_text,
		lease => $options{lease} // QuorumLease::ms(),
		initdb => $options{initdb} // [],
		conf => $options{conf} // '',
		more_conninfo => $options{conninfo},
		host => $options{host} // '127.0.0.1',
		network => $options{network} // '127.0.0.1/32',
		inside => $options{inside},    # what the command of a server begins with: QuorumSites
		past => $options{past},    # given the first server before it has been started
	}, $class;
	push @clusters, $self;

	$self->_found;
	$self->join_node for 2 .. ($options{nodes} // 3);
	$self->join_witness if $options{witness};
	for my $node ($self->nodes)
	{
		$self->wait_until('the readiness tests',
			sub { return ($self->ask($node, 'SELECT reason FROM quorum.status') // '') !~ /not yet tested/ });
	}
	return $self;
}

sub lease { return $_[0]{lease}; }
sub nodes { return @{ $_[0]{nodes} }; }
sub node { return $_[0]{nodes}[ $_[1] - 1 ]; }

sub witness { return $_[0]{witness}; }

sub secret { return $_[0]{secret}; }
sub secret_file { return $_[1]->data_dir . "/$_[0]{secret_file}"; }

# A value for quorum.conninfo: the TLS options of this cluster, and the given options.
sub conninfo
{
	my ($self, @options) = @_;
	return join ' ', grep { length } @$self{qw(conninfo more_conninfo)}, @options;
}

# Compile a libpq client from sources in test/drill, and return the path of the program.
sub build_client
{
	my ($self, @sources) = @_;
	my $program = PostgreSQL::Test::Utils::tempdir() . '/client';
	my ($headers, $libraries) = map { scalar $self->node(1)->config_data($_) } qw(--includedir --libdir);

	system('cc', '-o', $program, map({ dirname(__FILE__) . "/../drill/$_" } @sources), "-I$headers", "-L$libraries", '-lpq') == 0
	  or croak 'could not build the client';
	return $program;
}

# Settings of one member; the rest comes from the node it was copied from.
sub _configure
{
	my ($self, $node, $number) = @_;
	my $port = PostgreSQL::Test::Cluster::get_free_port();

	$node->{quorum_name} = "n$number";
	$node->{quorum_port} = $port;
	$node->{inside} = $self->{inside};
	PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/postgresql.conf', qq{
quorum.node_name = 'n$number'
quorum.address = '$self->{host}:$port'
quorum.secret_file = '$self->{secret_file}'
port = @{[ $node->port ]}
});
	$self->write_secret($node, $self->{secret});
}

sub write_secret
{
	my ($self, $node, $text) = @_;
	my $file = $self->secret_file($node);

	mkdir dirname($file), 0700;
	unlink $file;
	open(my $fh, '>', $file) or croak "$file: $!";
	chmod 0600, $fh;
	print $fh "$text\n";
	close $fh;
}

sub _found
{
	my ($self) = @_;
	my $node = PostgreSQL::Test::Cluster->new("$self->{name}_n1");
	my $conninfo = $self->conninfo ? "quorum.conninfo = '@{[ $self->conninfo ]}'" : '';

	$self->_initdb($node, allows_streaming => 1, extra => [ '--data-checksums', @{ $self->{initdb} } ]);
	$node->append_conf('postgresql.conf', qq{
shared_preload_libraries = 'pg_quorum'
listen_addresses = '127.0.0.1'
fsync = on
full_page_writes = on
restart_after_crash = on
log_line_prefix = '%m %b[%p] %q%a '
log_statement = none
log_replication_commands = off
shared_buffers = 16MB
min_dynamic_shared_memory = 4MB    # a stop or crash while the statistics grow would leave a file in /dev/shm
max_wal_senders = 12
max_replication_slots = 12
autovacuum_naptime = 1d    # otherwise a slow run gets WAL and commits that a fast one never sees
quorum.lease_duration = $self->{lease}
$conninfo
$self->{conf}
});
	$self->_configure($node, 1);
	push @{ $self->{nodes} }, $node;
	$self->{past}->($node) if $self->{past};
	$node->start;
	$node->safe_psql('postgres', 'CREATE EXTENSION pg_quorum');
	$self->wait_until('the quorum worker', sub { return $self->ask($node, 'SELECT worker_pid FROM quorum.status') });
	$node->safe_psql('postgres', 'SELECT quorum.bootstrap()');
	$self->wait_for_leader;
}

# Create the data directory of the first server.  The socket is for the test's clients and base backups.  The rules for
# TCP are those that "pg_quorum init" would write, if the superuser were the members' role.
sub _initdb
{
	my ($self, $node, %options) = @_;
	my $run = \&PostgreSQL::Test::Utils::system_or_bail;

	no warnings 'redefine';
	local *PostgreSQL::Test::Utils::system_or_bail = sub {
		my ($program) = @_;
		return $run->(@_) if $program ne 'initdb';
		return QuorumStrict::initdb($node->data_dir, qw(-A trust -N), @{ $options{extra} });
	};
	$node->init(%options);
	_drop_comments($node->data_dir . '/postgresql.conf');
	return QuorumStrict::write_rules($node->data_dir, 'local all all trust',
		"local replication $QuorumStrict::superuser trust",
		map { "host $_ $self->{network} trust" } "replication $QuorumStrict::superuser", "postgres $QuorumStrict::superuser", "all $proxy_role");
}

# Servers and commands parse this file very often, and nearly all of it is comments.
sub _drop_comments
{
	my ($file) = @_;
	my $settings = PostgreSQL::Test::Utils::slurp_file($file) =~ s/^[ \t]*(?:#.*)?\n//gmr;

	truncate($file, 0) or croak "$file: $!";
	PostgreSQL::Test::Utils::append_to_file($file, $settings);
	return;
}

# A copy of the leader's data directory, as a standby that belongs to nobody yet.
sub copy_of_leader
{
	my ($self, $number) = @_;
	my $leader = $self->wait_for_leader;
	my $node = PostgreSQL::Test::Cluster->new("$self->{name}_n$number");

	# Right into its place: init_from_backup would copy a backup that is kept.
	PostgreSQL::Test::Utils::system_or_bail($leader->installed_command('pg_basebackup'), '-D', $node->data_dir,
		'-d', $leader->connstr, '--checkpoint=fast', '--no-sync');
	mkdir $_ for $node->backup_dir, $node->archive_dir;
	$node->enable_streaming($leader);
	$self->_configure($node, $number);
	return $node;
}

sub join_node
{
	my ($self) = @_;
	my $number = 1 + scalar @{ $self->{nodes} };
	my $node = $self->copy_of_leader($number);

	$node->start;
	return $self->add_copy($node);
}

# One that runs.
sub add_copy
{
	my ($self, $node) = @_;

	push @{ $self->{nodes} }, $node;
	$self->wait_for_leader->safe_psql('postgres',
		"SELECT quorum.add_member('$node->{quorum_name}', '$self->{host}:$node->{quorum_port}')");
	return $node;
}

# A witness that belongs to nobody yet.
sub new_witness
{
	my ($self, $name) = @_;
	my $first = $self->node(1);
	my $witness = QuorumWitness->new(
		command => $first->config_data('--bindir') . '/pg_quorum',
		directory => $first->basedir . "/$name",
		name => $name,
		host => $self->{witness_host} // '127.0.0.1',
		port => PostgreSQL::Test::Cluster::get_free_port(),
		secret => QuorumWitness::key_of($self->{secret}),
		lease => $self->{lease});

	push @{ $self->{witnesses} }, $witness;
	return $witness;
}

sub join_witness
{
	my ($self, $name) = @_;
	my $witness = $self->{witness} = $self->new_witness($name // 'w');

	$witness->start or croak "the witness does not start:\n" . $witness->log_since;
	$self->add_witness($witness);
	return $witness;
}

sub add_witness
{
	my ($self, $witness) = @_;

	$self->wait_for_leader->safe_psql('postgres',
		"SELECT quorum.add_member('$witness->{name}', '$witness->{host}:$witness->{port}', kind => 'witness')");
}

# Like $node->psql(), for a connection that may be rejected.  That method dies if psql exits before it has read its input, so
# we pass the statement as an argument.
sub try_psql
{
	my ($node, $sql, %options) = @_;
	return $node->psql('postgres', '', %options, extra_params => [ @{ $options{extra_params} // [] }, '-c', $sql ]);
}

# Ask one node without dying: undef when it does not answer.
sub ask
{
	my ($self, $node, $sql, %options) = @_;
	my $limit = $options{timeout} // ($sql =~ /quorum\.check\(/ ? 30 : 5);    # check() waits for other processes
	my ($out, $err) = QuorumQuery::ask($node->host, $node->port, 'postgres', $sql, $limit, $self->{kept});
	my $timed_out = 0;

	if (defined $err)
	{
		$self->{last_error} = $err;
		return $out;
	}

	# A server that goes down right now: psql ends before it has read the statement.
	($out, $err) = ('', '');
	my $rc = eval {
		$node->psql('postgres', $sql,
			stdout => \$out, stderr => \$err,
			timeout => $limit, timed_out => \$timed_out,
			on_error_die => 0);
	};
	$self->{last_error} = $timed_out ? 'timed out' : $err || $@;
	return undef if $timed_out || !defined $rc || $rc != 0;
	return $out;
}

# Run a statement on a node, for up to 30 seconds.  Returns its result, or an empty string if it fails.
sub on
{
	my ($self, $node, $sql) = @_;
	return $self->ask($node, $sql, timeout => 30) // '';
}

# Run a statement on every node.  Returns the results of on(), separated by spaces.
sub everywhere
{
	my ($self, $sql) = @_;
	return join ' ', map { $self->on($_, $sql) } $self->nodes;
}

# Run a statement on the leader, for up to 30 seconds.  Returns its result, or "error: " and the message.
sub on_leader
{
	my ($self, $sql) = @_;
	return $self->ask($self->leader, $sql, timeout => 30) // "error: $self->{last_error}";
}

sub session
{
	my ($self, $node) = @_;
	return QuorumSession->new($node);
}

# Wait until $check returns something true, and return it.
sub wait_until
{
	my ($self, $what, $check, $limit, $pause_ms) = @_;
	my $until = time() + ($limit // 60);

	local $self->{kept} = $self->{kept} // {};    # who waits keeps the sessions in which it asks
	while (1)
	{
		my $result = $check->();
		return $result if $result;
		last if time() > $until;
		usleep(1000 * ($pause_ms // 20));
	}
	$self->show_logs;
	diag("waited in vain for: $what");
	croak "waited in vain for: $what";
}

# Wait until a query on a node returns $expected.  The options are those of ask().
sub wait_for_answer
{
	my ($self, $what, $node, $sql, $expected, %options) = @_;
	return $self->wait_until($what, sub { ($self->ask($node, $sql, %options) // '') eq $expected });
}

# What must not be: looked for during so many seconds.  What $check saw of it, or undef.
sub seen_within
{
	my ($self, $seconds, $check) = @_;
	my $until = time() + $seconds;

	local $self->{kept} = $self->{kept} // {};
	do
	{
		my $seen = $check->();
		return $seen if $seen;
		usleep(20_000);
	} while (time() < $until);
	return undef;
}

sub _answers
{
	my ($self, $node) = @_;
	return !$node->{frozen} && -f $node->data_dir . '/postmaster.pid';
}

# The node that leads with an open gate; dies when there is none in time.
sub wait_for_leader
{
	my ($self, %options) = @_;

	return $self->wait_until('a leader with an open gate', sub {
		# Each node that is asked costs a new session, so begin with the last leader.
		my $last = $self->{last_leader} // 0;

		for my $node (sort { ($b == $last) <=> ($a == $last) } $self->nodes)
		{
			next if defined $options{not} && $node == $options{not};
			next unless $self->_answers($node);
			my $gate = $self->ask($node,
				"SELECT role || ' ' || gate FROM quorum.status");
			return $self->{last_leader} = $node if defined $gate && $gate eq 'leader open';
		}
		return undef;
	}, $options{limit});
}

# Kill all processes of the leader, and return its successor.
sub fail_over
{
	my ($self, $old) = @_;

	$self->kill_all($old);
	return $self->wait_for_leader(not => $old);
}

sub leader { return $_[0]->wait_for_leader; }

# Switchovers until that node leads, and everybody follows it.
sub let_lead
{
	my ($self, $node) = @_;

	$self->wait_until("$node->{quorum_name} leads", sub {
		return 1 if $self->leader == $node;
		$self->wait_for_followers;
		$self->ask($self->leader, "SELECT quorum.switchover('$node->{quorum_name}')", timeout => 20);
		return 0;
	});
	$self->wait_for_followers;
	return;
}

sub followers
{
	my ($self) = @_;
	my $leader = $self->wait_for_leader;
	return grep { $_ != $leader } $self->nodes;
}

# Every given node (default: all) that does not lead acknowledges WAL of the current term.  Who
# leads may change meanwhile (E7).
sub wait_for_followers
{
	my ($self, @nodes) = @_;
	@nodes = $self->nodes unless @nodes;

	return $self->wait_until('followers: ' . join(', ', map { $_->{quorum_name} } @nodes), sub {
		my $leader = $self->wait_for_leader;
		my @others = grep { $_ != $leader } @nodes;
		my $names = join(',', map { "'$_->{quorum_name}'" } @others);
		my $streaming = !@others ? 0 : $self->ask($leader, qq{
			SELECT count(*) FROM quorum.replication
			WHERE direction = 'to' AND node IN ($names) AND counted});
		return defined $streaming && $streaming == @others;
	}, undef, 80);
}

# Return the PIDs of the node's walsenders that serve spare logins.
sub spare_logins
{
	my ($self, $node) = @_;
	my $sql = 'SELECT pid FROM pg_stat_get_wal_senders() EXCEPT SELECT pid FROM pg_stat_activity ORDER BY 1';
	return split /\n/, $self->on($node, $sql);
}

# Likewise, once there are $count of them.
sub await_spare_logins
{
	my ($self, $node, $count) = @_;
	my @pids;

	$self->wait_until("$count spare logins", sub { (@pids = $self->spare_logins($node)) == $count });
	return @pids;
}

# Wait until "pg_quorum status" finds no problem.  Members learn of each other by heartbeats.
sub wait_for_health
{
	my ($self) = @_;

	return $self->wait_until('a healthy cluster', sub {
		return PostgreSQL::Test::Utils::run_log([ 'pg_quorum', 'status', '-d', $self->leader->connstr('postgres') ]);
	}, undef, 200);
}

# The node has replayed all that the leader has flushed by now.
sub wait_for_replay
{
	my ($self, $node) = @_;
	my $lsn = $self->ask($self->wait_for_leader, 'SELECT pg_current_wal_flush_lsn()') // croak $self->{last_error};

	$self->wait_until("replay of $node->{quorum_name}", sub {
		return ($self->ask($node, "SELECT pg_last_wal_replay_lsn() >= '$lsn'") // '') eq 't';
	});
}

# WAL that only this leader has: its walsenders stand still, its worker keeps the lease, and each
# statement waits for the quorum in a session of its own.  They end with the sessions returned.
sub write_alone
{
	my ($self, $leader, @statements) = @_;
	my @sessions = map { $self->session($leader) } @statements;
	my $pids = join ',', map { $_->ask('SELECT pg_backend_pid()') // croak $_->error } @sessions;

	QuorumProcesses::suspend(split /\n/, $self->ask($leader, 'SELECT pid FROM pg_stat_replication') // croak $self->{last_error});
	$sessions[$_]->send($statements[$_]) for 0 .. $#statements;
	$self->wait_until('WAL that only the old leader has', sub {
		my $waiting = $self->ask($leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid IN ($pids)");
		return defined $waiting && $waiting == @sessions;
	});
	return @sessions;
}

# Set synchronous_standby_names on a node while $action runs.  The quorum worker would often restore
# the value before other processes have read it, so postgresql.auto.conf is a link to a file that
# cannot be written or replaced meanwhile.
sub with_sync_standby_names
{
	my ($self, $node, $names, $action) = @_;
	my $file = $node->data_dir . '/postgresql.auto.conf';
	my $directory = $node->basedir . '/read_only';
	my $copy = "$directory/auto.conf";

	mkdir $directory or croak "$directory: $!";
	PostgreSQL::Test::Utils::append_to_file($copy,
		PostgreSQL::Test::Utils::slurp_file($file) . "synchronous_standby_names = '$names'\n");
	chmod 0500, $directory, $copy;
	symlink($copy, "$file.link") and rename("$file.link", $file) or croak "$file: $!";
	$self->reload($node);

	my $done = eval { $action->(); 1 };
	chmod 0700, $directory;
	chmod 0600, $copy;
	rename($copy, $file) and rmdir($directory) or croak "$file: $!";
	die $@ if !$done;
	return;
}

# End PostgreSQL's own wait for synchronous standbys, and wait until $is_over confirms that.
sub end_sync_rep_wait
{
	my ($self, $leader, $is_over) = @_;
	return $self->with_sync_standby_names($leader, '', sub { $self->wait_until("PostgreSQL's wait is over", $is_over) });
}

# Keep an idle leader from writing WAL of its own accord for 15 seconds.  This completes the first
# inspection of the databases, which sets hint bits, and the checkpoint after a promotion.  A new
# background writer waits that long before it logs the running transactions.
sub postpone_background_wal
{
	my ($self, $leader) = @_;
	my $find_writer = sub { ($self->process($leader, qr/background writer/))[0] };

	$leader->safe_psql('postgres', 'SELECT count(*) FROM quorum.check()');
	my $writer = $self->wait_until('the background writer', $find_writer);
	kill 'TERM', $writer;
	$self->wait_until('a new background writer', sub { ($find_writer->() // $writer) != $writer });
	$leader->safe_psql('postgres', 'CHECKPOINT');
	return;
}

sub postmaster_pid
{
	my ($self, $node) = @_;
	return QuorumProcesses::postmaster_of($node->data_dir);
}

# Also of a server that restarts in place: it has no pid file for a moment, and pg_ctl gives up.
sub reload
{
	my ($self, $node) = @_;
	$self->wait_until("$node->{quorum_name} reads its settings", sub {
		my $pid = $self->postmaster_pid($node);
		return $pid && kill 'HUP', $pid;
	});
	return;
}

# All processes of a node: the postmaster and its children.
sub processes
{
	my ($self, $node) = @_;
	my $postmaster = $self->postmaster_pid($node) // return;
	return QuorumProcesses::of($postmaster);
}

# (pid, title) of the process of a node whose title fits; nothing when there is none.
sub process
{
	my ($self, $node, $regexp) = @_;
	my $postmaster = $self->postmaster_pid($node) // return;
	return QuorumProcesses::titled($postmaster, $regexp);
}

sub kill_postmaster
{
	my ($self, $node) = @_;

	# A server that restarts in place has no pid file for a moment.
	my $pid = $self->wait_until('its postmaster', sub { return $self->postmaster_pid($node) });
	my @children = QuorumProcesses::of($pid);

	QuorumProcesses::kill_now($pid);
	$self->_gone($node, @children);
}

# Kill these servers at the same moment.  One after the other, a slow disk would give the later ones time to react.
sub kill_all
{
	my ($self, @nodes) = @_;
	my %pids = map { $_ => 1 } map { ($self->processes($_), QuorumProcesses::inside($_->data_dir)) } @nodes;
	my @pids = keys %pids;

	# Stopped first: nobody sees another one die.
	kill 'STOP', @pids;
	QuorumProcesses::kill_now(@pids);
	$self->_gone($_, @pids) for @nodes;
}

# Wait for the end of the processes, so that the data directory can be started again.
sub _gone
{
	my ($self, $node, @pids) = @_;

	$self->wait_until('end of killed processes', sub {
		return !grep { QuorumProcesses::runs($_) } @pids;
	});
	unlink $node->data_dir . '/postmaster.pid';
	$node->{_pid} = undef;
}

sub start
{
	my ($self, $node) = @_;
	$node->start;
}

# For who may restart in place, or wait for a leader, before anybody has seen that it is ready.
sub start_without_waiting
{
	my ($self, $node) = @_;
	PostgreSQL::Test::Utils::system_or_bail('pg_ctl', '-W', '-s', '-D', $node->data_dir, '-l', $node->logfile, 'start');
	$self->wait_until('its postmaster', sub { return $self->postmaster_pid($node) });
	$node->_update_pid(1);
}

# All processes of a node, or these.  Nobody is asked there before it is thawed.
sub freeze
{
	my ($self, $node, @pids) = @_;
	@pids = $self->processes($node) if !@pids;
	QuorumProcesses::suspend(@pids) if @pids == 1;
	kill 'STOP', @pids;
	$node->{frozen} = \@pids;
}

sub thaw
{
	my ($self, $node) = @_;
	kill 'CONT', @{ $node->{frozen} // [] };
	$node->{frozen} = undef;
}

# What a node has logged since $offset (see log_size).
sub log_since
{
	my ($self, $node, $offset) = @_;
	return PostgreSQL::Test::Utils::slurp_file($node->logfile, $offset // 0);
}

# A text in the node's log since $offset; waits for it.
sub wait_for_log
{
	my ($self, $node, $regexp, $offset) = @_;
	return $self->wait_until("log of $node->{quorum_name}: $regexp", sub {
		return $self->log_since($node, $offset) =~ $regexp;
	});
}

sub log_size
{
	my ($self, $node) = @_;
	return -s $node->logfile;
}

sub show_logs
{
	my ($self) = @_;

	for my $node ($self->nodes)
	{
		my $log = eval { PostgreSQL::Test::Utils::slurp_file($node->logfile) } // '';
		my @lines = split /\n/, $log;
		@lines = @lines[ -60 .. -1 ] if @lines > 60;
		diag("---- $node->{quorum_name}");
		diag($_) for @lines;
	}
	for my $witness (@{ $self->{witnesses} // [] })
	{
		diag("---- $witness->{quorum_name}");
		diag($_) for split /\n/, $witness->log_since;
	}
}

# Nothing of ours may stay.  One node after the other cannot be stopped: those that are
# left elect, and restart in place just when pg_ctl looks for their pid.
END
{
	my $status = $?;
	my (@postmasters, @pids);

	for my $cluster (@clusters)
	{
		$cluster->show_logs if !Test::More->builder->is_passing;
		for my $node ($cluster->nodes)
		{
			my $postmaster = $cluster->postmaster_pid($node) // 0;
			$node->{_pid} = undef;
			next if !QuorumProcesses::runs($postmaster);
			push @postmasters, $postmaster;
			push @pids, QuorumProcesses::of($postmaster);
		}
		$_->kill_all for @{ $cluster->{witnesses} // [] };
	}
	QuorumProcesses::end(\@postmasters, \@pids);
	$? = $status;
}

$SIG{INT} = $SIG{TERM} = sub { exit 1 };

1;
