#!/bin/bash
# writer.sh
#	A client that inserts up to ten rows a second, each over a new connection.
#
# usage: writer.sh URL
# Prints "MILLISECONDS ID" for each acknowledged row, and the error for every other one.
export PGCONNECT_TIMEOUT=2
for ((id = 1; ; id++)); do
	psql -Xq "$1" -c "INSERT INTO written VALUES ($id)" 2>&1 && echo "$((${EPOCHREALTIME/./} / 1000)) $id"
	sleep 0.1
done
