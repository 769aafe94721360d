# QuorumArchive.pm
#	  A WAL archive for tests, with a helper for point-in-time recovery.  Its archive_command fails if a file is
#	  already archived with different contents.
package QuorumArchive;

use strict;
use warnings;
use Carp;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More ();

my $restored = 0;

sub new
{
	my ($class) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	my $self = bless { dir => $dir, command => "$dir/archive.sh", files => "$dir/files" }, $class;

	mkdir $self->{files} or croak "$self->{files}: $!";
	open(my $out, '>', $self->{command}) or croak "$self->{command}: $!";
	print $out <<"EOS";
#!/bin/sh
# archive.sh PATH NAME
test ! -e $dir/closed || exit 1
if test -e "$self->{files}/\$2"
then
	cmp -s "\$1" "$self->{files}/\$2" && echo "\$2" >>$dir/again && exit 0
	echo "\$2" >>$dir/refused
	exit 1
fi
cp "\$1" "$dir/\$\$" && mv "$dir/\$\$" "$self->{files}/\$2"
EOS
	close $out or croak "$self->{command}: $!";
	chmod 0700, $self->{command};
	return $self;
}

# Return the settings that make a cluster archive here and recycle its WAL early.
sub conf
{
	my ($self, $mode) = @_;
	$mode //= 'on';
	return <<"EOC";
archive_mode = $mode
archive_command = '$self->{command} "%p" "%f"'
min_wal_size = 2MB
max_wal_size = 4MB
autovacuum = off
EOC
}

# Return the settings that make members restore from this archive, and limit the WAL retained by slots.
sub reading
{
	my ($self) = @_;
	return <<"EOC";
quorum.restore_command = 'echo %f >>"$self->{dir}/asked"; cp "$self->{files}/%f" %p'
max_slot_wal_keep_size = 2MB
EOC
}

sub initdb { return ['--wal-segsize=1'] }

# Make archive_command fail until open_again() is called.
sub shut { PostgreSQL::Test::Utils::append_to_file("$_[0]{dir}/closed", '') }
sub open_again { unlink "$_[0]{dir}/closed" }

sub has { return -e "$_[0]{files}/$_[1]" }

sub lines
{
	my ($self, $name) = @_;
	open(my $in, '<', "$self->{dir}/$name") or return ();
	chomp(my @lines = <$in>);
	return @lines;
}

sub refused { return $_[0]->lines('refused') }
sub again { return $_[0]->lines('again') }
sub asked { return $_[0]->lines('asked') }

# Test that the archive soon has all files that wanted() returns.
sub is_complete
{
	my ($self, $cluster, $leader, $what) = @_;
	my @missing = $self->wanted($leader);
	my $has_all = sub {
		return !(@missing = grep { !$self->has($_) } @missing);
	};

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return Test::More::ok(scalar eval { $cluster->wait_until($what, $has_all, 30) }, $what)
	  || Test::More::diag("missing: @missing");
}

# Return the names of all archived segments, sorted by segment number regardless of timeline.
sub segments
{
	my ($self) = @_;
	my @names =
	  sort { substr($a, 8) cmp substr($b, 8) } grep { /^[0-9A-F]{24}$/ } map { s{.*/}{}r } glob "$self->{files}/*";
	return @names;
}

# Stop the standby $late, and write WAL until the segments that it needs exist only in the archive.  The
# optional callback $then runs after the stop and returns the current leader.  Returns the names of the complete
# segments that the standby has missed.
sub misses
{
	my ($self, $cluster, $leader, $late, $then) = @_;
	my $first = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_lsn())');

	$cluster->wait_for_replay($late);
	$late->stop('fast');
	$leader = $then->() if $then;
	$cluster->wait_until(
		'the WAL that it needs is gone',
		sub {
			$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1); SELECT pg_switch_wal(); CHECKPOINT');
			my ($next) = grep { substr($_, 8) gt substr($first, 8) } $self->segments;
			return $next && !grep { -e $leader->data_dir . "/pg_wal/$_" } $first, $next;
		});
	my $last = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_lsn())');
	$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1); SELECT pg_switch_wal()');
	$cluster->wait_until("$last in the archive", sub { return $self->has($last) });
	return grep { substr($_, 8) gt substr($first, 8) } $self->segments;
}

# Return the files that recovery needs to get from the oldest archived segment to the end of $leader's WAL.
#
# In an empty segment, pg_switch_wal() does nothing and returns the segment's start, which pg_walfile_name()
# assigns to the previous segment only before PostgreSQL 17.  The query therefore subtracts one byte.
sub wanted
{
	my ($self, $leader) = @_;
	my $answer = $leader->safe_psql(
		'postgres', q{SELECT pg_walfile_name(pg_switch_wal() - 1),
		(SELECT setting::int8 * CASE unit WHEN 'B' THEN 1 ELSE 8192 END FROM pg_settings WHERE name = 'wal_segment_size')});
	my ($last, $size) = split /\|/, $answer;
	my $timeline = hex substr $last, 0, 8;
	my $path = sprintf '%s/pg_wal/%08X.history', $leader->data_dir, $timeline;
	my $history = $timeline == 1 ? '' : PostgreSQL::Test::Utils::slurp_file($path);
	my @wanted = map { sprintf '%08X.history', $_ } 2 .. $timeline;
	my $number = sub { return $_[0] * (2**32 / $size) + $_[1] };
	my ($segment) =
	  sort { $a <=> $b } map { /^[0-9A-F]{8}([0-9A-F]{8})([0-9A-F]{8})$/ ? $number->(hex $1, hex $2) : () }
	  map { s{.*/}{}r } glob "$self->{files}/*";

	my ($tli, $end);
	while ($history =~ m{^(\d+)\t([0-9A-F]+)/([0-9A-F]+)\t}mg)
	{
		($tli, $end) = ($1, $number->(hex $2, int(hex($3) / $size)));
		push @wanted, name($tli, $segment++, $size) while $segment < $end;
	}
	$end = $number->(hex(substr $last, 8, 8), hex substr $last, 16);
	push @wanted, name($timeline, $segment++, $size) while $segment <= $end;
	return @wanted;
}

sub name
{
	my ($timeline, $segment, $size) = @_;
	my $in_file = 2**32 / $size;
	return sprintf '%08X%08X%08X', $timeline, int($segment / $in_file), $segment % $in_file;
}

# Restore $backup as a server without pg_quorum, and return the server once archive recovery has ended.
# $settings specifies the recovery target.
sub restore
{
	my ($self, $from, $backup, $settings) = @_;
	my $node = PostgreSQL::Test::Cluster->new('restored_' . ++$restored);

	$node->init_from_backup($from, $backup);
	PostgreSQL::Test::Utils::system_or_bail('rm', '-rf', map { $node->data_dir . "/$_" } 'pg_quorum', 'standby.signal');
	PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/recovery.signal', '');
	$node->append_conf('postgresql.conf', <<"EOC");
port = @{[ $node->port ]}
shared_preload_libraries = ''
synchronous_standby_names = ''
archive_mode = off
restore_command = 'cp "$self->{files}/%f" "%p"'
recovery_target_action = promote
$settings
EOC
	PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/postgresql.auto.conf',
		"synchronous_standby_names = ''\n");
	$node->start;
	$node->poll_query_until('postgres', 'SELECT NOT pg_is_in_recovery()') or croak 'recovery does not end';
	return $node;
}

1;
