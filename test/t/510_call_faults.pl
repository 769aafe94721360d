# Test that a failed system call is not taken for an answer, and that the member recovers without an operator.
#
# Every matching call site fails once.  511_call_fault_sweep.pl tries the other sites.

use QuorumTest;
use QuorumByCommand;
use QuorumCallFaults;

plan skip_all => 'the shim needs glibc 2.35' if !QuorumCallFaults::is_supported();

sub survives
{
	my ($scenario, $fault, $name) = @_;
	my ($problem, @failed) = QuorumCallFaults::trial($scenario, $fault);

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is($problem || (@failed ? '' : 'no call has failed'), '', $name);
}

# Use a trial for each site, where a second failure would hide the effect of the first.
sub survives_each
{
	my ($scenario, $call, $name) = @_;
	my @sites = grep { /^\Q$call\E / } QuorumCallFaults::list_sites($scenario);
	my ($problem, $reached) = ('', 0);

	note scalar(@sites) . " sites: $call";
	for my $site (@sites)
	{
		($problem, my @failed) = QuorumCallFaults::trial($scenario, $site);
		last if $problem;
		$reached += @failed;
	}

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is($problem || ($reached ? '' : 'no call has failed'), '', $name);
}

survives_each('settings', 'open postgresql.auto.conf', 'an unreadable postgresql.auto.conf keeps its settings');
survives('settings', 'open pg_hba.conf *', 'an access rule is removed once pg_hba.conf can be read');
survives('settings', 'write quorum_settings* *', 'a change is applied once it can be saved');
survives_each('start', 'read N', 'a read error at a start removes no WAL');
survives('start', 'read state *', 'a member takes part once its state can be read');
survives('promotion', 'opendir pg_wal *', 'a promotion that cannot list pg_wal leaves no gap in the archive');
survives_each('rewind', 'stat backup_label', 'a rewind keeps its backup_label');
survives('rotation', 'read pgpass *', 'a read error keeps the other lines of the password file');

survives(
	sub {
		my ($standby) = QuorumCallFaults::standbys();
		my $leader = QuorumCallFaults::current_leader();
		my $offset = length log_of($standby);

		QuorumCallFaults::arm('write quorum_settings* *', 1);
		QuorumCallFaults::change_settings();
		is(ask($leader, q{SELECT quorum.settings_set('work_mem', '5MB')}),
			undef, 'a leader that has not saved a change rejects the next one');
		ask($leader, 'CHECKPOINT');
		wait_until('replay to stop at the checkpoint',
			sub { log_of($standby, $offset) =~ /WAL replay is suspended: .*quorum_settings/ });
		QuorumCallFaults::write_rows();
		ask($standby, 'CHECKPOINT');
		QuorumCallFaults::crash($standby);
		QuorumCallFaults::disarm();
		QuorumCallFaults::start($standby);
		QuorumCallFaults::wait_for_settings();
	},
	undef,
	'an unsaved change survives a restartpoint and a crash');

# Damage the last record that the first segment of a timeline has copied from its parent.
sub damage_before_fork
{
	my ($member, $segment) = @_;
	my ($fork) = slurp_file($segment =~ s/.{16}$/.history/r) =~ m{/([0-9A-F]+)\t.*\n\z};

	open(my $file, '+<', $segment) or die "$segment: $!\n";
	seek($file, hex($fork) % (1024 * 1024) - 16, 0);
	print $file 'damaged!';
	return close $file;
}

is((QuorumCallFaults::trial('start', \&damage_before_fork))[0], '', 'damage before a fork removes no later WAL');
like(join('', map { log_of($_) } 1 .. 3), qr/repaired the first WAL segment of timeline/, '... and is repaired');

sub add_lost_found
{
	my ($member) = @_;

	for my $parent (map { glob directory($member) . "/$_" } qw(. pg_wal pg_tblspc/*))
	{
		mkdir("$parent/lost+found", 0) or die "$parent: $!\n";
	}
	return;
}

is((QuorumCallFaults::trial('start', \&add_lost_found))[0], '', 'an unreadable lost+found stops no start');

done_testing();
