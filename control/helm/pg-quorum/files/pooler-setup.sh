#!/bin/bash
# pooler-setup.sh
#	Creates the role quorum_pooler, and writes the configuration of pgbouncer and HAProxy to /tmp.
#
# usage, appended to pooler-password.sh: pooler-setup.sh STATEFULSET SERVER_TLS_SSLMODE
# shellcheck disable=SC2154
cd /tmp || exit
PGPASSWORD=$(</etc/pg_quorum/superuser-password)
export PGPASSWORD PGHOST=$PG_QUORUM_MEMBERS PGUSER=postgres PGDATABASE=postgres PGCHANNELBINDING=require PGCONNECT_TIMEOUT=5

# The role reads the password verifiers of ordinary roles from a view.  auth_query would need a function in every database.
# A role can store any verifier for itself, and pgbouncer ignores the rest of its file after one that is too long.
create_role()
{
	psql --no-psqlrc --quiet --set=ON_ERROR_STOP=1 --dbname=target_session_attrs=read-write <<SQL
SET search_path = pg_catalog;
SET client_min_messages = warning;
BEGIN;
LOCK pg_authid IN SHARE ROW EXCLUSIVE MODE;
SELECT 'CREATE ROLE quorum_pooler LOGIN' WHERE to_regrole('quorum_pooler') IS NULL \gexec
CREATE SCHEMA IF NOT EXISTS quorum_pooler;
CREATE OR REPLACE VIEW quorum_pooler.auth_file WITH (security_barrier) AS
	SELECT format('"%s" "%s"', replace(rolname, '"', '""'), rolpassword) AS line FROM pg_authid
	WHERE session_user = 'quorum_pooler' AND rolname <> session_user AND rolname !~ '[[:cntrl:]]' AND rolpassword ~ '^[!-~]{1,255}$'
		AND rolcanlogin AND NOT rolsuper AND NOT rolreplication AND coalesce(rolvaliduntil, 'infinity') > now();
GRANT USAGE ON SCHEMA quorum_pooler TO quorum_pooler;
GRANT SELECT ON quorum_pooler.auth_file TO quorum_pooler;
GRANT CONNECT ON DATABASE postgres TO quorum_pooler;
\password quorum_pooler
$password
$password
COMMIT;
SQL
}

trap 'exit 1' INT TERM
until create_role && balancer=$(pg_quorum uri --format=haproxy --http-port=8008) && pool=$(pg_quorum uri --format=pgbouncer); do
	echo 'waiting for the leader'
	sleep 2
done

# HAProxy ignores the search domains.  It looks for the highest possible number of pods, so that scaling needs no restart.
# It keeps the last addresses while DNS fails.
domain=$(hostname --domain)
cat >haproxy.cfg <<END
global
    maxconn 2000
    nbthread 1
resolvers dns
    parse-resolv-conf
    hold nx 1m
    hold other 1d
    hold refused 1d
    hold timeout 1d
$(sed -n '/^ *server /d; /^listen /,$p' <<<"$balancer")
END
for pod in "$1"-{0..6}; do
	echo "    server $pod $pod.${domain#*.}:5432 check port 8008 resolvers dns resolve-prefer ipv4 init-addr none"
done >>haproxy.cfg

certificates=/etc/pg_quorum-tls
if [ ! -d $certificates ]; then
	certificates=/tmp
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj "/CN=$1-pooler" -keyout tls.key -out tls.crt
fi

# Before it resumes pgbouncer, the leader logs in to the database whose name is the first in the sort order.  Clients need no
# certificate, but pgbouncer does not start without a CA file.
cat >pgbouncer.ini <<END
[databases]
0_quorum = host=127.0.0.1 port=5000 dbname=postgres
* = host=127.0.0.1 port=5000

$(sed -n '/^\[pgbouncer\]/,$p' <<<"$pool")
server_tls_sslmode = $2
$([ "$2" = require ] || echo "server_tls_ca_file = $certificates/ca.crt")
client_tls_sslmode = require
client_tls_cert_file = $certificates/tls.crt
client_tls_key_file = $certificates/tls.key
client_tls_ca_file = $certificates/tls.crt
listen_addr = *
unix_socket_dir = /tmp
auth_type = scram-sha-256
auth_file = /tmp/users
admin_users = quorum_pooler
pool_mode = transaction
max_client_conn = 1000
ignore_startup_parameters = extra_float_digits
log_connections = 0
log_disconnections = 0
%include /etc/pgbouncer/settings.ini
END
echo "\"quorum_pooler\" \"$password\"" | tee own-user >users
