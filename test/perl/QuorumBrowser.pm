# QuorumBrowser.pm
#	  Control a headless Chromium through chromedriver, to test how a web page is rendered.
package QuorumBrowser;

use strict;
use warnings;

use Carp;
use HTTP::Tiny;
use JSON::PP;
use MIME::Base64;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Time::HiRes qw(time usleep);

# Start the browser.  Returns undef if chromium or chromedriver is not installed.
sub new
{
	my ($class) = @_;
	my $port = PostgreSQL::Test::Cluster::get_free_port();
	my $home = PostgreSQL::Test::Utils::tempdir();
	my $self = bless { url => "http://127.0.0.1:$port", http => HTTP::Tiny->new(timeout => 60) }, $class;

	return if system('command -v chromium >/dev/null && command -v chromedriver >/dev/null') != 0;
	$self->{pid} = fork // croak "fork: $!";
	if ($self->{pid} == 0)
	{
		setpgrp;
		$ENV{HOME} = $home;
		open(STDOUT, '>', "$home/log") and open(STDERR, '>&', \*STDOUT) or die "$home/log: $!";
		exec 'chromedriver', "--port=$port" or die "chromedriver: $!";
	}
	my $end = time + 30;
	until ($self->{http}->get("$self->{url}/status")->{success})
	{
		time < $end or croak 'chromedriver does not answer';
		usleep(50_000);
	}
	my $session = $self->_ask(
		'',
		{
			capabilities => {
				alwaysMatch => {
					'goog:chromeOptions' => {
						args => [
							qw(--headless=new --no-sandbox --disable-gpu --disable-dev-shm-usage --hide-scrollbars),
							"--user-data-dir=$home/chromium"
						]
					},
					'goog:loggingPrefs' => { browser => 'ALL' }
				}
			}
		});
	$self->{session} = "/$session->{sessionId}";
	return $self;
}

sub _ask
{
	my ($self, $path, $what) = @_;
	my $answer = $self->{http}->post("$self->{url}/session" . ($self->{session} // '') . $path,
		{ content => encode_json($what // {}), headers => { 'Content-Type' => 'application/json' } });

	$answer->{success} or croak "chromedriver: $path: $answer->{content}";
	return decode_json($answer->{content})->{value};
}

sub visit { my ($self, $url) = @_; return $self->_ask('/url', { url => $url }) }
sub run { my ($self, $script) = @_; return $self->_ask('/execute/sync', { script => "return $script", args => [] }) }

# Return the console messages logged since the last call, except those of Chromium's internal pages.
sub complaints
{
	my ($self) = @_;
	return join "\n", grep { !/^chrome/ } map { $_->{message} } @{ $self->_ask('/se/log', { type => 'browser' }) };
}

# Set the viewport size and the color scheme ("dark" or "light").
sub look
{
	my ($self, $width, $height, $scheme) = @_;

	$self->_ask(
		'/goog/cdp/execute',
		{
			cmd => 'Emulation.setDeviceMetricsOverride',
			params => { width => $width, height => $height, deviceScaleFactor => 1, mobile => JSON::PP::false }
		});
	$self->_ask(
		'/goog/cdp/execute',
		{
			cmd => 'Emulation.setEmulatedMedia',
			params => { features => [ { name => 'prefers-color-scheme', value => $scheme } ] }
		});
	return;
}

sub picture
{
	my ($self, $file) = @_;
	my $answer = decode_json($self->{http}->get("$self->{url}/session$self->{session}/screenshot")->{content});

	open(my $out, '>:raw', $file) or croak "$file: $!";
	print $out decode_base64($answer->{value});
	close $out or croak "$file: $!";
	return;
}

sub DESTROY
{
	my ($self) = @_;
	local ($?, $!);
	return if !$self->{pid};
	$self->{http}->delete("$self->{url}/session$self->{session}") if $self->{session};
	kill 'KILL', -$self->{pid};
	waitpid $self->{pid}, 0;
}

1;
