#!/bin/sh
# kubernetes_cluster.sh
#	Starts a Kubernetes cluster with three nodes.  Runs in the lab (lab.sh), and ends with it.
#
# The control plane and CoreDNS listen on 10.0.0.254.  Node N is containerd, kubelet and kube-proxy in namespaces and
# control groups of their own, on 10.0.0.(100 + N).  Volumes are directories that every node can mount, like network
# disks.  kubelet has no authentication, which is acceptable only because nothing outside the lab can reach it.
set -eu
. /sources/test/deploy/lab_common.sh
state=$LAB/state
server=https://10.0.0.254:6443

# daemon NAME COMMAND...: starts the command in the background, with its output in NAME.log.
daemon()
{
	name=$1
	shift
	setsid "$@" >"$LAB/logs/$name.log" 2>&1 </dev/null &
}

# Creates a self-signed certificate for the API server, and one token that all components share.
make_credentials()
{
	openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=lab -addext subjectAltName=IP:10.0.0.254 \
		-keyout "$state/server.key" -out "$state/server.crt"
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >"$state/tokens.csv"
	kubectl config set-cluster lab --server=$server --certificate-authority="$state/server.crt"
	kubectl config set-credentials admin --token="$token"
	kubectl config set-context lab --cluster=lab --user=admin
	kubectl config use-context lab
}

# make_volumes CLASS COUNT IS_DEFAULT: creates a storage class and its volumes.  Volumes are never reused, so
# each new claim gets an empty one.
make_volumes()
{
	kubectl create -f - <<-END
	{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, allowVolumeExpansion: true,
	  metadata: {name: $1, annotations: {storageclass.kubernetes.io/is-default-class: "$3"}}}
	END
	for name in $(seq -f "$1-%g" "$2"); do
		mkdir -p "$state/volumes/$name"
		cat <<-END
		---
		{apiVersion: v1, kind: PersistentVolume, metadata: {name: $name}, spec: {storageClassName: $1,
		  capacity: {storage: 20Gi}, accessModes: [ReadWriteOnce], local: {path: $state/volumes/$name},
		  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}}}
		END
	done | kubectl create -f -
}

start_control_plane()
{
	make_credentials
	daemon etcd etcd --data-dir="$state/etcd" --unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 \
		--advertise-client-urls=http://127.0.0.1:2379 --listen-peer-urls=http://127.0.0.1:2380
	daemon apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=10.0.0.254 --advertise-address=10.0.0.254 \
		--tls-cert-file="$state/server.crt" --tls-private-key-file="$state/server.key" --token-auth-file="$state/tokens.csv" \
		--authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/16 --service-account-issuer=$server \
		--service-account-key-file="$state/server.key" --service-account-signing-key-file="$state/server.key" \
		--kubelet-preferred-address-types=InternalIP
	wait_until 180 'the API server is ready' kubectl get --raw /readyz
	daemon controller kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 \
		--service-account-private-key-file="$state/server.key" --root-ca-file="$state/server.crt"
	daemon scheduler kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0
	# Answers are cached for DNS_TTL seconds, by default the customary 30.  Other names do not exist.
	cat >"$state/Corefile" <<-END
	cluster.local in-addr.arpa {
	  bind 10.0.0.254
	  kubernetes cluster.local in-addr.arpa {
	    kubeconfig $KUBECONFIG lab
	    ttl $DNS_TTL
	  }
	  cache $DNS_TTL
	}
	. {
	  bind 10.0.0.254
	  template ANY ANY {
	    rcode NXDOMAIN
	  }
	}
	END
	daemon coredns coredns -conf "$state/Corefile"
	make_volumes standard 80 true
	make_volumes fast 40 false
}

# Writes a node's configuration.  The image store is outside $state, so that later runs import only changed
# layers.
configure_node()
{
	mkdir -p "$node/cni" "$node/kubelet" "$node/logs" "$LAB/containerd/$1"
	openssl rand -hex 16 >"$node/machine-id"
	cat >"$node/cni/10-pods.conflist" <<-END
	{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
	  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24", "dataDir": "$node/addresses"}}]}
	END
	# Lowering an OOM score or raising a limit requires CAP_SYS_RESOURCE, which root may lack in a sandbox.
	cat >"$node/containerd.toml" <<-END
	version = 2
	root = "$LAB/containerd/$1"
	[plugins."io.containerd.internal.v1.opt"]
	  path = "$node/opt"
	[plugins."io.containerd.grpc.v1.cri"]
	  sandbox_image = "localhost/pause:1"
	  restrict_oom_score_adj = true
	  disable_apparmor = true
	[plugins."io.containerd.grpc.v1.cri".cni]
	  bin_dir = "/usr/lib/cni"
	  conf_dir = "$node/cni"
	END
	cat >"$node/kubelet.yaml" <<-END
	apiVersion: kubelet.config.k8s.io/v1beta1
	kind: KubeletConfiguration
	containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
	authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
	authorization: {mode: AlwaysAllow}
	cgroupDriver: cgroupfs
	failSwapOn: false
	syncFrequency: 15s
	oomScoreAdj: 0
	maxOpenFiles: $(awk '/^Max open files/ {print $5}' /proc/self/limits)
	protectKernelDefaults: true
	makeIPTablesUtilChains: false
	clusterDNS: [10.0.0.254]
	clusterDomain: cluster.local
	resolvConf: ""
	podLogsDir: $node/logs
	imageGCHighThresholdPercent: 100
	evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%}
	END
}

# Runs as PID 1 of a node: sets up its mounts, and starts containerd, kubelet and kube-proxy.
init_node()
{
	mount -t proc proc /proc
	protect_sysctls ''
	umount -R /sys/fs/cgroup 2>/dev/null || :
	mount_cgroups ''
	mount -t tmpfs -o mode=755 tmpfs /run
	mkdir -p /var/lib/kubelet /var/lib/cni /var/log/containers
	mount --bind "$node/kubelet" /var/lib/kubelet
	mount -t tmpfs tmpfs /var/lib/cni
	mount -t tmpfs tmpfs /var/log/containers
	touch /etc/machine-id
	mount --bind "$node/machine-id" /etc/machine-id
	# kubelet would change these machine-wide kernel settings.  Cover them with files that have the values it
	# expects.
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=$(mktemp -p /run)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
	# kubelet follows the kernel log for OOM events, but the lab has no access to it.
	ln -sf null /dev/kmsg
	mount --make-rshared /
	hostname "node$1"
	echo 1 >/proc/sys/net/ipv4/ip_forward
	daemon "containerd$1" containerd --config "$node/containerd.toml"
	wait_until 60 'containerd answers' ctr version
	for archive in "$LAB"/images/*.tar; do
		stamp=$LAB/containerd/$1/${archive##*/}.imported
		[ -n "$(find "$stamp" -newer "$archive" 2>/dev/null)" ] || ctr --namespace k8s.io images import "$archive"
		touch "$stamp"
	done
	daemon "kubelet$1" kubelet --config "$node/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.0.0.$((100 + $1))"
	# --conntrack-max-per-core=0 keeps kube-proxy from resizing the machine-wide connection tracking table.
	daemon "proxy$1" kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr=10.244.0.0/16 --conntrack-max-per-core=0 --oom-score-adj=0
	exec catatonit -P
}

start_node()
{
	node=$state/node$1 address=10.0.0.$((100 + $1))
	configure_node "$1"
	ip netns add "node$1"
	ip link add "port$1" type veth peer name eth0 netns "node$1"
	ip link set "port$1" master hub up
	ip -n "node$1" link set lo up
	ip -n "node$1" link set eth0 up
	ip -n "node$1" address add "$address/24" dev eth0
	ip -n "node$1" route add default via 10.0.0.254
	for other in 1 2 3; do
		[ "$other" = "$1" ] || ip -n "node$1" route add "10.244.$other.0/24" via "10.0.0.$((100 + other))"
	done
	ip route add "10.244.$1.0/24" via "$address"
	make_cgroups "node$1" >"$node/cgroups"
	daemon "node$1" "$0" _unshare "$1"
}

node=$state/node${2:-}
case ${1:-} in
	'')
		start_control_plane
		for number in 1 2 3; do start_node $number; done
		wait_until 900 'the nodes are ready' kubectl wait --for=condition=Ready --timeout=5s node/node1 node/node2 node/node3
		;;
	_unshare)
		join_cgroups "$node/cgroups"
		exec ip netns exec "node$2" unshare --cgroup --mount --uts --ipc --pid --fork --kill-child --propagation private "$0" _init "$2"
		;;
	_init) init_node "$2" ;;
esac
