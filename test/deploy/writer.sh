#!/bin/bash
# writer.sh
#	A client that inserts up to ten rows a second, each over a new connection.
#
# usage: writer.sh URL
# Prints "MILLISECONDS ID" for each acknowledged row, and the error for every other one.  To change the URL, write it to /tmp/url.
export PGCONNECT_TIMEOUT=2
echo "$1" >/tmp/url
for ((id = 1; ; id++)); do
	psql -Xq -d "$(</tmp/url)" -c "INSERT INTO written VALUES ($id)" 2>&1 && echo "$((${EPOCHREALTIME/./} / 1000)) $id"
	sleep 0.1
done
