#!/bin/sh
# kubernetes.sh
#	Tests the Helm chart on a Kubernetes cluster with three nodes, under a writing client: make kubernetes-test.
#
# usage, in the lab (lab.sh): [TIMING=1] kubernetes.sh [STEP...]
# "install" is run first if the chart is not installed.  Every step ends by checking that no acknowledged row is missing
# and that all members belong to the original cluster.  Pauses are printed; TIMING=1 also fails if one misses its target.
set -eu
. /sources/test/deploy/lab_common.sh
cd /sources
chart=control/helm/pg-quorum
state=$LAB/state
all_steps='lint install delete_leader delete_all rolling_update lose_claim scale keep_secret existing_secret lose_all_claims'

# ---- the cluster --------------------------------------------------------------------------

pods() { kubectl get pods -l app.kubernetes.io/instance=pg "$@"; }
in_pod() { pod=$1; shift; timeout 120 kubectl exec "$pod" -- "$@"; }
sql() { in_pod "$1" psql -XAtq -d app -c "$2"; }
leader() { in_pod pg-0 pg_quorum status --json | jq -r .leader; }
ready_pods() { pods -o json | jq '[.items[] | select(.metadata.deletionTimestamp == null and .status.containerStatuses[0].ready)] | length'; }
pod_addresses() { pods -o 'jsonpath={.items[*].status.podIP}'; }
secret() { kubectl get secret "${2:-pg}" -o "jsonpath={.data.$1}" | base64 -d; }
upgrade() { helm upgrade pg $chart --reuse-values "$@"; }
has_logged() { kubectl logs "$1" | grep -E "$2"; }

is_healthy()
{
	[ "$(ready_pods)" = "$1" ] && in_pod pg-0 pg_quorum status --json | jq ".status == \"healthy\" and .voters == $1" | grep -x true
}

# Kubernetes deletes a claim when its pod has ended.
lose_claims()
{
	for pod; do kubectl delete pvc "data-$pod" --wait=false; done
	kubectl delete pod "$@"
}

show_state()
{
	kubectl get pods,pvc -o wide
	for pod in $(pods -o name); do echo "== $pod"; kubectl logs "$pod" --tail=15; done
}

# ---- the client ---------------------------------------------------------------------------

# The client is an ordinary pod.  It uses the URL that "helm install" prints, and the password from the Secret.
start_writer()
{
	jq -n --arg image $IMAGE --rawfile script /sources/test/deploy/writer.sh --arg url "$(printed_url writes)" '
		{apiVersion: "v1", kind: "Pod", metadata: {name: "writer"}, spec: {
			terminationGracePeriodSeconds: 0,
			securityContext: {runAsNonRoot: true, seccompProfile: {type: "RuntimeDefault"}},
			containers: [{name: "writer", image: $image, args: ["bash", "-c", $script, "writer", $url],
				env: [{name: "PGPASSWORD", valueFrom: {secretKeyRef: {name: "pg", key: "app-password"}}}],
				securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: ["ALL"]}}}]}}' | kubectl create -f -
}

printed_url() { helm get notes pg | sed -n "s/^ *$1: *//p"; }
acknowledged() { kubectl logs writer | grep -E '^[0-9]+ [0-9]+$'; }
has_written_since() { [ "$(acknowledged | tail -n 1 | cut -d' ' -f1)" -gt "$1" ]; }

# Prints the length and the end of the longest interval between two acknowledged rows since the given time.
longest_pause() { acknowledged | awk -v last="$1" '$1 > last { if ($1 - last > most) { most = $1 - last; end = $1 } last = $1 } END { print most, end }'; }

# figure DESCRIPTION MILLISECONDS [TARGET]
figure()
{
	echo "figure: $1: $2 ms${3:+ (target: under $3 ms)}"
	[ -z "$TIMING" ] || [ -z "${3:-}" ] || [ "$2" -lt "$3" ] || fail "$1: the target was missed"
}

# verify MEMBERS: the cluster recovers, is the original one, and has every acknowledged row.
verify()
{
	wait_until 400 "$1 healthy members" is_healthy "$1"
	wait_until 60 'the client writes' has_written_since "$(now_ms)"
	for pod in $(pods -o name); do
		expect "system identifier of $pod" "$(sql "$pod" 'SELECT system_identifier FROM pg_control_system()')" "$(cat "$state/identifier")"
	done
	acknowledged | cut -d' ' -f2 | sort >"$state/acknowledged"
	sql "$(leader)" 'SELECT id FROM written' | sort >"$state/rows"
	expect 'acknowledged rows that are missing' "$(comm -23 "$state/acknowledged" "$state/rows" | wc -l)" 0
	echo "figure: $(wc -l <"$state/acknowledged") rows acknowledged so far, none lost"
}

report_pause() { figure 'longest pause of writes' "$(longest_pause "$since" | cut -d' ' -f1)" "$@"; }

# ---- steps --------------------------------------------------------------------------------

step_lint()
{
	helm lint --strict $chart
	expect 'appVersion of the chart' "$(helm show chart $chart | sed -n 's/^appVersion: "\(.*\)"/\1/p')" \
		"$(sed -n "s/^default_version = '\(.*\)'/\1/p" /sources/control/pg_quorum.control)"
	helm lint --strict $chart --set existingSecret=own,podAntiAffinity=required,metrics.podMonitor.enabled=true,persistence.storageClass=fast
	expect 'Secrets rendered with existingSecret' "$(helm template pg $chart --set existingSecret=own | grep -c '^kind: Secret')" 0
	for value in replicas=2 replica=5 settings.port=5433 bootstrap.user=postgres bootstrap.window=soon fullnameOverride=1st; do
		! helm template pg $chart --set $value >/dev/null || fail "the chart accepts $value"
	done
}

step_install()
{
	kubectl get --raw /readyz 2>/dev/null || /sources/test/deploy/kubernetes_cluster.sh
	kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
	! kubectl run unrestricted --image=$IMAGE --dry-run=server 2>"$state/refusal" || fail 'Pod Security is not enforced'
	grep 'violates PodSecurity' "$state/refusal"

	set -- --set bootstrap.window=4m,metrics.podAnnotations=true \
		--set 'bootstrap.scripts.schema\.sql=SET ROLE app; CREATE TABLE written (id bigint PRIMARY KEY)'
	since=$(now_ms)
	export REGISTRY="${IMAGE%/*}"
	eval "$(test/pages/block.sh kubernetes.md 'helm install')" '"$@"'
	start_writer
	wait_until 400 'the client writes' has_written_since 0
	figure 'from "helm install" to the first write' $(($(acknowledged | head -n 1 | cut -d' ' -f1) - since))
	sql pg-0 'SELECT system_identifier FROM pg_control_system()' >"$state/identifier"
	verify 3
	expect 'restarts of containers' "$(pods -o 'jsonpath={.items[*].status.containerStatuses[0].restartCount}')" '0 0 0'
	eval "$(test/pages/block.sh kubernetes.md 'kubectl rollout status')"
	# Without a terminal, psql reads the password from standard input.
	{ secret superuser-password; echo; } |
		eval "$(test/pages/block.sh kubernetes.md 'pg_quorum psql') -XAtc 'SELECT pg_is_in_recovery()'" | grep -x f
	in_pod pg-0 pg_quorum check
	in_pod pg-0 test ! -e /var/run/secrets/kubernetes.io

	# A Service chooses a member at random, so one connection proves little.
	for _ in 1 2 3 4 5 6 7 8 9 10; do
		expect 'the URL for reads leads to a standby' "$(in_pod writer psql -XAt "$(printed_url reads)" -c 'SELECT pg_is_in_recovery()')" t
	done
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
	since=$(now_ms) connections=$(($(sql pg-0 'SHOW max_connections') + 10))
	eval "$(test/pages/block.sh kubernetes.md 'settings.shared_buffers' | sed 's/=2GB/=64MB/')" --set settings.max_connections=$connections
	kubectl rollout status statefulset/pg --timeout=600s
	figure 'duration of the update' $(($(now_ms) - since))
	verify 3
	for pod in pg-0 pg-1 pg-2; do expect "max_connections of $pod" "$(sql $pod 'SHOW max_connections')" $connections; done
	report_pause 1000
}

# pg-0 is the member that creates clusters, and the leader has the newest data.
step_lose_claim()
{
	[ "$(leader)" = pg-0 ] || in_pod pg-0 pg_quorum switchover --to=pg-0
	since=$(now_ms) volume=$(kubectl get pvc data-pg-0 -o 'jsonpath={.spec.volumeName}')
	lose_claims pg-0
	verify 3
	[ "$(kubectl get pvc data-pg-0 -o 'jsonpath={.spec.volumeName}')" != "$volume" ] || fail 'pg-0 has its old volume'
	report_pause
}

# scale_down FILTER...: the procedure of the manual, as the filter passes it on.
scale_down()
{
	eval "$(test/pages/block.sh kubernetes.md 'pg_quorum remove' | "$@")"
	wait_until 120 'only three pods remain' has_three_pods
	verify 3
}

has_three_pods() { [ "$(pods -o name | wc -l)" = 3 ]; }

step_scale()
{
	since=$(now_ms) addresses=$(pod_addresses)
	eval "$(test/pages/block.sh kubernetes.md 'replicas=5')"
	verify 5
	scale_down grep -v 'delete pvc'

	# pg-3 follows the procedure.  pg-4 starts with the volume of a removed member, and must name the remedy.
	kubectl delete pvc data-pg-3
	upgrade --set replicas=5
	wait_until 180 'pg-4 reports that it was removed' has_logged pg-4 'removed'
	lose_claims pg-4
	verify 5
	scale_down cat
	expect 'addresses of the first three pods' "$(pod_addresses)" "$addresses"
	report_pause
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

# A second release, installed as Argo CD would do it, under a user ID that the image does not know.
step_existing_secret()
{
	eval "$(test/pages/block.sh kubernetes.md 'kubectl create secret')"
	helm template other $chart --set existingSecret=pg-secret,podAntiAffinity=required \
		--set podSecurityContext.runAsUser=12345,podSecurityContext.runAsGroup=0,podSecurityContext.fsGroup=54321 >"$state/other.yaml"
	kubectl apply -f "$state/other.yaml"
	kubectl rollout status statefulset/other --timeout=400s
	wait_until 60 'the second cluster is healthy' in_pod other-1 pg_quorum status
	in_pod writer psql -X "postgresql://app:$(secret app-password pg-secret)@other/app" -c 'CREATE TABLE t ()'
	in_pod writer psql -X -c 'DROP TABLE t' \
		"postgresql://postgres:$(secret superuser-password pg-secret)@other-0.other-members,other-1.other-members,other-2.other-members/app?target_session_attrs=read-write"
	kubectl delete -f "$state/other.yaml" --cascade=foreground
	verify 3
}

window_has_ended() { [ "$(date +%s)" -gt "$(date -d "$(secret create-before)" +%s)" ]; }

# Leaves no cluster, so it comes last.
step_lose_all_claims()
{
	wait_until 300 'the creation window ends' window_has_ended
	lose_claims pg-0 pg-1 pg-2
	since=$(now_ms)
	wait_until 300 'pg-0 declines to create a cluster' has_logged pg-0 'create-before'
	upgrade
	for pod in pg-0 pg-1 pg-2; do
		wait_until 120 "$pod runs without data" in_pod $pod sh -c 'test ! -e "$PGDATA/PG_VERSION"'
	done
	expect 'ready pods' "$(ready_pods)" 0
	! has_written_since "$since" || fail 'the client has written to a new cluster'

	helm uninstall pg
	eval "$(test/pages/block.sh kubernetes.md 'kubectl delete secret')"
}

# shellcheck disable=SC2086
[ $# -gt 0 ] || set -- $all_steps
case " $* " in
	' lint ' | *' install '*) ;;
	*) [ -e "$state/identifier" ] || set -- install "$@" ;;
esac
run_steps "$@"
