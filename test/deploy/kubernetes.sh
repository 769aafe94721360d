#!/bin/sh
# kubernetes.sh
#	Tests the Helm chart on a Kubernetes cluster with three nodes, under a writing client: make kubernetes-test.
#
# usage, in the lab (lab.sh): [TIMING=1] kubernetes.sh [STEP...]
# "install" is run first if a step needs it.  Every step ends by checking that no acknowledged row is missing
# and that all members belong to the original cluster.  Pauses are printed; TIMING=1 also fails if one misses its target.
set -eu
. /sources/test/deploy/lab_common.sh
. /sources/test/deploy/services.sh
chart=control/helm/pg-quorum
state=$LAB/state
own_release_steps='lint from_previous revoked_role cancel drain stop_pooler all_options'
all_steps="$own_release_steps install delete_leader delete_all rolling_update stuck_rollout pod_down lose_claim scale
	witness pooler keep_secret existing_secret access certificate extension backup restore volumes wal_volume major_upgrade lose_all_claims"

# The Helm release under test, and the name of its client pod.
release=pg writer=writer
export REGISTRY="${IMAGE%/*}"

# The commands of the manual write files to the current directory.
mkdir -p "$state/work"
cd "$state/work"
ln -sfn /sources/control control

# ---- the cluster --------------------------------------------------------------------------

block() { /sources/test/deploy/pages/block.sh kubernetes.md "$1"; }
follow() { eval "$(block "$1" | sed "s/ pg / $release /; s,/pg\$,/$release,; s/ pg-\([0-9]\)/ $release-\1/")"; }
select_pods() { labels=$1; shift; kubectl get pods -l "app.kubernetes.io/instance=$release$labels" "$@"; }
pods() { select_pods ',app.kubernetes.io/name=pg-quorum,!app.kubernetes.io/component' "$@"; }
voters() { select_pods ,app.kubernetes.io/name=pg-quorum "$@"; }
poolers() { select_pods ,app.kubernetes.io/name=pg-quorum-pooler "$@"; }
names() { "$@" -o 'jsonpath={.items[*].metadata.name}'; }
count_ready() { "$@" -o json | jq '[.items[] | select(.metadata.deletionTimestamp == null and .status.containerStatuses[0].ready)] | length'; }
in_pod() { pod=$1; shift; timeout 120 kubectl exec "$pod" -- "$@"; }
sql() { in_pod "$1" psql -XAtq -d app -c "$2"; }
leader() { in_pod "$release-1" pg_quorum status --json | jq -r .leader; }
pod_ids() { pods -o 'jsonpath={.items[*].metadata.uid}'; }
pod_addresses() { pods -o 'jsonpath={.items[*].status.podIP}'; }
secret_name() { kubectl get statefulset "$release" -o 'jsonpath={.spec.template.spec.volumes[?(@.name=="secret")].secret.secretName}'; }
secret() { kubectl get secret "${2:-$(secret_name)}" -o "jsonpath={.data.$1}" | base64 -d; }
upgrade() { helm upgrade "$release" $chart --reuse-values "$@"; }
await_rollout() { kubectl rollout status "statefulset/$release" --timeout=600s; }
has_logged() { kubectl logs "$1" | grep -E "$2"; }

is_healthy()
{
	[ "$(count_ready voters)" = "$1" ] && [ "$(count_ready poolers)" = "$(names poolers | wc -w)" ] &&
		in_pod "$release-0" pg_quorum status --json | jq ".status == \"healthy\" and .voters == $1" | grep -x true
}

# lose_claims POD...: deletes the pods' volume claims, and the pods, because a claim in use is not removed.
lose_claims()
{
	for pod; do kubectl delete pvc "data-$pod" "wal-$pod" --ignore-not-found --wait=false; done
	kubectl delete pod "$@"
}

remove_release()
{
	helm uninstall "$release" --cascade foreground
	kubectl delete statefulset,pvc -l "app.kubernetes.io/instance=$release"
	kubectl delete secret "$release" --ignore-not-found
}

show_state()
{
	kubectl get pods,pvc -o wide
	for pod in $(kubectl get pods -o name); do echo "== $pod"; kubectl logs "$pod" --all-containers --tail=15; done
}

# ---- the client ---------------------------------------------------------------------------

# start_writer [URL_NAME]: the client is an ordinary pod.  It uses a URL that Helm prints, and the password from the Secret.
start_writer()
{
	jq -n --arg image $IMAGE --rawfile script /sources/test/deploy/writer.sh --arg url "$(printed_url "${1:-writes}")" --arg name $writer '
		{apiVersion: "v1", kind: "Pod", metadata: {name: $name}, spec: {
			terminationGracePeriodSeconds: 0,
			securityContext: {runAsNonRoot: true, seccompProfile: {type: "RuntimeDefault"}},
			containers: [{name: "writer", image: $image, args: ["bash", "-c", $script, "writer", $url],
				securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: ["ALL"]}}}]}}' | kubectl create -f -
	wait_until 400 'the client writes' has_written_since 0
	note_identifier
}

printed_url() { echo "$(helm get notes "$release" | sed -n "s/^ *$1: *//p")&password=$(secret app-password "${2:-}")"; }
redirect_writer() { printed_url "$@" | kubectl exec -i $writer -- sh -c 'cat >/tmp/new && mv /tmp/new /tmp/url'; }
note_identifier() { sql "$release-0" 'SELECT system_identifier FROM pg_control_system()' >"$state/$release.identifier"; }
acknowledged() { kubectl logs $writer | grep -E '^[0-9]+ [0-9]+$'; }
has_written_since() { [ "$(acknowledged | tail -n 1 | cut -d' ' -f1)" -gt "$1" ]; }

# Prints the length and the end of the longest interval between two acknowledged rows since the given time.
longest_pause() { acknowledged | awk -v last="$1" '$1 > last { if ($1 - last > most) { most = $1 - last; end = $1 } last = $1 } END { print most, end }'; }

# figure DESCRIPTION MILLISECONDS [TARGET]: prints a measurement.  With TIMING=1, fails if it misses the
# target.
figure()
{
	echo "figure: $1: $2 ms${3:+ (target: under $3 ms)}"
	[ -z "$TIMING" ] || [ -z "${3:-}" ] || [ "$2" -lt "$3" ] || fail "$1: the target was missed"
}

# verify MEMBERS: waits for that many healthy members, and checks the system identifier and all acknowledged
# rows.
verify()
{
	wait_until 400 "$1 healthy members" is_healthy "$1"
	wait_until 60 'the client writes' has_written_since "$(now_ms)"
	for pod in $(pods -o name); do
		expect "system identifier of $pod" "$(sql "$pod" 'SELECT system_identifier FROM pg_control_system()')" "$(cat "$state/$release.identifier")"
	done
	acknowledged | cut -d' ' -f2 | sort >"$state/$release.acknowledged"
	sql "$(leader)" 'SELECT id FROM written' | sort >"$state/$release.rows"
	expect 'acknowledged rows that are missing' "$(comm -23 "$state/$release.acknowledged" "$state/$release.rows" | wc -l)" 0
	echo "figure: $(wc -l <"$state/$release.acknowledged") rows acknowledged so far, none lost"
}

report_pause() { figure 'longest pause of writes' "$(longest_pause "$since" | cut -d' ' -f1)" "$@"; }

# ---- faults -------------------------------------------------------------------------------

# survive DESCRIPTION COMMAND...: runs the command, waits for three healthy voters, and reports the pause.
survive()
{
	fault=$1 since=$(now_ms)
	shift
	"$@"
	verify 3
	figure "$fault: longest pause of writes" "$(longest_pause "$since" | cut -d' ' -f1)"
}

# firewall POD ARGUMENT...: runs iptables in the network namespace of the pod.
firewall()
{
	process=$(grep -lsxz "HOSTNAME=$1" /proc/[0-9]*/environ | head -n 1)
	shift
	nsenter --net="${process%/*}/ns/net" iptables "$@"
}

is_unreachable() { [ "$(in_pod "$1" psql -XAtc "SELECT NOT reachable FROM quorum.members WHERE name = '$2' AND quorum.is_leader()")" = t ]; }
has_lost() { for pod in $(names pods); do [ "$pod" = "$1" ] || ! is_unreachable "$pod" "$1" || return 0; done; return 1; }
is_unready() { kubectl wait --for=condition=Ready=false "pod/$1" --timeout=0; }

# cut_off POD: drops the packets between the pod and the other pods of the release, until writes continue without it.  The
# client and the kubelet still reach the pod.
cut_off()
{
	for address in $(kubectl get pods,services -l "app.kubernetes.io/instance=$release" --field-selector "metadata.name!=$1" \
		-o 'jsonpath={.items[*].status.podIP} {.items[*].spec.clusterIP}' | sed s/None//); do
		firewall "$1" -A INPUT -s "$address" -j DROP
		firewall "$1" -A OUTPUT -d "$address" -j DROP
	done
	case $1 in
		*-pooler-*) wait_until 120 "$1 leaves its Service" is_unready "$1" ;;
		*) wait_until 120 "a leader runs without $1" has_lost "$1" ;;
	esac
	wait_until 120 'the client writes' has_written_since $(($(now_ms) + 5000))
	firewall "$1" -F
}

standby() { names pods | tr ' ' '\n' | grep -vx "$(leader)" | head -n 1; }

# survive_faults [POD...]: deletes each database pod and each given pod.  Cuts off the leader, a standby and the first given pod.
survive_faults()
{
	for victim in $(names pods) "$@"; do
		survive "deletion of $victim$([ "$victim" != "$(leader)" ] || echo ', the leader')" kubectl delete pod "$victim"
	done
	survive 'the leader is cut off' cut_off "$(leader)"
	survive 'a standby is cut off' cut_off "$(standby)"
	[ $# = 0 ] || survive "$1 is cut off" cut_off "$1"
}

# without_errors COMMAND...: checks that neither the client nor four lasting sessions of pgbench get an error from the poolers
# while the command runs.
without_errors()
{
	errors=$(kubectl logs $writer | grep -cvE '^[0-9]+ [0-9]+$' || :)
	printf '%s\n' 'BEGIN;' 'UPDATE written SET id = id WHERE id = (SELECT min(id) FROM written);' 'COMMIT;' |
		kubectl exec -i $writer -- sh -c 'cat >/tmp/script'
	# shellcheck disable=SC2016
	in_pod $writer sh -c 'pgbench -n -c 4 -R 20 -T 9999 -f /tmp/script "$(cat /tmp/url)" >/tmp/pgbench 2>&1 & echo $! >/tmp/pid'
	wait_until 60 'pgbench is connected' in_pod $writer grep -q '^pgbench (' /tmp/pgbench
	"$@"
	# shellcheck disable=SC2016
	in_pod $writer sh -c 'kill $(cat /tmp/pid) && ! grep -v "^pgbench (" /tmp/pgbench'
	expect 'errors of the client' "$(kubectl logs $writer | grep -vE '^[0-9]+ [0-9]+$' | tail -n +$((errors + 1)))" ''
}

roll_out() { upgrade "$@"; await_rollout; }

# ---- steps --------------------------------------------------------------------------------

all_options=replicas=2,pooler.enabled=true,persistence.wal.size=1Gi

step_lint()
{
	helm lint --strict $chart
	expect 'appVersion of the chart' "$(helm show chart $chart | sed -n 's/^appVersion: "\(.*\)"/\1/p')" \
		"$(sed -n "s/^default_version = '\(.*\)'/\1/p" /sources/control/pg_quorum.control)"
	helm lint --strict $chart --set existingSecret=own,podAntiAffinity=required,metrics.podMonitor.enabled=true,persistence.storageClass=fast
	helm lint --strict $chart --set $all_options,tls.existingSecret=own
	expect 'Secrets rendered with existingSecret' "$(helm template pg $chart --set existingSecret=own | grep -c '^kind: Secret')" 0
	expect 'affinity with a load balancer' "$(helm template pg $chart --set service.read.type=LoadBalancer | grep -c 'sessionAffinity:')" 1
	helm template pg $chart --set metrics.podMonitor.enabled=true | grep 'targetLabel: job, replacement: "pg_quorum/default/pg"'
	expect 'verification in a new cluster' "$(helm template pg $chart --set tls.existingSecret=own | grep -c verify-full)" 1
	expect 'verification if it is declined' "$(helm template pg $chart --set tls.existingSecret=own,tls.verify=false | grep -c verify-full)" 0
	for value in replicas=1 pooler.settings.auth_file=x persistence.wal.sizes=1Gi replica=5 settings.port=5433 bootstrap.user=postgres bootstrap.window=soon fullnameOverride=1st tls.verify=true \
		backup.schedule.weekly=x updateStrategy=Never; do
		! helm template pg $chart --set $value >/dev/null || fail "the chart accepts $value"
	done
}

schema='bootstrap.scripts.schema\.sql=SET ROLE app; CREATE TABLE written (id bigint PRIMARY KEY)'
start_cluster() { kubectl get --raw /readyz 2>/dev/null || /sources/test/deploy/kubernetes_cluster.sh; }

# The check connects by name, and DNS can return the old address of a recreated pod for 30 seconds.
passes_check() { wait_until 60 'the check passes' in_pod "$1" pg_quorum check; }

# kubectl picks the pod that has been ready for the longest time, which after a rollout is the witness.
forwards_port()
(
	kubectl port-forward "service/$release" 15432:5432 &
	forwarder=$!
	trap 'kill $forwarder' EXIT
	wait_until 60 'the forwarded port leads to PostgreSQL' pg_isready -h 127.0.0.1 -p 15432
)

# Tests an upgrade from the chart and the image of the previous release.
step_from_previous()
{
	release=old writer=old-writer
	start_cluster
	helm install old "$LAB/previous/$chart" --set "$schema" --set $all_options,settings.work_mem=7MB
	start_writer
	verify 3
	before=$(kubectl get secret old -o 'jsonpath={.metadata.uid}{.data}')
	expect 'uses of a label that the running pods lack' "$(upgrade --dry-run=server | grep -c '^ *pg-quorum/kind:')" 1
	survive 'upgrade of the database pods' follow reset-then-reuse
	upgrade
	forwards_port
	survive 'upgrade of the witness and the poolers' kubectl delete pod old-witness-0 old-pooler-0 old-pooler-1
	logs_in sslmode=require
	expect 'the Secret' "$(kubectl get secret old -o 'jsonpath={.metadata.uid}{.data}')" "$before"
	expect 'work_mem' "$(sql old-0 'SHOW work_mem')" 7MB
	passes_check old-0
	kubectl delete pod $writer
	remove_release
}

has_wal_volumes()
{
	for pod in $(names pods); do
		expect "the WAL of $pod" "$(in_pod "$pod" readlink /var/lib/postgresql/data/pgdata/pg_wal)" /var/lib/postgresql/wal/pg_wal
	done
}

# Selects a release with a witness, poolers, WAL volumes and the user's certificate, and installs it if necessary.  Its image
# has the pgbouncer and HAProxy of Debian 13; the step "pooler" has those of Debian 12.  The step "all_options" removes it.
use_all_options()
{
	release=all writer=all-writer
	! helm status all >/dev/null 2>&1 || return 0
	start_cluster
	issue_certificate tls 'DNS:*.all-members,DNS:all-pooler.default.svc'
	kubectl create secret generic all-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
	helm install all $chart --set "$schema" --set $all_options,tls.existingSecret=all-tls,podAntiAffinity=required,image.tag=2.1-pg17
	start_writer pooled
	verify 3
}

# password_is VERDICT ROLE PASSWORD: succeeds if the first pooler has "accepted" or "rejected" the password.
password_is() { [ "$(kubectl exec -i "$release-pooler-0" -- perl - "$2" "$3" </sources/test/deploy/scram_login.pl)" = "$1" ]; }

# rejects_role ROLE PASSWORD: waits until the role's password is rejected, and checks that the empty one is too.
rejects_role()
{
	wait_until 60 "the password of $1 is rejected" password_is rejected "$@"
	password_is rejected "$1" '' || fail "the pooler accepts an empty password for $1"
}

has_failed_twice() { [ "$(has_logged "$release-pooler-0" 'permission denied for view' | wc -l)" -ge 2 ]; }

step_revoked_role()
{
	use_all_options
	# The verifier of "a" is too long for pgbouncer, and would precede the others in its file.
	sql "$(leader)" "CREATE ROLE a LOGIN PASSWORD 'first'; CREATE ROLE shop LOGIN PASSWORD 'first';
		UPDATE pg_authid SET rolpassword = replace(rolpassword, '4096:', '4096:' || repeat('salt', 999)) WHERE rolname = 'a'"
	wait_until 60 'a new role logs in' password_is accepted shop first
	sql "$(leader)" 'ALTER ROLE shop NOLOGIN'
	rejects_role shop first
	rejects_role pgbouncer wrong

	# The pooler trusts the passwords for one minute after it has last read them.
	in_pod "$(leader)" psql -X -c 'REVOKE SELECT ON quorum_pooler.auth_file FROM quorum_pooler'
	wait_until 40 'the pooler cannot read the passwords' has_failed_twice
	password_is accepted app "$(secret app-password)" || fail 'the pooler has forgotten the passwords at once'
	in_pod all-pooler-0 touch --date='1 minute ago' /tmp/fetched
	rejects_role app "$(secret app-password)"
	in_pod "$(leader)" psql -X -c 'GRANT SELECT ON quorum_pooler.auth_file TO quorum_pooler'
	wait_until 60 'the password is accepted again' password_is accepted app "$(secret app-password)"
	verify 3
}

# cancels_statements URL_NAME: interrupts psql in twelve statements, because a Service may choose the right pod by chance.
cancels_statements()
{
	# shellcheck disable=SC2016
	in_pod $writer bash -ec 'for _ in {1..12}; do
		: >/tmp/canceled
		psql -X "$0" -c "DO \$\$BEGIN RAISE NOTICE $1; PERFORM pg_sleep(30); END\$\$" >/tmp/canceled 2>&1 &
		until [ -s /tmp/canceled ]; do sleep 0.1; done
		kill -INT $!
		wait
		grep "canceling statement due to user request" /tmp/canceled
	done' "$(printed_url "$1")" "'running'" || fail "a statement has continued behind the Service for $1"
}

step_cancel()
{
	use_all_options
	for url in writes reads pooled; do cancels_statements $url; done
}

has_budget() { [ "$(kubectl get pdb "$release" -o 'jsonpath={.status.expectedPods} {.status.disruptionsAllowed}')" = "$1" ]; }

# drain POD SECONDS: drains the pod's node of that pod, and lets it return.
drain()
{
	node=$(kubectl get pod "$1" -o 'jsonpath={.spec.nodeName}') result=0
	kubectl drain "$node" --delete-emptydir-data --pod-selector="statefulset.kubernetes.io/pod-name=$1" --timeout="$2s" || result=$?
	kubectl uncordon "$node"
	return $result
}

# Scaling the witness to 0 prolongs the moment between the deletion and the recreation of its pod.
step_drain()
{
	use_all_options
	kubectl scale statefulset all-witness --replicas=0
	wait_until 120 'the disruption budget is used up without the witness' has_budget '2 0'
	! drain all-0 5 2>"$state/refusal" || fail 'a drain has removed the majority'
	grep 'disruption budget' "$state/refusal"
	kubectl scale statefulset all-witness --replicas=1
	verify 3
	survive "drain of the leader's node" drain "$(leader)" 120
}

pooler_id() { kubectl get pod "$release-pooler-0" -o 'jsonpath={.metadata.uid}'; }
has_new_pooler() { [ "$(pooler_id)" != "$1" ]; }

# Deletes the first pooler during a transaction, which continues after pgbouncer has begun to shut down.
stop_pooler_in_transaction()
{
	id=$(pooler_id)
	# After failed logins, pgbouncer rejects one more client before it tries again.  The writer may have moved to the other pooler.
	wait_until 60 'this pooler reaches the leader' logs_in "host=$release-pooler-0&port=6432"
	in_pod $writer psql -X "$(printed_url pooled)&host=$release-pooler-0&port=6432" --set=ON_ERROR_STOP=1 -c BEGIN \
		-c '\! touch /tmp/waiting; while [ -e /tmp/waiting ]; do sleep 0.1; done' -c 'SELECT pg_sleep(3)' -c COMMIT &
	client=$!
	wait_until 60 'the transaction has begun' in_pod $writer test -e /tmp/waiting
	kubectl delete pod "$release-pooler-0" --wait=false
	wait_until 60 'pgbouncer shuts down' has_logged "$release-pooler-0" 'got SIGINT'
	in_pod $writer rm /tmp/waiting
	wait $client || fail 'the pooler has ended a running transaction'
	wait_until 120 'the pooler stops after the transaction' has_new_pooler "$id"
}

step_stop_pooler()
{
	use_all_options
	survive 'deletion of a pooler' stop_pooler_in_transaction
}

step_all_options()
{
	use_all_options
	has_wal_volumes
	passes_check all-0
	kubectl exec -i $writer -- sh -c 'cat >/tmp/ca.crt' <ca.crt
	in_pod $writer psql -X "$(printed_url pooled)&sslmode=verify-full&sslrootcert=/tmp/ca.crt" -c 'SELECT 1'

	issue_certificate tls 'DNS:*.all-members,DNS:all-pooler.default.svc'
	kubectl create secret generic all-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt --dry-run=client -o yaml |
		kubectl apply -f -
	survive 'rollout behind the poolers' without_errors roll_out --set settings.work_mem=5MB
	forwards_port
	for address in $(poolers -o 'jsonpath={.items[*].status.podIP}'); do
		wait_until 180 "the pooler at $address presents the renewed certificate" presents_certificate "$address" tls.crt 6432
	done
	kubectl delete pod/$writer secret/all-tls
	remove_release
}

step_install()
{
	start_cluster
	kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
	! kubectl run unrestricted --image=$IMAGE --dry-run=server 2>"$state/refusal" || fail 'Pod Security is not enforced'
	grep 'violates PodSecurity' "$state/refusal"

	set -- --set bootstrap.window=4m,metrics.podAnnotations=true,settings.track_commit_timestamp=on --set "$schema"
	since=$(now_ms)
	eval "$(block 'helm install pg ' | head -n 1)" '"$@"'
	start_writer
	figure 'from "helm install" to the first write' $(($(acknowledged | head -n 1 | cut -d' ' -f1) - since))
	verify 3
	expect 'restarts of containers' "$(pods -o 'jsonpath={.items[*].status.containerStatuses[0].restartCount}')" '0 0 0'
	eval "$(block 'helm install pg ' | tail -n +2)"
	follow LEADER=
	expect 'the leader' "$LEADER" "$(leader)"
	[ "$(kubectl logs pg-0 | grep -c 'request is in progress')" -lt 10 ] || fail 'the joining members have flooded the log'
	in_pod pg-0 pg_quorum check
	in_pod pg-0 test ! -e /var/run/secrets/kubernetes.io

	# A Service always chooses the same member for this client, so also try each member.
	for host in pg-read pg-0.pg-members pg-1.pg-members pg-2.pg-members; do
		expect "the URL for reads at $host" "$(in_pod writer psql -XAt "$(printed_url reads)&host=$host" -c 'SELECT pg_is_in_recovery()')" t
	done
	cancels_statements writes
	in_pod writer bash -c 'exec 3<>/dev/tcp/pg-0.pg-members/8008; printf "GET /metrics HTTP/1.0\r\n\r\n" >&3; grep ^pg_quorum_node_info <&3'
}

step_delete_leader()
{
	victim=$(leader) since=$(now_ms)
	kubectl delete pod "$victim"
	verify 3
	report_pause
}

# Prints the time and the addresses of the three members in DNS, five times a second.
watch_dns()
{
	while sleep 0.2; do
		addresses=$(for number in 0 1 2; do getent ahostsv4 "pg-$number.pg-members.default.svc.cluster.local." || :; done |
			awk '/STREAM/ { printf " %s", $1 }')
		echo "$(now_ms)$addresses"
	done
}

step_delete_all()
{
	since=$(now_ms)
	watch_dns >"$state/dns" &
	watcher=$!
	trap 'kill $watcher' EXIT
	kubectl delete pod pg-0 pg-1 pg-2
	verify 3
	wait_until 60 'DNS has the new addresses' grep " $(pod_addresses)\$" "$state/dns"
	resolved=$(grep -m 1 " $(pod_addresses)\$" "$state/dns" | cut -d' ' -f1)
	report_pause
	figure 'from the new addresses in DNS to the first write' $(($(longest_pause "$since" | cut -d' ' -f2) - resolved)) 5000
}

step_rolling_update()
{
	# shellcheck disable=SC2016
	text='$$ $(POD_NAME) $1'
	since=$(now_ms) connections=$(($(sql pg-0 'SHOW max_connections') + 10))
	eval "$(block 'settings.shared_buffers' | sed 's/=2GB/=64MB/')" --set settings.max_connections=$connections '--set-literal "settings.syslog_ident=$text"'
	await_rollout
	figure 'duration of the update' $(($(now_ms) - since))
	verify 3
	for pod in pg-0 pg-1 pg-2; do expect "max_connections of $pod" "$(sql $pod 'SHOW max_connections')" $connections; done
	expect 'a setting with dollar signs' "$(sql pg-0 'SHOW syslog_ident')" "$text"
	report_pause 1000
}

# A pod that refuses a setting stops the rollout.  Kubernetes 1.34 replaces that pod after the correction.
step_stuck_rollout()
{
	since=$(now_ms) ids=$(pod_ids)
	upgrade --set settings.temp_buffers=many
	wait_until 180 'pg-2 refuses the setting' has_logged pg-2 'temp_buffers.*many'
	wait_until 60 'the client writes' has_written_since "$(now_ms)"
	expect 'the other pods' "$(pod_ids | cut -d' ' -f1,2)" "${ids% *}"
	roll_out --set settings.temp_buffers=9MB
	verify 3
	expect 'temp_buffers' "$(sql pg-0 'SHOW temp_buffers')" 9MB
	report_pause
}

# refused POD COMMAND...: checks that the Helm command fails because the pod is down, and restarts no pod.
refused()
{
	ids=$(pod_ids) down=$1
	shift
	! "$@" || fail "\"$*\" has succeeded while $down is down"
	has_logged pg-rollout-check "not ready: $down"
	expect "pods after \"$*\"" "$(pod_ids)" "$ids"
}

deployed_revision() { helm history pg -o json | jq 'map(select(.status == "deployed"))[-1].revision'; }

# Tests repair mode, in which pg-0 runs without PostgreSQL.  Its files are copied, as in a move to another
# volume.
step_pod_down()
{
	since=$(now_ms) original=$(deployed_revision)
	roll_out --set settings.work_mem=5MB
	REPAIR='["pg-0"]' follow repair=
	wait_until 120 'pg-0 runs for repairs' has_logged pg-0 'PostgreSQL is not started'
	# shellcheck disable=SC2016
	in_pod pg-0 sh -ec 'pg_controldata | grep "state: *shut down"; cd "$PGDATA/.."; mv pgdata old; cp -a old pgdata; rm -r old'
	refused pg-0 upgrade --set settings.work_mem=6MB
	refused pg-0 helm rollback pg "$original"
	helm rollback pg "$(deployed_revision)"
	upgrade --set settings.work_mem=6MB,updateStrategy=OnDelete
	expect 'pods after a change with OnDelete' "$(pod_ids)" "$ids"
	expect 'restarts of pg-0' "$(kubectl get pod pg-0 -o 'jsonpath={.status.containerStatuses[0].restartCount}')" 0
	wait_until 60 'the client writes' has_written_since "$(now_ms)"
	report_pause 5000

	REPAIR='[]' follow repair=
	wait_until 120 'pg-0 accepts connections' in_pod pg-0 pg_isready
	in_pod pg-0 pg_quorum rejoin
	verify 3
	expect 'work_mem of the new pod' "$(sql pg-0 'SHOW work_mem')" 6MB

	helm rollback pg "$original"
	await_rollout
	verify 3
	expect 'work_mem after the rollback' "$(sql pg-0 'SHOW work_mem')" 4MB
}

# Tests the worst case of a lost volume: pg-0 is both the leader and the only member that may create a
# cluster.
step_lose_claim()
{
	[ "$(leader)" = pg-0 ] || in_pod pg-0 pg_quorum switchover --to=pg-0
	since=$(now_ms) volume=$(kubectl get pvc data-pg-0 -o 'jsonpath={.spec.volumeName}')
	lose_claims pg-0
	verify 3
	[ "$(kubectl get pvc data-pg-0 -o 'jsonpath={.spec.volumeName}')" != "$volume" ] || fail 'pg-0 has its old volume'
	report_pause
}

# scale REPLICAS [POD...]: runs the manual's commands for scaling.
scale()
{
	count=$1
	shift
	REPLICAS=$count PODS=$* follow 'pg_quorum remove'
}

step_scale()
{
	since=$(now_ms) addresses=$(pod_addresses)
	scale 5
	verify 5
	REPLICAS=3 PODS='pg-4 pg-3' eval "$(block 'pg_quorum remove' | grep -v 'delete pvc')"
	kubectl wait --for=delete pod/pg-3 pod/pg-4 --timeout=120s
	verify 3

	# Scale up again.  pg-3 gets a new volume.  pg-4 keeps that of a removed member, and must report the
	# removal.
	kubectl delete pvc data-pg-3 wal-pg-3 --ignore-not-found
	scale 5
	wait_until 180 'pg-4 reports that it was removed' has_logged pg-4 'removed'
	lose_claims pg-4
	verify 5
	scale 3 pg-4 pg-3
	verify 3
	expect 'addresses of the first three pods' "$(pod_addresses)" "$addresses"
	report_pause
}

# Changes the release to two database pods and a witness, and back.
step_witness()
{
	survive 'change to a witness' scale 2 pg-2
	passes_check pg-0
	# shellcheck disable=SC2016
	in_pod pg-0 sh -c 'cat /etc/pg_quorum/cluster-secret; echo; grep -oE "[0-9a-f]{32,}" "$PGDATA/pgsql_tmp.quorum/secret"' >"$state/secrets"
	kubectl exec -i pg-witness-0 -- sh -c 'test ! -e /etc/pg_quorum && { grep -rFf - /var/lib/postgresql /tmp; [ $? = 1 ]; }' <"$state/secrets"
	expect 'the pods behind the Service' "$(kubectl get endpointslices -l kubernetes.io/service-name=pg -o json |
		jq -r '[.items[] | select(.ports[0]) | .endpoints[].targetRef.name] | sort | join(" ")')" 'pg-0 pg-1'
	wait_until 60 'the disruption budget counts the witness' has_budget '3 1'

	survive_faults pg-witness-0
	survive 'loss of the volume of the witness' lose_claims pg-witness-0
	survive 'rollout with a witness' roll_out --set settings.maintenance_work_mem=65MB

	kubectl scale statefulset pg-witness --replicas=0
	kubectl wait --for=delete pod/pg-witness-0 --timeout=120s
	refused pg-witness-0 upgrade --set settings.maintenance_work_mem=66MB
	kubectl scale statefulset pg-witness --replicas=1
	verify 3
	survive 'change to three pods' scale 3 pg-witness-0
}

logs_in() { in_pod $writer psql -X "$(printed_url pooled)&$1" -c 'SELECT 1'; }
is_rejected() { logs_in "$1" 2>&1 | grep -E "${2:-authentication failed}"; }
console() { in_pod "$1" psql -XAt -h /tmp -p 6432 pgbouncer pgbouncer -c "$2"; }
has_pool_size() { console pg-pooler-0 'SHOW CONFIG' | grep "^default_pool_size|$1|"; }
waits_for_passwords() { console "$1" 'SHOW POOLS' | grep '^0_quorum|quorum_pooler|0|1|'; }

# The poolers learn of the role when they resume, while they are still refilling their pools.
create_role_during_pause()
{
	for pooler in $(names poolers); do console "$pooler" PAUSE; done
	sql "$(leader)" "CREATE ROLE $1 LOGIN PASSWORD 'first'"
	for pooler in $(names poolers); do wait_until 10 "$pooler waits for the passwords" waits_for_passwords "$pooler"; done
	for pooler in $(names poolers); do console "$pooler" RESUME; done
	wait_until 30 'the new role logs in' password_is accepted "$1" first
}

# Adds the poolers to the release, and removes them again.
step_pooler()
{
	roll_out --set pooler.enabled=true
	verify 3
	redirect_writer pooled
	passes_check pg-0

	is_rejected sslmode=disable 'SSL required'
	is_rejected password=wrong
	is_rejected "user=postgres&password=$(secret superuser-password)"
	is_rejected dbname=pgbouncer 'not allowed'
	in_pod "$(leader)" psql -X -c "CREATE ROLE shop LOGIN PASSWORD 'first'" -c 'CREATE DATABASE shop' \
		-c 'REVOKE CONNECT ON DATABASE app FROM PUBLIC'
	wait_until 30 'a new role logs in to a new database' logs_in 'user=shop&password=first&dbname=shop'
	sql "$(leader)" "ALTER ROLE shop PASSWORD 'second'"
	wait_until 30 'the old password is rejected' is_rejected 'user=shop&password=first&dbname=shop'
	wait_until 30 'the new password is accepted' logs_in 'user=shop&password=second&dbname=shop'
	in_pod "$(leader)" psql -X -c 'DROP ROLE shop'
	rejects_role shop second
	cancels_statements pooled

	without_errors create_role_during_pause late
	survive 'switchover behind the poolers' without_errors in_pod pg-0 pg_quorum switchover
	# With pg-2 as the leader, the rollout needs at least two switchovers.
	[ "$(leader)" = pg-2 ] || in_pod pg-0 pg_quorum switchover --to=pg-2
	survive 'rollout of another image behind the poolers' without_errors \
		roll_out --set image.tag=2.1-pg15-2,pooler.settings.default_pool_size=15
	wait_until 120 'pgbouncer has reloaded its settings' has_pool_size 15
	survive_faults pg-pooler-0 pg-pooler-1
	survive 'deletion of a pooler' stop_pooler_in_transaction

	redirect_writer writes
	roll_out --set "pooler.enabled=false,image.tag=${IMAGE##*:}"
	verify 3
	expect 'quorum.pgbouncer' "$(sql pg-0 'SHOW quorum.pgbouncer')" ''
}

step_keep_secret()
{
	kubectl get secret pg -o json | jq 'del(.metadata.resourceVersion, .metadata.uid)' >"$state/secret"
	before=$(kubectl get secret pg -o 'jsonpath={.data}')
	upgrade
	! helm template pg $chart --show-only templates/secret.yaml | kubectl apply -f - || fail '"helm template" has replaced the Secret'

	kubectl delete secret pg
	! upgrade 2>"$state/refusal" || fail 'an upgrade has generated a second Secret'
	grep 'Secret "pg" is missing' "$state/refusal"
	kubectl create -f "$state/secret"

	helm get values pg -o yaml >"$state/values"
	helm uninstall pg
	kubectl wait --for=delete pod/pg-0 pod/pg-1 pod/pg-2 --timeout=120s
	helm install pg $chart --values "$state/values"
	expect 'the Secret' "$(kubectl get secret pg -o 'jsonpath={.data}')" "$before"
	verify 3
}

# Installs a second release with "helm template", as Argo CD does, and with a user ID that the image does not
# know.
step_existing_secret()
{
	SECRET=pg-secret follow cluster-secret=
	helm template other $chart --set existingSecret=pg-secret,podAntiAffinity=required \
		--set podSecurityContext.runAsUser=12345,podSecurityContext.runAsGroup=0,podSecurityContext.fsGroup=54321 >"$state/other.yaml"
	kubectl apply -f "$state/other.yaml"
	kubectl rollout status statefulset/other --timeout=400s
	wait_until 60 'the second cluster is healthy' in_pod other-1 pg_quorum status
	in_pod writer psql -X "postgresql://app:$(secret app-password pg-secret)@other/app" -c 'CREATE TABLE t ()'
	in_pod writer psql -X -c 'DROP TABLE t' \
		"postgresql://postgres:$(secret superuser-password pg-secret)@other-0.other-members,other-1.other-members,other-2.other-members/app?target_session_attrs=read-write"
	for number in 0 1 2; do
		in_pod other-$number pg_quorum hba add --first "host all nobody$number 192.0.2.0/24 reject"
		in_pod other-$number pg_quorum settings work_mem=$((5 + number))MB --yes
	done
	kubectl delete -f "$state/other.yaml" --cascade=foreground
	verify 3
}

step_access()
{
	[ "$(leader)" != pg-0 ] || in_pod pg-0 pg_quorum switchover
	follow 'hba add'
	! in_pod writer psql -X "$(printed_url writes)&sslmode=disable" -c '' || fail 'the new rule has no effect'

	old_url=$(printed_url writes) SECRET=pg-$(now_ms)
	eval "$(block cluster-secret= | sed 's/--from-literal=create-before.*//')"
	follow LEADER=
	# Without a terminal, psql reads the passwords from standard input.
	for key in app app superuser superuser; do secret $key-password "$SECRET"; echo; done | eval "$(block 'password app' | head -n 1)"
	redirect_writer writes "$SECRET"
	eval "$(block 'password app' | tail -n +2)"
	verify 3
	! in_pod writer psql -X "$old_url" -c '' || fail 'the old password is accepted'
	for pod in pg-0 pg-1 pg-2; do in_pod $pod pg_quorum check | grep '^ok  *the cluster uses the secret'; done
}

install_certificate()
{
	issue_certificate tls 'DNS:*.pg-members,DNS:*.restored-members,DNS:pg.default.svc'
	follow from-file=tls.crt
}

all_present_certificate() { for address in $(pod_addresses); do presents_certificate "$address" tls.crt || return; done; }

step_certificate()
{
	install_certificate
	follow tls.existingSecret
	verify 3
	kubectl exec -i writer -- sh -c 'cat >/tmp/ca.crt' <ca.crt
	in_pod writer psql -X "$(printed_url writes)&sslmode=verify-full&sslrootcert=/tmp/ca.crt" -c ''
	sql pg-0 'SHOW quorum.conninfo' | grep verify-full

	ids=$(pod_ids)
	install_certificate
	wait_until 180 'the members present the renewed certificate' all_present_certificate
	expect 'pods after the renewal' "$(pod_ids)" "$ids"
	verify 3
}

step_extension()
{
	follow image.tag=2.1-pg15-2
	verify 3
	sql "$(leader)" 'CREATE EXTENSION hypopg'
	for pod in pg-0 pg-1 pg-2; do wait_until 30 "$pod loads the extension" sql $pod 'SELECT hypopg_reset()'; done
}

backups() { in_pod pg-0 pgbackrest info --output=json | jq -r '[.[0].backup[].type] | unique | join(" ")'; }
has_backups() { [ "$(backups)" = "$1" ]; }

# Tests manual and scheduled backups.  Requires the image of the step "extension".
step_backup()
{
	[ -e s3/log ] || start_object_store minio
	follow repo1-type
	cp ca.crt pgbackrest
	echo repo1-storage-ca-file=/etc/pgbackrest/ca.crt >>pgbackrest/pgbackrest.conf
	follow backup.existingSecret
	follow LEADER=
	follow 'pgbackrest stanza-create'
	kubectl wait --for=condition=Complete job/first-backup --timeout=300s
	expect 'backups' "$(backups)" full

	# Scheduled backups must still work after a switchover.
	in_pod pg-0 pg_quorum switchover
	upgrade --set 'backup.schedule.incr=* * * * *'
	wait_until 240 'a scheduled backup' has_backups 'full incr'
	upgrade --set 'backup.schedule.incr=0 2 * * 1-6'

	kubectl create job wrong --from=cronjob/pg-backup-full --dry-run=client -o json |
		jq '.spec.backoffLimit = 0 | .spec.template.spec.containers[0].args[-1] = "wrong"' | kubectl create -f -
	kubectl wait --for=condition=Failed job/wrong --timeout=120s
	has_logged job/wrong "'wrong' is not allowed"
	verify 3
}

# restore_release FILTER...: runs the manual's restore commands, after piping them through FILTER.  Writes the
# restored rows to $state/restored.
restore_release()
{
	in_pod "$(leader)" pgbackrest check
	SECRET=$(secret_name)
	follow 'helm install restored'
	release=restored
	wait_until 300 'restored-0 waits for a backup' has_logged restored-0 'no member has data'
	eval "$(block 'pg_quorum restore' | "$@")"
	follow 'pg_ctl stop'
	wait_until 400 'three restored members' is_healthy 3
	sql restored-2 'SELECT id FROM written' | sort >"$state/restored"
	expect 'archive_mode of the restored cluster' "$(sql "$(leader)" 'SHOW archive_mode')" off
	in_pod writer psql -X "$(printed_url writes)" -c 'CREATE TABLE t ()'
	remove_release
	release=pg
}

# Restores into a second release while the original cluster keeps running.  Requires the step "backup".
step_restore()
{
	in_pod pg-0 pg_quorum switchover
	wait_until 60 'the client writes' has_written_since $(($(now_ms) + 2000))
	TARGET=$(sql pg-0 'SELECT now()')
	wait_until 60 'the client writes' has_written_since $(($(now_ms) + 2000))
	restore_release cat
	sql "$(leader)" "SELECT id FROM written WHERE pg_xact_commit_timestamp(xmin) <= '$TARGET'" | sort | diff - "$state/restored"
	echo "figure: $(wc -l <"$state/restored") rows restored, exactly those up to the target"

	acknowledged | cut -d' ' -f2 | sort >"$state/archived"
	restore_release sed "s/ --type=time --target='[^']*'//"
	expect 'archived rows that are missing' "$(comm -23 "$state/archived" "$state/restored" | wc -l)" 0
	verify 3
}

claims() { kubectl get pvc -l app.kubernetes.io/instance=pg -o "jsonpath={.items[*].spec.$1}"; }

# Tests changing the size and class of the volumes.  The lab cannot resize volumes, so only the claims are
# checked.
step_volumes()
{
	ids=$(pod_ids)
	VALUE=persistence.size=20Gi follow cascade=orphan
	follow 'patch pvc'
	verify 3
	expect 'sizes of the claims' "$(claims resources.requests.storage)" '20Gi 20Gi 20Gi'
	VALUE=persistence.storageClass=fast follow cascade=orphan
	verify 3
	expect 'pods after the StatefulSet was replaced' "$(pod_ids)" "$ids"
	for pod_name in pg-0 pg-1 pg-2; do replace_volumes $pod_name; done
	expect 'classes of the claims' "$(claims storageClassName)" 'fast fast fast'
}

replace_volumes() { POD=$1 follow 'delete pvc "data-$POD'; verify 3; }

# lose_claim NAME POD: deletes one of the pod's two claims.
lose_claim()
{
	kubectl delete pvc "$1-$2" --wait=false
	kubectl delete pod "$2"
}

lose_wal()
{
	lose_claim wal "$1"
	wait_until 180 "$1 waits for its WAL" has_logged "$1" 'waiting for the WAL directory'
	wait_until 60 'the client writes' has_written_since "$(now_ms)"
	replace_volumes "$1"
}

# Adds WAL volumes to the release, and tests the loss of only one of the leader's two volumes.
step_wal_volume()
{
	VALUE=persistence.wal.size=1Gi follow cascade=orphan
	await_rollout
	verify 3
	for pod_name in pg-0 pg-1 pg-2; do replace_volumes $pod_name; done
	has_wal_volumes
	survive_faults

	victim=$(leader)
	survive "loss of the leader's data volume" lose_claim data "$victim"
	in_pod "$victim" sh -c 'ls /var/lib/postgresql/wal/pg_wal.before-join/0* && rm -r /var/lib/postgresql/wal/pg_wal.before-join'
	survive "loss of the leader's WAL volume" lose_wal "$(leader)"
	has_wal_volumes
}

# Tests a major upgrade.  The client moves to another Helm release, so only "lose_all_claims" can follow this
# step.
step_major_upgrade()
{
	follow 'helm install pg17'
	follow LEADER=
	follow 'pg_dump -Fc'
	release=pg17
	note_identifier
	redirect_writer writes
	verify 3
	expect 'the major release' "$(sql pg17-0 "SELECT current_setting('server_version_num')::int / 10000")" 17
	(release=pg && redirect_writer writes)
	remove_release
}

window_has_ended() { [ "$(date +%s)" -gt "$(date -d "$(secret create-before pg)" +%s)" ]; }

# Checks that no empty cluster is created after all volumes are lost.  This step must be the last one.
step_lose_all_claims()
{
	wait_until 300 'the creation window ends' window_has_ended
	upgrade --set existingSecret= --no-hooks
	lose_claims pg-0 pg-1 pg-2
	since=$(now_ms)
	wait_until 300 'pg-0 declines to create a cluster' has_logged pg-0 'create-before is in the past'
	upgrade
	for pod in pg-0 pg-1 pg-2; do
		wait_until 120 "$pod runs without data" in_pod $pod sh -c 'test ! -e "$PGDATA/PG_VERSION"'
	done
	expect 'ready pods' "$(count_ready pods)" 0
	! has_written_since "$since" || fail 'the client has written to a new cluster'

	helm uninstall pg
	follow 'kubectl delete secret'
	expect 'what remains' "$(kubectl get secret,pvc -o name | grep -E '/(pg|(data|wal)-pg-.*)$')" ''
}

# shellcheck disable=SC2086
[ $# -gt 0 ] || set -- $all_steps
for step; do
	if [ "$step" = install ] || [ -e "$state/pg.identifier" ]; then break; fi
	echo "$own_release_steps" | grep -qw "$step" || { set -- install "$@"; break; }
done
run_steps "$@"
