#!/bin/bash
# rollout-check.sh
#	Fails if restarting the pods in PG_QUORUM_MEMBERS, the highest first, would remove their majority.
#
# usage: rollout-check.sh CHECKSUM
# The environment describes the deployed revision.  If the new one has the same checksum, no pod will restart.
[ "$1" != "${PG_QUORUM_ROLLOUT:-}" ] || exit 0

# A rollout does not restart the witness, but needs its vote.
members=${PG_QUORUM_WITNESS:-},${PG_QUORUM_MEMBERS:-}

# is_ready HOST MODE: in mode "write", a standby need not have replayed the WAL that it has received.
is_ready()
{
	# shellcheck disable=SC2016
	timeout 3 bash -c 'exec 3<>"/dev/tcp/$0/8008" && printf "GET /readiness?mode=$1 HTTP/1.0\r\n\r\n" >&3 &&
		read -r _ status _ <&3 && [ "$status" = 200 ]' "$1" "$2" 2>/dev/null
}

# DNS can return the old address of a pod for 30 seconds.
while [ $SECONDS -lt 35 ]; do
	count=0 ready=0 streaming=0 down=''
	for member in ${members//,/ }; do
		count=$((count + 1))
		if is_ready "$member" write; then streaming=$((streaming + 1)); fi
		if is_ready "$member" apply; then ready=$((ready + 1)); else down="$down ${member%%.*}"; fi
	done
	[ $streaming -gt $((count / 2)) ] || exit 0 # there is no majority to lose

	# No other pod is replaced until the highest one is ready.
	[[ $down = *" ${member%%.*}" ]] || ready=$((ready - 1))
	[ $ready -le $((count / 2)) ] || exit 0
	sleep 1
done
echo "Restarting another pod would remove the majority, because these pods are not ready:$down." >&2
echo "Repair them or let them replay their WAL first, or set updateStrategy=OnDelete and delete one pod at a time." >&2
exit 1
