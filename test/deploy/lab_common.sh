#!/bin/sh
# lab_common.sh
#	Functions that lab.sh and the container tests share.  To be sourced.

LAB=${LAB:-/var/tmp/pg_quorum-lab}
export LAB

# The name under which lab.sh builds the image: the default of the Compose file and the chart.
# shellcheck disable=SC2034
IMAGE=docker.io/library/pg-quorum:2.1-pg15

fail() { echo "${0##*/}: $*" >&2; exit 1; }
now_ms() { date +%s%3N; }

# wait_until SECONDS DESCRIPTION COMMAND...: repeats the command until it succeeds, or ends the script.
wait_until()
{
	deadline=$(($(date +%s) + $1)) awaited="$2 within $1 s"
	shift 2
	until ("$@") >/dev/null 2>&1; do
		[ "$(date +%s)" -lt "$deadline" ] || { ("$@") >&2 || :; fail "expected: $awaited"; }
		sleep 0.5
	done
}

# expect DESCRIPTION ACTUAL EXPECTED: ends the script unless the two values are equal.
expect() { [ "$2" = "$3" ] || fail "$1: got \"$2\", expected \"$3\""; }

# run_steps NAME...: calls step_NAME for each name and prints TAP.  The output of a step is shown only if it fails, with
# that of show_state; lines that begin with "figure: " are always shown.  Stops at the first failure, because a step
# requires a healthy cluster.
run_steps()
{
	for step; do command -v "step_$step" >/dev/null || fail "there is no step \"$step\""; done
	echo "1..$#"
	for step; do
		began=$(date +%s) log=$LAB/logs/${0##*/}.$step.log
		# Do not run the step inside "if" or "||", where the shell would ignore "set -e".
		set +e
		(set -e; "step_$step") >"$log" 2>&1
		status=$?
		set -e
		sed -n 's/^figure: /# /p' "$log"
		if [ $status != 0 ]; then
			{ tail -n 30 "$log"; show_state 2>&1 || :; } | sed 's/^/#   /'
			echo "not ok - $step"
			exit 1
		fi
		echo "ok - $step ($(($(date +%s) - began)) s)"
	done
}

# child_of PIDFILE: prints the PID of the first child of the process in the file.
child_of()
{
	pid=$(cat "$1") && children=$(cat "/proc/$pid/task/$pid/children") && [ -n "$children" ] && echo "${children%% *}"
}

# make_cgroups NAME: creates a control group below the current one in each mounted hierarchy, and prints the paths.
# The limits of the current groups continue to apply.
make_cgroups()
{
	while IFS=: read -r _ controllers path; do
		case $controllers in
			'') top=/sys/fs/cgroup/unified; [ -d $top ] || top=/sys/fs/cgroup ;;
			*) top=/sys/fs/cgroup/${controllers#name=} ;;
		esac
		[ -e "$top/cgroup.procs" ] || continue
		parent=$top${path%/}
		mkdir -p "$parent/$1"
		if [ "$controllers" = cpuset ]; then
			for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$parent/$1/$file"; done
		fi
		echo "$parent/$1"
	done </proc/self/cgroup
}

# join_cgroups FILE: moves this shell into the groups that make_cgroups has printed.
join_cgroups() { while read -r group; do echo $$ >"$group/cgroup.procs"; done <"$1"; }

# mount_cgroups ROOT: mounts all cgroup hierarchies.  In a new cgroup namespace, they show only the current
# subtree.
mount_cgroups()
{
	top=$1/sys/fs/cgroup
	mount -t tmpfs -o mode=755 tmpfs "$top"
	while IFS=: read -r _ controllers _; do
		name=${controllers#name=}
		mkdir "$top/${name:-unified}"
		case $controllers in
			'') mount -t cgroup2 cgroup2 "$top/unified" ;;
			name=*) mount -t cgroup -o "none,$controllers" cgroup "$top/$name" ;;
			*) mount -t cgroup -o "$controllers" cgroup "$top/$name" ;;
		esac
	done </proc/self/cgroup
}

# protect_sysctls ROOT: makes /proc/sys read-only, except for /proc/sys/net, which is private to the network
# namespace.
protect_sysctls()
{
	mount --bind "$1/proc/sys/net" "$1/proc/sys/net"
	mount --rbind "$1/proc/sys" "$1/proc/sys"
	mount -o remount,bind,ro "$1/proc/sys"
}
