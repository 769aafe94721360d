#!/bin/sh
# create-secrets.sh
#	Creates the directory "secrets" for compose.yaml: the cluster secret, two passwords, and the time until which the
#	members may create a cluster.
#
# Existing secrets are never replaced, so running the script again does not permit a second cluster.
set -eu
cd "$(dirname "$0")"

if [ -e secrets ]; then
	echo "$PWD/secrets exists already; nothing changed"
	exit 0
fi

random_hex() { od -An -N"$1" -tx1 /dev/urandom | tr -d ' \n'; echo; }

# The directory keeps other users of this host out.  The files must be readable for the user ID of the containers.
new=$(mktemp -d secrets.XXXXXX)
umask 022
random_hex 32 >"$new/cluster-secret"
random_hex 16 >"$new/superuser-password"
random_hex 16 >"$new/app-password"
echo "@$(($(date +%s) + 3600))" >"$new/create-before"
mv "$new" secrets
echo "created $PWD/secrets; start the cluster within one hour"
