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

while sleep 2; do
	if users=$(fetch_passwords); then
		touch fetched
	elif [ -z "$(find fetched -newermt '1 minute ago' 2>/dev/null)" ]; then
		users= # a password may have been revoked
	fi
	cat own-user - <<<"$users" >users.new
	current=$(cat users.new /etc/pgbouncer/settings.ini /etc/pg_quorum-tls/* 2>/dev/null | sha256sum)
	[ "$current" = "${loaded:-}" ] || { mv users.new users && kill -HUP $$ && loaded=$current; }
done &
exec pgbouncer pgbouncer.ini
