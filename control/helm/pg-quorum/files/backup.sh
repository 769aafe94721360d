#!/bin/bash
# backup.sh
#	Runs "pgbackrest backup" in the pod of the leader, and prints its log.
#
# usage: backup.sh full|diff|incr
# The leader starts the program for us, so this needs no access to the Kubernetes API.  The program runs in the background,
# because the snapshot of a statement that waited for it would hold back vacuum.
file=/tmp/$HOSTNAME

# The backup must fail in a pod that does not see the repository, so the job never creates one.
backup="pgbackrest backup --type=$1 --log-level-console=info && touch $file.ok"

# Without keepalives, the job would outlast a lost host by hours, and Kubernetes would skip the next backups meanwhile.
timeouts='connect_timeout=5 keepalives_idle=10 keepalives_interval=5 keepalives_count=4 tcp_user_timeout=30000'

psql --no-psqlrc --quiet --no-align --tuples-only --set=ON_ERROR_STOP=1 \
	--dbname="host=$PG_QUORUM_MEMBERS user=postgres target_session_attrs=read-write $timeouts channel_binding=require" \
	--command="SET statement_timeout = 0" \
	--command="COPY (SELECT WHERE false) TO PROGRAM 'setsid --fork sh -c \"$backup; touch $file.done\" >$file.log 2>&1'" \
	--command="DO 'BEGIN WHILE pg_stat_file(''$file.done'', true) IS NULL LOOP PERFORM pg_sleep(1); COMMIT; END LOOP; END'" \
	--command="SELECT pg_read_file('$file.log')" \
	--command="COPY (SELECT WHERE false) TO PROGRAM 'rm $file.log $file.done $file.ok'" # fails unless the backup has succeeded
