#!/bin/sh
# sudo.sh
#	A minimal replacement for sudo on the test hosts: sudo [-i] [-u USER] [NAME=VALUE …] [COMMAND …]
user=root login=
while :; do
	case $1 in
		-iu) login=- user=$2; shift 2 ;;
		-i) login=-; shift ;;
		-u) user=$2; shift 2 ;;
		*) break ;;
	esac
done
[ $# -gt 0 ] || exec su - "$user"
[ -z "$login" ] || exec su -l -c '"$0" "$@"' -- "$user" "$@"
[ "$user" = root ] && exec env "$@"
exec setpriv --reuid="$user" --regid="$user" --init-groups env "$@"
