#!/bin/sh
# newcomer.sh
#	Follows the README and the pages that it links to as a new user on a minimal Debian system would, from
#	cloning the repository to restoring a backup.
#
# Runs as root, with network access.  The user starts with only sudo and git.  The commands come from the pages,
# with adapted directory and host names.  The time of each stage is printed, but not limited.

clone=/home/reader/pg_quorum

apt-get update
apt-get install -y --no-install-recommends sudo git
useradd --create-home --shell /bin/bash reader
# Make the home directory private, as Debian 13 does, so that the postgres user cannot read the clone.
chmod 700 /home/reader
echo 'reader ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/reader

# block PAGE TEXT: prints the page's first code block that contains the text, without shell prompts.
block()
{
	awk -v text="$2" '
		/^```/ { if (inside && index(lines, text)) { printf "%s", lines; found = 1; exit } inside = !inside; lines = ""; next }
		{ sub(/^[a-z]*\$ /, ""); lines = lines $0 "\n" }
		END { exit !found }' "$clone/$1" || echo "echo '$1 has no such block'; false"
}
as_reader() { su - reader -c "bash -ec 'cd $clone; $(cat)'"; }
# shellcheck disable=SC2016
as_postgres() { su - postgres -c 'PATH=$PATH:$(pg_config --bindir) bash -ec "$1"' sh "$(cat)" </dev/null; }
reached() { echo "figure: $1 after $(($(date +%s) - begin)) s"; }

# soon COMMAND: repeats the command as postgres until it succeeds, for about a minute.
soon()
{
	for _ in $(seq 300); do
		! echo "$1" | as_postgres >/dev/null 2>&1 || return 0
		sleep 0.2
	done
	echo "$1" | as_postgres
}

begin=$(date +%s)
git clone -q /sources $clone
chown -R reader: $clone
block README.md 'sudo make drill' | as_reader
reached 'first failover'
block README.md 'sudo make test' | sed 's/$/ ONLY="sql 010"/' | as_reader
reached 'some of the tests'

# The sandbox's shell reads the query from its standard input.
block README.md 'FROM quorum.members' >/tmp/lag
{ block README.md 'sudo make install'; block README.md 'pg_quorum sandbox' | sed 's,$, </tmp/lag,'; } | as_reader
test -z "$(find $clone ! -user reader)"
reached 'a sandbox'
block docs/quickstart.md 'pg_quorum init' | as_postgres
reached 'three servers'

block docs/quickstart.md 'CREATE ROLE app' | as_postgres
# Turn off "set -e", as in an interactive shell, so that the write loop survives the failover.
{ echo 'set +e'; block docs/quickstart.md 'while sleep'; } | as_postgres >/tmp/beats 2>&1 &
soon 'grep "|6001$" /tmp/beats'
block docs/quickstart.md 'kill -9' | as_postgres
soon 'grep "|600[23]$" /tmp/beats'
block docs/quickstart.md 'pg_ctl -D a' | as_postgres
soon 'pg_quorum status -D a'
reached 'an application that has lost its primary'

install -d -m 700 -o postgres /archive /backup /restore
here='s,/srv/pg/,a/,; s,/srv/pg,a,; s/host=beta/host=127.0.0.1 port=6002/'
block docs/backup.md 'archive_command=' | sed "/^…/,\$d; $here; s/ settings / settings --yes /" | as_postgres
# The following commands must run on the leader, which the rolling restart may have moved.
soon 'pg_quorum status -D a && pg_quorum switchover -D a --to=alpha'
block docs/backup.md 'pg_basebackup -D' | sed "$here" | as_postgres
as_postgres <<'END'
pg_quorum psql -D a -d app -c "CREATE TABLE later AS SELECT 'behind the backup' AS written" -c 'SELECT pg_switch_wal()'
cp -a /backup/monday/. /restore
END
soon 'grep -r "behind the backup" /archive'
block docs/backup.md '--dry-run --from' | grep ^pg_quorum | as_postgres
as_postgres <<'END'
pg_quorum restore -D /restore --from='cp /archive/%f %p' --no-archive -p 6004 --address=127.0.0.1 --allow=127.0.0.0/8 --token-file=restored
psql -XAt -p 6004 app -c 'SELECT written FROM later WHERE EXISTS (SELECT FROM beat)' | grep 'behind the backup'
END
reached 'a backup and its restore'
