#!/bin/bash
# pooler-password.sh
#	Writes the password file of the role quorum_pooler, as which the leader pauses pgbouncer.
#
# The password is derived from the cluster secret, so that an existing Secret needs no further key.
set -euo pipefail
umask 077
password=$(cat - /etc/pg_quorum/cluster-secret <<<'quorum_pooler' | sha256sum | cut -d' ' -f1)
echo "*:*:*:quorum_pooler:$password" >/tmp/pooler.pgpass
