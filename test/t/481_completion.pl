# 481_completion.pl
#	  The installed completion scripts offer every subcommand and every option that --help shows.
use strict;
use warnings;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use Test::More;

my $scripts = (run_command([ 'pg_config', '--sharedir' ]))[0] . '/pg_quorum';

# Return bash's completions for the last of the given words.
sub bash_offers
{
	my (@words) = @_;
	my $script = '. "$0"; COMP_WORDS=(pg_quorum "$@"); COMP_CWORD=$#; _pg_quorum; printf "%s\n" "${COMPREPLY[@]}"';

	return split /\n/, (run_command([ 'bash', '-c', $script, "$scripts/pg_quorum.bash", @words ]))[0];
}

my @subcommands = (run_command([ 'pg_quorum', '--help' ]))[0] =~ /^  ([a-z]+) {2,}\S/mg;
is_deeply([ bash_offers('') ], [ @subcommands, '--help', '--version' ], 'all subcommands');
is_deeply([ bash_offers('help', 'swi') ], ['switchover'], 'a subcommand after "help"');
is_deeply([ bash_offers('status', '--js') ], ['--json'], 'an option without a value');
is_deeply([ bash_offers('status', '--pgd') ], ['--pgdata='], 'an option with a value');
is_deeply([ bash_offers('status', '-D', '') ], [], 'file names are left to the shell');
is_deeply([ bash_offers('no-such-subcommand', '--') ], [], 'nothing for an unknown subcommand');

for my $subcommand (@subcommands)
{
	my %offered = map { s/=$//r => 1 } bash_offers($subcommand, '--');
	my @documented = (run_command([ 'pg_quorum', $subcommand, '--help' ]))[0] =~ /^ +(?:-\w, )?(--[a-z][a-z-]*)/mg;

	is(join(' ', grep { !$offered{$_} } '--help', @documented), '', "$subcommand: every option of --help");
}

SKIP:
{
	skip 'zsh is not installed: SHELLS=1 test/install-deps.sh does it', 3
	  if !grep { -x "$_/zsh" } split /:/, $ENV{PATH};

	# zsh completes only in its line editor, so type the line and a tab into a pseudo-terminal.
	my $type = <<'END';
zmodload zsh/zpty
zpty shell zsh -f -i
zpty -w shell "fpath=($1 \$fpath); autoload compinit; compinit -u -D; bindkey -e; print rea''dy"
zpty -r shell seen '*ready*'
zpty -w shell "$2"$'\t\x01'"print -r -- li''ne: "$'\x05'" e''nd"
zpty -r shell seen '*line: *end*'
zpty -d shell
print -r -- ${${seen##*line: }%% end*}
END
	for my $case (
		[ 'swi', 'switchover' ],
		[ 'status --js', 'status --json' ],
		[ 'status --pgdata=/pro', 'status --pgdata=/proc' ])
	{
		my $line;
		IPC::Run::run([ 'zsh', '-f', '-c', $type, 'zsh', $scripts, "pg_quorum $case->[0]" ],
			'>', \$line, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));
		like($line, qr{^pg_quorum \Q$case->[1]\E/?$}, "zsh completes $case->[0]");
	}
}

done_testing();
