#!/usr/bin/perl
# run.pl
#	  Runs the commands of README.md and docs/*.md on isolated hosts, and compares their output with what the
#	  pages show.  Prints TAP.
#
# usage, as root: run.pl [PAGE[#ANCHOR] …]	for example: run.pl backup.md
#        run.pl --check       only verify that every block is tested or marked; needs no root
#        LOG=1                show the commands and their output
#        SHOTS=1              regenerate the light and dark screenshots in docs/images
#        LAYERS=DIRECTORY:/   overlay layers of the hosts' root file system
#        STANDBY=1            make alpha, where most commands run, a standby.  Output is not compared,
#                             and SQL that needs the leader is repeated there
#
# Each host is a set of namespaces with a temporary overlay of this machine's files, and without an external
# network (test/deploy/packages/hosts.sh).  stages.txt lists the prerequisites of each page.
# QuorumPageBlocks.pm parses the code blocks, and QuorumPageMarks.pm checks those that are not run here.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../../perl";
use File::Temp ();
use IO::Handle ();
use POSIX ();
use QuorumNet ();
use QuorumPageBlocks qw(blocks has_commands read_file typed);
use QuorumPageMarks qw(check_block print_untyped_blocks);
use Time::HiRes qw(time);

my $limit = 180;    # time limit for one command in seconds, generous for busy machines
my @names = qw(alpha beta gamma delta);
my ($count, $failed) = (0, 0);
my ($work, %terminals, %running);
my $started = 0;
my $check_only = "@ARGV" eq '--check' && shift @ARGV;
chdir "$FindBin::RealBin/../../.." or die "$!\n";
$| = 1;

# ---- Re-execute in private namespaces --------------------------------------------------------

if (!$ENV{QUORUM_PAGES} && !$check_only)
{
	if (defined(my $why = QuorumNet::missing())) { print "1..0 # SKIP $why\n"; exit 0 }
	$ENV{QUORUM_PAGES} = 1;
	chomp($ENV{SOURCES} = `pwd`);
	chomp($ENV{PG_BINDIR} = `\${PG_CONFIG:-pg_config} --bindir`);
	$ENV{NEWER} = (`$ENV{PG_BINDIR}/pg_config --version` =~ /(\d+)/)[0] + 1;    # see newer.sh
	$work = File::Temp::tempdir('pg_quorum-pages-XXXXXX', TMPDIR => 1);
	my $status = system(
		qw(setpriv --pdeathsig KILL unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc --propagation private),
		$^X, $0, $work, @ARGV);
	rmdir $work;
	exit($status != 0);
}
$work = shift @ARGV;

# ---- hosts -----------------------------------------------------------------------------------

sub hosts
{
	return system('sh', '-euc', ". test/deploy/packages/hosts.sh; work=\$1; shift; $_[0]",
		'sh', "$work/hosts", @_[ 1 .. $#_ ]) == 0;
}

sub open_hosts
{
	system('mount', '-t', 'tmpfs', '-o', 'size=6g', 'pages', $work) == 0 or die "no file system at $work\n";
	hosts('open_network "$work"; for name; do number=$((${number:-0} + 1)); add_host $name $number; done', @names)
	  or die "no network\n";
	return;
}

sub process_1
{
	my ($name) = @_;
	my $pid = read_file("$work/hosts/$name.pid") + 0;
	return (split ' ', read_file("/proc/$pid/task/$pid/children"))[0];
}

# Create a host's private directories, and return their mount list.  They are prepared under $work, so that
# this script never writes to or deletes a system path of the real machine.
sub volumes
{
	my ($name, $path) = @_;
	my $here = "$work/volumes/$name." . ++$started;    # unique, because an earlier host's directory may still be in use
	system('sh', '-euc', <<'END', 'sh', $here, $FindBin::RealBin, $ENV{PG_BINDIR}) == 0 or die "$here\n";
mkdir -p "$1"
cd "$1"
install -d -m 1777 ../shared
install -d -o postgres home server clusters run/postgresql
install -d -m 1777 tmp
install -d profile bin
install -m 755 "$2/sudo.sh" bin/sudo
install -m 755 "$2/apt-get.sh" bin/apt-get
ln -s "$3/pg_config" bin/pg_config
END
	open(my $out, '>', "$here/profile/pages.sh") or die "$here: $!\n";
	print $out "export SOURCES=$ENV{SOURCES} NEWER=$ENV{NEWER} WERROR=1 COPT=", quoted($ENV{COPT} // ''), "\n",
	  $path ? "PATH=$ENV{PG_BINDIR}:\$PATH\n" : '';
	close $out or die "$here: $!\n";
	return join ' ', "$work/volumes/shared:/shared",
	  map { "$here/$_" }
	  qw(home:/var/lib/postgresql server:/srv/pg clusters:/etc/postgresql run:/run tmp:/tmp
	  profile:/etc/profile.d bin:/usr/local/bin);
}

# Start a fresh host whose PID 1 reaps orphans.  If $path is true, login shells have PostgreSQL in their PATH.
sub start_host
{
	my ($name, $path) = @_;

	end_host($name);
	hosts(
		'start_host "$1" "${LAYERS:-/}" "$2" perl -e "\$SIG{CHLD} = q(IGNORE); sleep 1000 while 1"; wait_until 20 "$1 runs" on "$1" true >/dev/null',
		$name,
		volumes($name, $path)) or die "$name does not start\n";
	$running{$name} = 1;
	return;
}

sub end_host
{
	my ($name) = @_;

	return if !delete $running{$name};
	kill 'KILL', process_1($name);
	delete @terminals{ grep { /^$name / } keys %terminals };
	1 while waitpid(-1, POSIX::WNOHANG()) > 0;

	# Delete the host's data to save space.  Ignore errors, because a dying process may still create files.
	system('sh', '-c', 'rm -rf --one-file-system "$1".* 2>/dev/null', 'sh', "$work/volumes/$name");
	return;
}

# ---- terminals -------------------------------------------------------------------------------

# Return the user's persistent login shell on a host, so that shell state carries over between commands.
sub terminal
{
	my ($host, $user) = @_;

	return $terminals{"$host $user"} //= do
	{
		pipe(my $read, my $in) or die "pipe: $!\n";
		pipe(my $out, my $write) or die "pipe: $!\n";
		my $target = process_1($host);
		die "$host has no system of its own\n" if !$target || !-e "/proc/$target/root/etc/pg_quorum-host";
		defined(my $pid = fork()) or die "fork: $!\n";
		if ($pid == 0)
		{
			close $_ for $in, $out;
			POSIX::setsid();
			open(STDIN, '<&', $read);
			open(STDOUT, '>&', $write);
			open(STDERR, '>&', $write);
			delete @ENV{ grep { !/^(?:PATH|LANG|TERM)$/ } keys %ENV };
			{
				no warnings 'exec';
				exec(
					'nsenter', '--target', $target,
					qw(--mount --uts --ipc --net --pid --root --wd su -),
					$user =~ s/ .*//r)
			}
			POSIX::_exit(127);
		}
		$in->autoflush(1);
		{ in => $in, out => $out, name => "$host $user", said => '' };
	};
}

# Run commands in a terminal.  Returns a description of the first failure (or undef), and the output.
sub type
{
	my ($terminal, $text) = @_;
	my $end = 'typed-' . ++$terminal->{count};
	my $until = time() + $limit;

	print { $terminal->{in} } "trap 'echo \"failed-\$?: \$BASH_COMMAND\"' ERR\n$text\necho $end\n";
	while ($terminal->{said} !~ /^$end\n/m)
	{
		vec(my $ready = '', fileno $terminal->{out}, 1) = 1;
		my $left = $until - time();
		return ("no answer within $limit s", $terminal->{said}) if $left < 0 || !select($ready, undef, undef, $left);
		sysread($terminal->{out}, $terminal->{said}, 65536, length $terminal->{said})
		  or return ('the shell has ended', $terminal->{said});
	}
	(my $said, $terminal->{said}) = split /^$end\n/m, $terminal->{said}, 2;
	$said =~ s/\r+\n?/\n/g;    # a progress line is overwritten after a carriage return
	my ($bad) = $said =~ /^(failed-.*)/m;
	print map { "# $terminal->{name}: $_\n" } split /\n/, "$text\n$said" if $ENV{LOG};
	return ($bad, $said);
}

# Start commands in a separate terminal, without waiting.  Their output goes to /tmp/beside.log on the host.
sub type_beside
{
	my ($host, $user, $text) = @_;
	my $terminal = terminal($host, "$user beside " . keys %terminals);
	print { $terminal->{in} } "exec >/tmp/beside.log 2>&1\n$text\n";
	return;
}

sub quoted { return "'" . ($_[0] =~ s/'/'\\''/gr) . "'" }

# ---- output ----------------------------------------------------------------------------------

# Normalize an output line for comparison, by masking numbers and column widths, which vary between runs.
sub pattern
{
	my ($line) = @_;
	$line =~ s/\s+/ /g;
	$line =~ s/^ | $//g;
	$line =~ s/-{2,}/--/g;
	$line =~ s/[#.]{10} //g;
	$line =~ s/(?:\b|(?<=\s))[\w:.\/+-]*\d[\w:.\/+-]*(?: (?:B|kB|MB|GB|ms|s)\b)?/0/g;
	$line =~ s/\bnow\b/0/g;
	return $line;
}

# Return the first line of the page's output ($shown) that is missing or out of order in the actual output
# ($said).
sub missing_line
{
	my ($shown, $said) = @_;
	# Piped answers are not echoed.  Remove them from the expected output, and end the actual line after each
	# prompt.
	$shown =~ s/^(.*\[y\/N\]|.*type the name .*:) \S+$/$1/mg;
	$said =~ s/(\[y\/N\]|type the name [^:\n]*:) /$1\n/g;
	my @said = map { pattern($_) } split /\n/, $said;

	for my $line (split /\n/, $shown)
	{
		next if $line =~ /^\s*(?:…\s*)?$/;
		my $wanted = join '.*', map { quotemeta } split /…/, pattern($line), -1;
		shift @said while @said && $said[0] !~ /^$wanted$/;
		return $line if !@said;
		shift @said;
	}
	return;
}

# ---- stages ----------------------------------------------------------------------------------

# Parse stages.txt into %stages: page or page#anchor => { do => [ [ verb, block text, argument ] … ] }.
my (%stages, @pages);
for (split /\n/, read_file("$FindBin::RealBin/stages.txt"))
{
	next if /^\s*(?:#.*)?$/;
	if (/^(\S+)(?: (.*))?$/)
	{
		push @pages, $1;
		$stages{$1} = {
			hosts => [ grep { !/^(?:cluster|plain|discard)$/ } split ' ', $2 // '' ],
			map { $_ => 1 } split ' ', $2 // ''
		};
	}
	elsif (/^\t(\w+) (.*?)(?: :: (.*))?$/) { push @{ $stages{ $pages[-1] }{do} }, [ $1, $2, $3 // '' ] }
	else { die "stages.txt: $_\n" }
}

# Return the name of a block's stage: the nearest preceding heading that has one, or otherwise the page.
sub stage_name
{
	my ($page, $block) = @_;
	return (grep { $stages{$_} } reverse map { "$page#$_" } @{ $block->{anchors} })[0] // $page;
}

sub stage_blocks
{
	my ($name) = @_;
	my $page = $name =~ s/#.*//r;
	return grep { stage_name($page, $_) eq $name } blocks($page);
}

# Return the stage's entries with this verb that match the block.  "=TEXT" must match the entire block.
sub orders
{
	my ($stage, $verb, $text) = @_;
	return
	  grep { $_->[0] eq $verb && ($_->[1] =~ /^=(.*)/ ? $text eq "$1\n" : index($text, $_->[1]) >= 0) }
	  @{ $stage->{do} };
}

# Apply the stage's "write TEXT :: OTHER" substitutions to a block.  An appended ":: BLOCK" restricts one to
# the blocks that contain BLOCK.
sub written
{
	my ($stage, $text) = @_;
	my $page = $text;

	for my $order (orders($stage, 'write', $text))
	{
		my ($other, $block) = split / :: /, $order->[2];
		$text =~ s/\Q$order->[1]\E/$other =~ s{\\n}{\n}gr/ge if !defined $block || index($page, $block) >= 0;
	}
	return $text;
}

sub order_command
{
	my ($order) = @_;
	my ($bad, $said);
	for my $command (typed($order->[2]))
	{
		($bad, $said) = run_command(@$command);
		return "before it: $command->[2]\n$said" if $bad;
	}
	return;
}

sub run_command
{
	my ($host, $user, $text, $shown) = @_;
	my @answers = $shown =~ /^(?:.*\[y\/N\]|.*type the name .*:) (\S+)$/mg;

	if ($user eq 'psql' || $text =~ /^psql /)
	{
		my $psql = $user ne 'psql' ? $text : "psql -X -v ON_ERROR_STOP=1 -d postgres <<'typed-sql'\n$text\ntyped-sql";
		my ($bad, $said) = type(terminal($host, $user eq 'psql' ? 'postgres' : $user), $psql);
		return $ENV{STANDBY} && $said =~ /read-only transaction|recovery is in progress|(?:on|not) the leader/
		  ? type(terminal(leader(), 'postgres'), $psql)
		  : ($bad, $said);
	}
	# The answers are not echoed after the questions, so the output may end in the middle of a line.
	$text = sprintf "printf '%s\\n' | script -qec %s /dev/null", join('\n', @answers), quoted("trap echo EXIT; $text")
	  if @answers;
	return type(terminal($host, $user), $text);
}

sub leader
{
	for my $name (sort keys %running)
	{
		my ($bad, $said) = type(terminal($name, 'postgres'),
			'psql -XAtd postgres -c "SELECT \'leads\' WHERE NOT pg_is_in_recovery()" 2>&1 || :');
		return $name if $said =~ /^leads$/m;
	}
	return 'alpha';
}

# With STANDBY=1, move the leader away from alpha.  This runs before each block, because blocks can change the
# leader.  Failures are ignored, because the page may not have a working cluster at this point.
sub follow_another
{
	my ($stage) = @_;
	return if !$ENV{STANDBY} || !$running{alpha} || leader() ne 'alpha';
	my $ready =
	  $stage->{cluster}
	  ? 'healthy; pg_quorum switchover -D /srv/pg --to=beta'
	  : 'pg_quorum status -D /srv/pg | grep " leader alpha, .* [2-9] voters" && pg_quorum switchover -D /srv/pg';
	type(
		terminal('alpha', 'postgres'),
		"healthy() { for i in \$(seq 100); do pg_quorum status -D /srv/pg && break; sleep 0.3; done; }; $ready && healthy"
	);
	return;
}

# Create a cluster of three members as in quickstart.md, or reuse that of the previous page if it is healthy.
sub cluster
{
	my $status = 'pg_quorum status -D /srv/pg';
	if ($running{alpha} && !$running{delta})
	{
		my $leader = $ENV{STANDBY} ? '[a-z]*' : 'alpha';
		my ($bad, $said) =
		  type(terminal('alpha', 'postgres'), "$status | grep ' healthy: leader $leader, .* 3 voters'");
		return if !$bad;
	}
	end_host($_) for @names;
	start_host($_, 1) for @names[ 0 .. 2 ];
	my @typed = grep { /pg_quorum init/ } map { $_->{text} } blocks('quickstart.md');
	for my $command (typed($typed[-1]))
	{
		copy_token($command->[0]) if $command->[2] =~ /\@token/;
		my ($bad, $said) = run_command(@$command);
		die "$command->[2]\n$said\n" if $bad;
	}
	return;
}

# Copy the join token from alpha to another host.
sub copy_token
{
	my ($host) = @_;
	my ($bad, $token) = type(terminal('alpha', 'postgres'), 'cat token');
	die "no token: $token\n" if $bad;
	chomp $token;
	type(terminal($host, 'postgres'), "umask 077; echo $token >token");
	return;
}

# ---- one block -------------------------------------------------------------------------------

sub run_block
{
	my ($stage, $block, $shown) = @_;
	my $text = $block->{text};
	my ($host) = map { $_->[2] } orders($stage, 'at', $text);

	follow_another($stage);
	for my $order (orders($stage, 'before', $text))
	{
		if (my $bad = order_command($order)) { return $bad }
	}
	my $fail = (map { $_->[2] } orders($stage, 'fails', $text))[0] // '';
	my $user = $stage->{plain} ? 'root' : 'postgres';
	my $free = orders($stage, 'free', $text) || $ENV{STANDBY};
	my $beside = orders($stage, 'beside', $text);
	$text = written($stage, $text);
	my @commands = typed($text, $host // 'alpha', $user);
	if ($block->{language} eq 'sql')
	{
		@commands = map { [ $_, 'psql', $text, '' ] } split ' ', $host // leader();
	}
	elsif ($beside)
	{
		my ($where, $as) = @commands ? @{ $commands[0] } : ('alpha', 'postgres');
		type_beside($_, $as, @commands ? join "\n", map { $_->[2] } @commands : $text) for split ' ', $host // $where;
		@commands = ();
	}
	elsif (!@commands)
	{
		@commands = map { [ $_, $user, $text, '' ] } split ' ', $host // 'alpha';
	}
	for my $command (@commands)
	{
		copy_token($command->[0]) if $command->[2] =~ /\@token/ && $command->[0] ne 'alpha' && $running{alpha};
		my ($bad, $said) = run_command(@$command);
		$command->[3] = $shown if @commands == 1 && defined $shown;
		return "$bad\n$said" if defined $bad && ($fail eq '' || $bad !~ /^failed-$fail:/);
		my $line = $free ? undef : missing_line($command->[3], $said);
		return "the page shows: $line\n$said" if defined $line;
	}
	for my $order (orders($stage, 'after', $block->{text}))
	{
		if (my $bad = order_command($order)) { return $bad }
	}
	for my $order (orders($stage, 'shot', $block->{text}))
	{
		if (my $bad = shot(split ' ', $order->[2])) { return $bad }
	}
	return;
}

# With SHOTS=1, save browser screenshots of the address as docs/images/NAME-light.png and NAME-dark.png.
sub shot
{
	my ($host, $address, $name, $size) = @_;

	return if !$ENV{SHOTS};
	for my $scheme (qw(dark light))
	{
		my $file = "$name-$scheme.png";
		my $dark = $scheme eq 'dark' ? 0 : 1;
		my ($bad, $said) = type(
			terminal($host, 'postgres'),
			"chromium --headless --no-sandbox --disable-gpu --hide-scrollbars --virtual-time-budget=3000 "
			  . "--blink-settings=preferredColorScheme=$dark --window-size=$size --screenshot=/shared/$file $address 2>&1"
		);
		return "$bad\n$said" if $bad;
		system(qw(install -m 644), "$work/volumes/shared/$file", "docs/images/$file") == 0 or return "no $file\n$said";
	}
	return;
}

sub result
{
	my ($name, $bad) = @_;
	$count++;
	$failed++ if defined $bad;
	print defined $bad ? 'not ok' : 'ok', " $count - $name\n";
	return if !defined $bad;
	my @lines = split /\n/, $bad;
	splice @lines, 15, @lines - 30 if @lines > 30;
	print map { "#   $_\n" } @lines;
	return;
}

sub check_page
{
	my ($page) = @_;
	my @blocks = blocks($page);
	my @problems = map {
		my $problem = check_block($page, $_, $stages{ stage_name($page, $_) });
		$problem ? "line $_->{line}: $problem" : ()
	} @blocks;

	push @problems, 'there is no such page' if !-e $page && !-e "docs/$page";
	result("$page: every command block is typed or marked", @problems ? join "\n", @problems : undef)
	  if @blocks || @problems;
	return;
}

# Check that the stage and each of its entries match at least one block that is run.
sub check_stage
{
	my ($name) = @_;
	my @typed = grep { has_commands($_) && !$_->{mark} } stage_blocks($name);
	my %used = map { $_ => 1 } map {
		my $verb = $_->[0];
		map { orders($stages{$name}, $verb, $_->{text}) } @typed
	} @{ $stages{$name}{do} };
	my @unused = @typed ? map { "$_->[0] $_->[1]" } grep { !$used{$_} } @{ $stages{$name}{do} } : 'no block is typed';

	result("$name: stages.txt has no more than it needs", @unused ? join "\n", @unused : undef);
	return;
}

sub run_stage
{
	my $stage = $stages{ $_[0] };
	my $page = $_[0] =~ s/#.*//r;
	my @blocks = stage_blocks($_[0]);

	if ($stage->{cluster}) { cluster() }
	else { end_host($_) for @names }
	start_host($_, !$stage->{plain}) for @{ $stage->{hosts} };
	while (my $block = shift @blocks)
	{
		my ($first) = $block->{text} =~ /^(.{0,70})/;
		my $name = "$page:$block->{line}: $first";
		next if !has_commands($block) || $block->{mark};
		my $shown =
			 @blocks
		  && $blocks[0]{language} eq 'text'
		  && @{ $blocks[0]{anchors} } == @{ $block->{anchors} } ? $blocks[0]{text} : undef;
		result($name, run_block($stage, $block, $shown));
	}
	if ($stage->{discard}) { end_host($_) for @names }
	return;
}

my @selected = @ARGV
  ? map {
	my $wanted = $_;
	grep { /^\Q$wanted\E(?:#|$)/ } @pages
  } @ARGV
  : @pages;
check_page($_) for @ARGV ? map { s/#.*//r } @ARGV : map { s{^docs/}{}r } 'README.md', glob('docs/*.md');
check_stage($_) for @selected;
if (!$check_only)
{
	open_hosts();
	run_stage($_) for @selected;
	end_host($_) for @names;
}
print_untyped_blocks();
print "1..$count\n";
exit($failed > 0);
