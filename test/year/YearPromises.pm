# YearPromises.pm
#	  Checks that a pg_quorum command that exited with 0 has taken effect on every member, and that the effect lasts.
#
#	my $command = YearPromises::parse($line);
#	my @without = YearPromises::without($command, $before, @members);    # members on which it had no effect
#	YearPromises::remember($line, $command, $code);
#	my @broken = YearPromises::broken(@members);                         # earlier changes that a member now lacks
package YearPromises;

use strict;
use warnings;

use List::Util qw(uniq);
use Text::ParseWords qw(shellwords);
use YearHosts;

my %for_replay = map { $_ => 1 }
  qw(max_connections max_worker_processes max_wal_senders max_prepared_transactions max_locks_per_transaction);
my (%own, %common, %rules, %by_hand, @lost);    # member-specific settings; cluster-wide settings; HBA rules; locally set names; lost tables

sub parse
{
	my ($line) = @_;
	return if $line !~ /^pg_quorum (\w+)/ || $line =~ /[;|]/;
	my (undef, $name, @words) = shellwords($line =~ s/ # wrong$//r =~ s/ && .*//r);
	my %command = (name => $name, values => {}, words => [], wrong => scalar($line =~ / # wrong$/));

	while (defined(my $word = shift @words))
	{
		if ($word =~ /^-[DU]$/) { shift @words }
		elsif ($word =~ /^--([\w-]+)(?:=(.*))?$/s) { $command{$1} = $2 // 1 }
		elsif ($name eq 'settings' && $word =~ /^([\w.]+)=(.*)$/s) { $command{values}{$1} = $2 }
		else { push @{ $command{words} }, $word }
	}
	return \%command;
}

sub shown { my ($number, $name) = @_; return ask_anew($number, "SHOW $name") // 'no answer' }

# Return true if a setting has the given value.  A delayed standby may keep a larger value that it needs to replay older
# WAL (docs/settings.md).
sub has_value
{
	my ($number, $name, $value) = @_;
	my $shown = shown($number, $name);
	return $shown eq $value
	  || $for_replay{$name}
	  && $shown =~ /^\d+$/
	  && $shown > $value
	  && shown($number, 'quorum.replay_delay') =~ /^[1-9]/;
}

my %done = (
	settings => sub {
		my ($command, undef, @there) = @_;
		my %values = %{ $command->{values} };
		@there = grep { "n$_" eq $command->{member} } @there if $command->{member};
		return map {
			my $name = $_;
			map {
				has_value($_, $name, $values{$name})
				  || !$command->{member} && $own{"n$_ $name"}
				  ? ()
				  : "n$_ has $name = "
				  . shown($_, $name)
			} @there
		} sort keys %values;
	},
	hba => sub {
		my ($command, undef, @there) = @_;
		my ($what, $rule) = @{ $command->{words} };
		return if !defined $rule;
		return map {
			my $has = file("n$_/pg_hba.conf") =~ /^\Q$rule\E$/m ? 'add' : 'remove';
			$has eq $what ? () : "n$_ has not"
		} @there;
	},
	restart => sub {
		my ($command, $before, @there) = @_;
		my %named = map { $_ => 1 } @{ $command->{words} };
		return map {
				 ($command->{all} || $named{"n$_"})
			  && ($before->{started}{$_} // '') eq started($_)
			  ? "n$_ has not restarted"
			  : ()
		} @there;
	},
	switchover => sub {
		my ($command) = @_;
		my $leader = serving() // 'nobody';
		return $command->{to} && "n$leader" ne $command->{to} ? "n$leader leads" : ();
	},
	rotate => sub {
		my (undef, $before, @there) = @_;
		return map { secrets($_) eq ($before->{secret}{$_} // '') ? "n$_ has the old ones" : () } @there;
	},
	set => sub {
		my ($command) = @_;
		my %members = members();
		return map { s/^n//r }
		  grep { $command->{kind} && ($members{s/^n//r} // '') ne $command->{kind} } @{ $command->{words} };
	},
	remove => sub {
		my ($command) = @_;
		my %members = members();
		return map { $members{s/^n//r} ? "$_ is still a member" : () } @{ $command->{words} };
	},);

# Return the cluster secret, which a rotation must change.
sub secrets
{
	my ($number) = @_;
	return file("n$number/pgsql_tmp.quorum/secret") || file("n$number/pg_quorum.secret");
}
sub started { my ($number) = @_; return ask($number, 'SELECT pg_postmaster_start_time()') // 'no answer' }

sub without
{
	my ($command, $before, @there) = @_;
	my $check = $command && $done{ $command->{name} };
	return $check ? $check->($command, $before, @there) : ();
}

# ---- lasting effects -----------------------------------------------------------------------------

# Record the expected effects of a line.  If its outcome is unknown, any value is accepted as long as all members agree.
sub remember
{
	my ($line, $command, $code) = @_;
	my $done = $command && $code == 0;

	# If two concurrent commands change the same setting, either value may win.
	if ($line =~ /^together /)
	{
		my (undef, undef, @lines) = shellwords($line);
		my %times;
		for my $one (@lines)
		{
			my $its = parse($one);
			remember($one, $its, $code);
			$times{$_}++ for $its ? (keys %{ $its->{values} }, $its->{reset} // ()) : ();
		}
		$common{$_} = undef for grep { $times{$_} > 1 } keys %times;
		return;
	}

	$by_hand{$1} = 1
	  if $line =~ /^echo '(\w+) = / || $line =~ /ALTER SYSTEM SET (\w+)/ || $line =~ /--member=\S+ (\w+)=/;
	$own{"$1 $2"} = 1 if $line =~ /--member=(\S+) (\w+)=/;
	delete $own{"$1 $2"} if $done && $line =~ /--member=(\S+) --reset=(\w+)/;
	if ($line =~ /pg_quorum settings ([^;&|]*)/ && $line !~ /--member=|# wrong$/)
	{
		for my $word (split ' ', $1)
		{
			if ($word =~ /^--reset=([\w.]+)$/) { $common{$1} = undef }
			elsif ($word =~ /^([\w.]+)=(.*)$/) { $common{$1} = $done ? $2 : undef }
		}
	}
	if ($line =~ /pg_quorum hba [^;&|]*(add|remove) '([^']+)'/ && !($command && $command->{wrong}))
	{
		$rules{$2} = $done ? $1 : 'either';
	}
	push @lost, $1 if $line =~ /^accident (\w+)/ && $code == 0;
	if ($line =~ /^undone \w+ (\w+)/)
	{
		my $table = $1;
		while (@lost) { last if shift(@lost) eq $table }
	}
	return;
}

sub is_by_hand { my ($name) = @_; return $by_hand{$name} }

# Return a member's values of the cluster-wide settings.  The value is "(waits)" if a restart is pending, or if a
# delayed standby overrides it to replay older WAL (docs/settings.md).
sub settings_of
{
	my ($number) = @_;
	my $names = join ',', map { "'$_'" } sort keys %common;
	my $text = ask_anew($number,
		"SELECT string_agg(name || '=' || CASE WHEN pending_restart OR source = 'override' AND current_setting('quorum.replay_delay', true) <> '0' THEN '(waits)' ELSE current_setting(name) END, '|') FROM pg_settings WHERE name IN ($names)"
	) // '';
	return map { split /=/, $_, 2 } split /\|/, $text;
}

sub broken
{
	my (@there) = @_;
	my %has = map { $_ => %common ? { settings_of($_) } : {} } @there;
	my @broken;

	for my $name (sort keys %common)
	{
		my @with = grep { ($has{$_}{$name} // '(waits)') ne '(waits)' && !$own{"n$_ $name"} } @there;
		push @broken, map {
			$has{$_}{$name} eq $common{$name} ? () : "n$_ has $name = $has{$_}{$name}, and $common{$name} was promised"
		} @with if defined $common{$name};
		push @broken, "$name differs: " . join ', ', map { "$has{$_}{$name} on n$_" } @with
		  if !defined $common{$name} && !$by_hand{$name} && uniq(map { $has{$_}{$name} } @with) > 1;
	}
	for my $rule (sort keys %rules)
	{
		my %with = map { $_ => file("n$_/pg_hba.conf") =~ /^\Q$rule\E$/m ? 'add' : 'remove' } @there;
		push @broken, map {
			$rules{$rule} eq 'either' || $with{$_} eq $rules{$rule}
			  ? ()
			  : "n$_ has not, after hba $rules{$rule}: $rule"
		} @there;
		push @broken, "some members have, and some have not: $rule" if uniq(values %with) > 1;
	}
	return @broken;
}

# Return the dropped or emptied tables that "pg_quorum undo --list" must show.
sub lost { return @lost }

1;
