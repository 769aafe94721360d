# QuorumLagReports.pm
#	  Read the replication lag from every interface that reports it: SQL, HTTP and the pg_quorum command.
#
# Each function returns a list of reports: { source, member, bytes, seconds }. An unknown value is undef, and a
# field that the source does not provide is absent.  "rounded" is set if the source rounds its values.  The list
# is empty if the member does not respond.
package QuorumLagReports;

use strict;
use warnings;

use IPC::Run ();
use JSON::PP;
use QuorumHttp;

my %unit = (bytes => 1, kB => 2**10, MB => 2**20, GB => 2**30, ms => 0.001, s => 1, min => 60);

my $query = <<'SQL';
SELECT 'quorum.members', name, lag_bytes, extract(epoch FROM lag_interval) FROM quorum.members
UNION ALL SELECT 'lag(name)', name, quorum.lag(name), extract(epoch FROM quorum.lag_interval(name)) FROM quorum.members
UNION ALL SELECT 'data_age', name, NULL, extract(epoch FROM data_age) FROM quorum.members WHERE data_age IS NOT NULL
UNION ALL SELECT 'lag()', name, quorum.lag(), extract(epoch FROM quorum.lag_interval()) FROM quorum.members WHERE is_self AND pg_is_in_recovery()
UNION ALL SELECT 'largest', name, quorum.lag(), extract(epoch FROM quorum.lag_interval()) FROM quorum.members
	WHERE kind = 'voter' AND NOT is_self AND NOT pg_is_in_recovery()
UNION ALL SELECT 'quorum.replication', m.name, NULL, extract(epoch FROM u.replay_lag) FROM quorum.members m, quorum.get_upstream() u WHERE is_self
SQL

# Read the lag from the SQL views and functions.  On a primary, quorum.lag() without an argument is the maximum
# over all voters, so it is returned once for each voter, with the source "largest".
sub from_sql
{
	my ($cluster, $node) = @_;
	my @reports;

	for my $row (split /\n/, $cluster->ask($node, $query) // '')
	{
		my ($source, $member, $bytes, $seconds) = map { $_ eq '' ? undef : $_ } split /\|/, $row, -1;
		push @reports,
		  {
			source => $source,
			member => $member,
			seconds => $seconds,
			$source =~ /data_age|replication/ ? () : (bytes => $bytes)
		  };
	}
	return @reports;
}

sub from_metrics
{
	my ($node, @members) = @_;
	my ($status, $page) = http_get($node, '/metrics');
	return if $status != 200;
	my %value = $page =~ /^pg_quorum_member_(\w+\{member="\w+"\}) (\S+)$/mg;

	return map {
		my $age = $value{qq{data_age_seconds{member="$_"}}};
		(   {
				source => 'metrics',
				member => $_,
				bytes => $value{qq{lag_bytes{member="$_"}}},
				seconds => $value{qq{lag_seconds{member="$_"}}}
			},
			defined $age ? { source => 'data age metric', member => $_, seconds => $age } : ())
	} @members;
}

# Query the HTTP health checks that take a lag limit.  Each check that passes yields an upper bound on the lag.
sub from_health_checks
{
	my ($node) = @_;
	my %limits = (
		'/replica?lag=1s' => { seconds => 1 },
		'/replica?lag=16kB' => { bytes => 16_384 },
		'/readiness?lag=1s' => { seconds => 1 });

	return map { +{ source => $_, member => $node->{quorum_name}, is_limit => 1, %{ $limits{$_} } } }
	  grep { http_status($node, $_) == 200 } sort keys %limits;
}

sub from_cluster_json
{
	my ($node) = @_;
	my ($status, $body) = http_get($node, '/cluster');
	return if $status != 200;

	return map {
		+{
			source => '/cluster',
			member => $_->{name},
			bytes => $_->{replay_lag} eq 'unknown' ? undef : $_->{replay_lag}
		}
	  }
	  grep { exists $_->{replay_lag} } @{ decode_json($body)->{members} };
}

sub from_status_page
{
	my ($node) = @_;
	my (undef, $page) = http_get($node, '/status');
	my %cell = ($page // '') =~ m{role="rowheader">(\w+)<small>.*?data-name="Behind">(.*?)</td>}g;
	my @reports;

	for my $member (grep { $cell{$_} !~ /the leader|has no data/ } sort keys %cell)
	{
		my ($size, $size_unit) = $cell{$member} =~ /([\d.]+) (bytes|[kMG]B)\b/;
		my ($time, $time_unit) = $cell{$member} =~ /([\d.]+) (ms|s|min)\b/;

		push @reports,
		  {
			source => 'status page',
			member => $member,
			rounded => 1,
			bytes => $size_unit && $size * $unit{$size_unit},
			$time_unit ? (seconds => $time * $unit{$time_unit}) : ()
		  };
	}
	return @reports;
}

sub _run_command
{
	my ($node, @arguments) = @_;

	IPC::Run::run(
		[ $node->installed_command('pg_quorum'), @arguments, '--timeout=1', '-d', $node->connstr('postgres') ],
		'<', \'', '>', \my $out, '2>', \my $err, IPC::Run::timeout(120));
	return $out;
}

sub from_status_command
{
	my ($node) = @_;
	my $status = eval { decode_json(_run_command($node, 'status', '--json')) } // {};

	return
	  map { +{ source => 'status', member => $_->{name}, bytes => $_->{lag_bytes}, seconds => $_->{lag_seconds} } }
	  @{ $status->{members} // [] };
}

sub from_check_command
{
	my ($node) = @_;
	my %bytes = _run_command($node, 'check') =~ /(\w+) is streaming, (\d+|\?) bytes behind/g;

	return
	  map { +{ source => 'check', member => $_, bytes => $bytes{$_} eq '?' ? undef : $bytes{$_} } } sort keys %bytes;
}

1;
