# Test a cluster with a format 2 secret, which enables TLS on the quorum port and derives a separate key for
# each purpose.
#
# The witness has only its own key, which must be valid only for its quorum connections.  Malformed TLS
# handshakes and payloads are covered by test/fuzz/fuzz_tls.c.

use QuorumTest;
use Digest::SHA qw(hmac_sha256);
use QuorumQuery;
use QuorumTicket;
use QuorumWire;

my $proxy_role = 'quorum_members_log_in_by_this_name_with_the_session_of_a_client';
my $cluster = QuorumCluster->new('encrypted', nodes => 2);
my $secret = $cluster->secret;
my $leader = $cluster->leader;
my ($standby) = $cluster->followers;

# HKDF-SHA256 without salt (RFC 5869).
sub derive { my ($line, $purpose) = @_; return hmac_sha256("pg_quorum 2 $purpose\x01", hmac_sha256($line, '')) }
sub witness_line { return 'pgq2-witness:' . unpack 'H*', derive($_[0], 'witness port') }
sub counter { return $cluster->ask($leader, "SELECT $_[0] FROM quorum.transport") }

sub command { return join '', (run_within(60, 'pg_quorum', @_))[ 1, 2 ] }

# ---- the key of a witness ------------------------------------------------------------------

my $key = command('token', '--witness', '-D', $leader->data_dir);
is($key, witness_line($secret) . "\n", 'token --witness prints the witness key alone');

my $witness = $cluster->new_witness('w');
for my $given ([ 'that key', $key ], [ 'a whole token', command('token', '-D', $leader->data_dir) ])
{
	$witness->stop;
	unlink $witness->{secret_file}, "$witness->{directory}.token";
	append_to_file("$witness->{directory}.token", $given->[1]);
	local $witness->{more} = ["--token=\@$witness->{directory}.token"];
	ok($witness->start, "a witness starts with $given->[0]") or diag($witness->log_since);
	is(slurp_file($witness->{secret_file}), $key, '... and stores only its key');
}
$cluster->add_witness($witness);
$leader->safe_psql('postgres', 'CREATE TABLE t AS SELECT 1 AS id; CREATE ROLE app LOGIN REPLICATION');
$cluster->wait_for_followers;

# ---- connections that the quorum port rejects -----------------------------------------------

for my $case (
	[ 'the secret', $secret ],
	[ 'the member key', derive($secret, 'member port') ],
	[ 'the witness key', derive($secret, 'witness port') ])
{
	my $wire = QuorumWire->new(port => $leader->{quorum_port}, secret => $case->[1], node_id => 2, target => 1);
	$wire->handshake;
	is($wire->error, 'closed by the node', "a Hello in clear text gets no answer, even with $case->[0]");
}

my $timeouts = counter('timeouts');
my $stalled = QuorumWire->new(port => $leader->{quorum_port});
$stalled->challenge && $stalled->send_bytes("\x16\x03\x01\x01\x00\x01") || die $stalled->error;
ok($stalled->is_closed_by_node(30), 'a stalled TLS handshake is closed');
ok($cluster->seen_within(30, sub { counter('timeouts') > $timeouts }), '... as a timeout');

# ---- each derived key is valid for one purpose only -----------------------------------------

# Call quorum.settings_trial() as $role with a payload authenticated by $seal, and return the error, if any.
sub trial_error
{
	my ($role, $seal) = @_;
	my $session = $cluster->session($leader);
	$session->ask("SET SESSION AUTHORIZATION $role") if $role;
	my $pid = $session->ask('SELECT pg_backend_pid()');
	$session->ask("SELECT quorum.settings_trial('" . $seal->("$pid\n\twork_mem\t1\t5MB\n") . "')");
	my $error = $session->error;
	$session->ask('SELECT quorum.settings_trial(NULL)');
	return $error;
}

sub signed_with
{
	my ($with) = @_;
	return sub { QuorumTicket::sign($_[0], $with) }
}

my $refused = qr/only the leader of this cluster may test cluster-wide settings/;
is(trial_error(undef, signed_with(derive($secret, 'trial'))), '', 'a trial is accepted with its own key');
like(trial_error('app', signed_with(derive($secret, 'trial'))),
	$refused, "... but not from another role than the members'");
like(trial_error(undef, signed_with(derive($secret, $_))), $refused, "... nor with the $_ key")
  for 'witness port', 'ticket';
like(trial_error(undef, sub { QuorumTicket::seal($_[0], $secret) }),
	$refused, '... nor encrypted with the secret itself');

# Send a proxy authentication ticket signed with the key $with, and return the leader's log of the rejection.
sub ticket_error
{
	my ($with) = @_;
	my $size = $cluster->log_size($leader);
	my $ticket = QuorumTicket::sign(QuorumTicket::text(role => 'app'), $with);
	my $session = QuorumQuery::begin($leader->host, $leader->port, time() + 30);

	local $ENV{PGUSER} = $proxy_role;
	$session->answer(time() + 30, $_)
	  for QuorumQuery::startup('postgres'), 'd' . pack('N', 4 + length $ticket) . $ticket;
	$cluster->wait_for_log($leader, qr/The authentication ticket .*\n/, $size);
	return $cluster->log_since($leader, $size);
}

$leader->safe_psql('postgres', qq{SELECT 'CREATE ROLE $proxy_role' WHERE to_regrole('$proxy_role') IS NULL \\gexec});
like(
	ticket_error(derive($secret, 'ticket')),
	qr/created for another connection/,
	'a ticket with its own key passes authentication');
like(ticket_error(derive($secret, $_)), qr/not created with/, "... but not with the $_ key")
  for 'witness port', 'trial';

# The MAC that authenticates a replication connection covers both nodes' boot nonces, which a witness knows.  To
# read the nonces without TLS, temporarily add a format 1 secret.
my $plain = 'a second secret, of format 1';
my %identity;
for my $node ($leader, $standby)
{
	$cluster->write_secret($node, "$secret\n$plain");
	$cluster->reload($node);
	$identity{$node} = $cluster->wait_until(
		'the identity',
		sub {
			my $wire = QuorumWire->new(port => $node->{quorum_port}, secret => $plain, node_id => 1000);
			$wire->handshake;
			return $wire->{peer}{boot_nonce} && $wire->{peer};
		});
	$cluster->write_secret($node, $secret);
	$cluster->reload($node);
}

# Replay the standby's first quorum.stream_proof, with its MAC computed from the key $with.  Returns the
# leader's error message.
sub proof_error
{
	my ($with) = @_;
	my ($from, $to) = @identity{ $standby, $leader };
	my $claim = pack 'Q< L< L< Q< Q< Q<', $to->{system_identifier}, $from->{node_id}, $to->{node_id},
	  $from->{boot_nonce}, $to->{boot_nonce}, 1;

	local $ENV{PGOPTIONS} = "-c quorum.stream_proof=$from->{node_id}.1." . unpack 'H*',
	  hmac_sha256("pg_quorum stream\0$claim", $with);
	return (QuorumCluster::try_psql($leader, 'IDENTIFY_SYSTEM', replication => 'true'))[2];
}

like(
	proof_error(derive($secret, 'stream')),
	qr/has been used before/,
	'a stream proof with its own key passes authentication');
like(proof_error($_->[1]), qr/or with another secret/, "... but not with $_->[0]")
  for [ 'the witness key', derive($secret, 'witness port') ], [ 'the line of a witness', witness_line($secret) ],
  [ 'the secret itself', $secret ];

# ---- a failover with the vote of the witness -----------------------------------------------

$cluster->kill_all($leader);
is($cluster->wait_for_leader(not => $leader), $standby, 'the witness votes over TLS');
is($cluster->ask($standby, 'SELECT count(*) FROM t'), '1', '... and the data is there');
($leader, $standby) = ($standby, $leader);
$cluster->start($standby);
$cluster->wait_for_followers;

# ---- unusable secret files -----------------------------------------------------------------

for my $case (
	[ 'a truncated secret', substr($secret, 0, -1), qr/the cluster secret is malformed/ ],
	[ 'a witness key', witness_line($secret), qr/contains a witness key/ ])
{
	my $size = $cluster->log_size($standby);
	$cluster->write_secret($standby, $case->[1]);
	$cluster->reload($standby);
	ok($cluster->wait_for_log($standby, $case->[2], $size), "a server refuses $case->[0]");
}

# ---- a revoked key -------------------------------------------------------------------------

# Replace the secret manually on the servers, but not on the witness.  One step also tests a quoted secret.
my $next = 'pgq2-secret:' . '6b' x 32;
for my $lines ("$secret\n$next", "\"$next\"\n$secret", $next)
{
	for my $node ($standby, $leader)
	{
		my $loaded = $cluster->ask($node, 'SELECT pg_conf_load_time()');
		$cluster->write_secret($node, $lines);
		$cluster->reload($node);
		$cluster->wait_until('the reload', sub { $cluster->ask($node, 'SELECT pg_conf_load_time()') ne $loaded });
	}
}
$cluster->wait_for_answer('the witness is disconnected',
	$leader, q{SELECT reachable FROM quorum.members WHERE name = 'w'}, 'f');
pass('a link whose key was revoked is closed');
is($cluster->ask($cluster->leader, 'INSERT INTO t VALUES (2) RETURNING id', timeout => 60),
	'2', '... and the servers continue with the new one');

$witness->stop;
$cluster->leader->safe_psql('postgres', q{SELECT quorum.remove_member('w')});
my $size = $witness->log_size;
$witness->start;
$cluster->wait_until('the witness is told',
	sub { $witness->log_since($size) =~ /this witness was removed from the cluster/ });
pass('a removed node with a former key learns that it was removed (M8)');

done_testing();
