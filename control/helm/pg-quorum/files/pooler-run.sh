#!/bin/bash
# pooler-run.sh
#	Runs pgbouncer, and has it reload the roles' passwords, its settings and its certificate when they change.
#
# pooler-setup.sh has written the files in /tmp.
cd /tmp || exit
umask 077

fetch_passwords()
{
	PGPASSFILE=pooler.pgpass timeout 10 psql --no-psqlrc --no-align --tuples-only --host=/tmp --port=6432 0_quorum quorum_pooler \
		--command='SELECT line FROM quorum_pooler.auth_file ORDER BY 1'
}

# A reload can abort the logins to the server that are in progress.  pgbouncer counts them as failures, and then rejects queries.
reload()
{
	for _ in {1..30}; do
		timeout 1 psql --no-psqlrc --no-align --expanded --host=/tmp --port=6432 pgbouncer pgbouncer --command='SHOW POOLS' |
			grep -q '^sv_login|[1-9]' || break
		sleep 0.1
	done
	kill -HUP $$
}

# pgbouncer before 1.26.2 accepts an empty password for a name that was removed from the file, and for its own name.  The
# file therefore begins with every name that it has ever had, with a verifier that no password matches.  Later lines override these.
locked="SCRAM-SHA-256\$4096:$(openssl rand -base64 16)\$$(openssl rand -base64 32):$(openssl rand -base64 32)"
lock_names() { sed -n "s|\"[^\" ]*\"\$|\"$locked\"|p" "$@" | LC_ALL=C sort -u; }
echo '"pgbouncer" ""' | lock_names - users | cat - own-user >users.new && mv users.new users || exit

while sleep 2; do
	if answer=$(fetch_passwords); then
		users=$answer
		touch fetched
	elif [ -z "$(find fetched -newermt '1 minute ago' 2>/dev/null)" ]; then
		users= # a password may have been revoked
	fi
	{ lock_names users - <<<"$users" && cat own-user - <<<"$users"; } >users.new || continue
	current=$(cat users.new /etc/pgbouncer/settings.ini /etc/pg_quorum-tls/* 2>/dev/null | sha256sum)
	[ "$current" = "${loaded:-}" ] || { mv users.new users && reload && loaded=$current; }
done &

# HAProxy waits for this lock before it stops.
exec flock --no-fork /tmp pgbouncer pgbouncer.ini
