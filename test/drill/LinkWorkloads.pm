# LinkWorkloads.pm
#	  The workloads of workloads.pl that move much data over a slow or long link.
#
# BenchWorkloads.pm describes the fields of a workload.  Each name ends with the kind of its rows.
package LinkWorkloads;

use strict;
use warnings;
use BenchWorkloads;
use File::Path ();
use QuorumNodes;
use Time::HiRes qw(time);

my $sample_megabytes = 8;    # far more than a compressor sees at a time
my %samples = (
	jsonb => <<'END',
WITH d AS (SELECT row_number() OVER (ORDER BY random()) AS n, description FROM pg_description LIMIT 4000)
SELECT jsonb_build_object('id', gen_random_uuid(), 'at', now() - random() * interval '30 days',
	'user', (random() * 1e6)::int, 'kind', (ARRAY['view', 'click', 'order', 'refund'])[1 + i % 4],
	'amount', round((random() * 500)::numeric, 2), 'session', md5((i / 5)::text)) AS event, description AS note
FROM generate_series(1, 30000) i JOIN d ON n = 1 + i % 4000 ORDER BY i
END
	random => <<'END');
SELECT string_agg(sha512((random() || ' ' || i)::bytea), '') AS bytes FROM generate_series(1, 8192 * 15) i GROUP BY i / 15
END

sub sql { my (@arguments) = @_; return BenchWorkloads::sql(@arguments) }
sub node { my ($cluster, $number) = @_; return ($cluster->nodes)[ $number - 1 ] }

sub limit
{
	my ($direction, $mbit, @numbers) = @_;
	QuorumNodes::network()->limit($_, $direction, $mbit) for @numbers;
	return;
}

sub create_sample
{
	my ($cluster, $rows) = @_;
	return sql($cluster, "CREATE TABLE sample AS $samples{$rows}", 'CREATE TABLE filler (LIKE sample)');
}

sub inserts
{
	my ($cluster, $factor) = @_;
	return ('INSERT INTO filler TABLE sample') x (1 + int(($factor // 1) * $cluster->{megabytes} / $sample_megabytes));
}

sub fill { my ($cluster, $factor) = @_; return sql($cluster, inserts($cluster, $factor)) }

sub reset_link_and_table
{
	my ($cluster) = @_;

	QuorumNodes::network()->heal;
	return sql($cluster, 'TRUNCATE filler');
}

# Return the seconds in which the third server receives the second half of its backlog.  The first half has TCP's slow start.
sub time_second_half
{
	my ($cluster) = @_;
	my $end = $cluster->query($cluster->{leader}, q{SELECT pg_current_wal_flush_lsn() - '0/0'});
	my @times;

	for my $position (int(($cluster->{backlog_start} + $end) / 2), $end)
	{
		BenchWorkloads::await_true($cluster, node($cluster, 3), "pg_last_wal_receive_lsn() - '0/0' >= $position");
		push @times, time();
	}
	return $times[1] - $times[0];
}

# "factor" multiplies the amount of data, for the faster links.
sub catch_up
{
	my (%link) = @_;

	return (
		before => sub {
			my ($cluster) = @_;

			# A standby begins its stream at the start of a segment.
			sql($cluster, 'SELECT pg_switch_wal()', 'CHECKPOINT');
			BenchWorkloads::await_replay($cluster);
			$cluster->{backlog_start} = $cluster->query($cluster->{leader}, q{SELECT pg_current_wal_lsn() - '0/0'});
			BenchWorkloads::stop($cluster, node($cluster, 3), 'fast');
			fill($cluster, $link{factor});
			limit('in', $link{mbit}, 3) if $link{mbit};
			QuorumNodes::network()->slow(@$_, $link{ms} / 2, 0, 0) for $link{ms} ? ([ 1, 3 ], [ 3, 1 ]) : ();
		},
		run => sub {
			my ($cluster) = @_;

			$cluster->start(node($cluster, 3));
			return $link{is_steady} ? time_second_half($cluster) : BenchWorkloads::await_replay($cluster);
		},
		note => sub {
			my ($cluster) = @_;
			return $cluster->query($cluster->{leader},
				q{SELECT 'compressed ' || compression_ratio FROM quorum.replication WHERE node = 'n3'});
		});
}

sub set_for_members
{
	my ($cluster, $name, $value) = @_;

	for my $node ($cluster->{extension} ? $cluster->nodes : ())
	{
		$cluster->query($node, $_) for "ALTER SYSTEM SET $name = $value", 'SELECT pg_reload_conf()';
	}
	return;
}

# Each insert commits by itself, unless $is_one_transaction is true.
sub bulk_load
{
	my ($mbit, $is_one_transaction) = @_;

	return (
		before => sub {
			set_for_members($_[0], 'quorum.stream_compression', 'on');
			limit('in', $mbit, 2, 3);
		},
		run => $is_one_transaction ? sub { sql($_[0], 'BEGIN', inserts(@_), 'COMMIT') } : \&fill,
		after => sub {
			reset_link_and_table(@_);
			set_for_members($_[0], 'quorum.stream_compression', 'DEFAULT');
		});
}

sub clone_command
{
	my ($cluster) = @_;
	return ($cluster->bin('pg_quorum'), qw(rejoin --clone -U postgres -D), node($cluster, 3)->{dir});
}

# Plain PostgreSQL takes a base backup and starts it, both for a join and for a clone.
sub copy
{
	my ($is_clone, $mbit) = @_;

	return (
		counts_commands => 1,
		prepare => sub { fill(@_); BenchWorkloads::write_token(@_) },
		before => sub { limit('out', $mbit, 1 .. 3) if $mbit },
		run => sub {
			my ($cluster) = @_;

			return BenchWorkloads::join_server($cluster) if !$is_clone || !$cluster->{extension};
			QuorumNodes::run_or_die(clone_command($cluster));
			return BenchWorkloads::await_replay($cluster);
		},
		after => sub {
			QuorumNodes::network()->heal;
			BenchWorkloads::remove_joiner(@_) if !$is_clone || !$_[0]{extension};
		});
}

# Return the seconds that one client needs for 1,000 commits, from a measurement of two seconds.
sub time_commits
{
	my ($cluster) = @_;
	my $script = "$cluster->{workspace}/commit.sql";

	QuorumNodes::write_file($script, '>', "INSERT INTO filler DEFAULT VALUES;\n");
	my $output =
	  QuorumNodes::run_or_die($cluster->bin('pgbench'), qw(-n -T 2 -f), $script, BenchWorkloads::conninfo($cluster));
	return $output =~ /^tps = ([\d.]+)/m ? 1000 / $1 : die "pgbench has printed no rate:\n$output\n";
}

# Commits wait for the second server, which sends 100 Mbit/s, and is being copied at up to $kilobytes a second.
sub commits_during_clone
{
	my ($kilobytes) = @_;

	return (
		prepare => \&fill,
		before => sub {
			set_for_members($_[0], 'quorum.clone_max_rate', $kilobytes);
			limit('out', 100, 2);
		},
		run => sub {
			my ($cluster) = @_;
			my ($source, $target) = (node($cluster, 2), node($cluster, 3));
			my @copy = (
				$cluster->bin('pg_basebackup'),
				'-D', $cluster->{joiner}{dir},
				qw(-c fast -N), ("-r$kilobytes") x !!$kilobytes,
				'-d', "host=$source->{host} port=$source->{port} user=postgres sslmode=require");

			BenchWorkloads::stop($cluster, $target, 'fast') if !$cluster->{extension};
			open(my $output, '-|', $cluster->{extension} ? clone_command($cluster) : @copy) or die "cannot copy: $!\n";
			BenchWorkloads::await_true($cluster, $source, 'backup_streamed > 5e6 FROM pg_stat_progress_basebackup');
			my $seconds = time_commits($cluster);
			$cluster->query($source, 'SELECT count(*) FROM pg_stat_progress_basebackup')
			  or die "the copy was too short\n";
			QuorumNodes::network()->heal;
			my @ignored = <$output>;
			close $output or die "the copy has failed\n";
			$cluster->start($target) if !$cluster->{extension};
			return $seconds;
		},
		after => sub {
			File::Path::remove_tree($_[0]{joiner}{dir});
			set_for_members($_[0], 'quorum.clone_max_rate', 'DEFAULT');
		});
}

# Return a workload for each kind of rows.  "prepare" runs once, when the tables exist.
sub with_rows
{
	my ($name, $kinds, %workload) = @_;
	my @workloads;

	for my $rows (split ' ', $kinds)
	{
		push @workloads,
		  {
			name => "${name}_$rows",
			is_large => 1,
			setup => sub { create_sample($_[0], $rows); $workload{prepare}->(@_) if $workload{prepare} },
			after => \&reset_link_and_table,
			cleanup => BenchWorkloads::statements('DROP TABLE sample, filler'),
			%workload
		  };
	}
	return @workloads;
}

our @all = (
	with_rows('catch_up_100mbit', 'jsonb random', catch_up(mbit => 100)),
	with_rows('load_100mbit', 'jsonb random', bulk_load(100, 1)),
	with_rows('batches_100mbit', 'jsonb random', bulk_load(100, 0)),
	with_rows('join_100mbit', 'jsonb random', copy(0, 100)),
	with_rows('clone_100mbit', 'jsonb random', copy(1, 100)),
	with_rows('catch_up_250ms', 'jsonb random', catch_up(ms => 250, is_steady => 1, factor => 2)),
	with_rows('catch_up_80ms', 'jsonb random', catch_up(ms => 80, factor => 2)),
	with_rows('catch_up_1gbit', 'jsonb random', catch_up(mbit => 1000, factor => 2)),
	with_rows('catch_up_local', 'jsonb random', catch_up(factor => 2)),
	with_rows('join_local', 'jsonb', copy(0, 0)),
	with_rows('commits_100mbit', 'random', before => sub { limit('out', 100, 2, 3) }, run => \&time_commits),
	with_rows('commits_clone', 'random', commits_during_clone(0)),
	with_rows('commits_clone_8mb', 'random', commits_during_clone(8192)));

1;
