# Test that a rejected join or switchover reports the real reason, without misleading hints.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command_output command_or_bail);

# With this long lease, the leader still considers the killed member reachable when the switchover below begins.
my @slow = (@settings, '--set=quorum.lease_duration=6000', '--set=quorum.heartbeat_interval=100');
command_or_bail('init', '--initdb', '--allow=127.0.0.1/32', place(1), @slow, "--token-file=$token");
command_or_bail('join', place($_), @slow, "\@$token") for 2, 3;
command_or_bail('set', "n$_", "--zone=z$_", '-D', directory(1)) for 1 .. 3;
command_or_bail('survive', 'zone', '-D', directory(1));

my ($rc, $said) = command_output('join', place(4), @slow, "\@$token");
like($said, qr/member "n4" has no zone/, 'a join is refused for a missing zone');
unlike($said, qr/must be able to connect to this server's quorum port/, '... and does not blame the address');

kill_node(3);
($rc, $said) = command_output('switchover', '--to=n3', '-D', directory(1));
is($rc, 1, 'a switchover to a member that has just died is refused');
like($said, qr/member "n3" is unreachable, so it cannot become the leader/, '... for that reason');
unlike($said, qr/switchover_check/, '... and does not offer to skip the check');
is(leader(), 1, '... and the leader serves on');

done_testing();
