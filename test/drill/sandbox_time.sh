#!/bin/bash
# sandbox_time.sh [ROUNDS]
#	  Time "pg_quorum sandbox -- true" against creating and removing a plain primary with two standbys.
#	  Uses the installed programs.  NO_SYNC=1 passes --no-sync to the plain initdb and pg_basebackup.
set -eu -o pipefail
PATH=$("${PG_CONFIG:-pg_config}" --bindir):$PATH
[ "$(id -u)" != 0 ] || exec runuser -u postgres -- bash -c "$(cat "$0")" "$0" "$@"
export LC_ALL=C.UTF-8
unset PGHOSTADDR PGSERVICE PGUSER
cd /

plain()
(
	directory=$(mktemp -d)
	trap 'for n in 3 2 1; do pg_ctl -s -D "$directory/$n" -m immediate stop || true; done; rm -r "$directory"' EXIT
	initdb -k -A trust ${NO_SYNC:+--no-sync} -D "$directory/1" >/dev/null
	for n in 1 2 3; do
		[ $n = 1 ] || pg_basebackup -R -c fast ${NO_SYNC:+--no-sync} -h "$directory" -p 6001 -D "$directory/$n"
		pg_ctl -s -D "$directory/$n" -l "$directory/$n.log" -o "-p 600$n -h '' -k '$directory'" start
	done
)

for _ in $(seq "${1:-5}"); do
	start=$(date +%s.%N)
	plain
	middle=$(date +%s.%N)
	pg_quorum sandbox -- true
	echo "$start $middle $(date +%s.%N)"
done | awk '{ printf "plain %.2f s, sandbox %.2f s\n", $2 - $1, $3 - $2; plain += $2 - $1; sandbox += $3 - $2 }
	END { if (NR) printf "mean: plain %.2f s, sandbox %.2f s, ratio %.2f\n", plain / NR, sandbox / NR, sandbox / plain }'
