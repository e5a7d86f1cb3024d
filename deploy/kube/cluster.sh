#!/bin/bash
# Runs a command as the administrator of a new single-node Kubernetes, and then removes the cluster:
#
#	deploy/kube/cluster.sh COMMAND...
#
# The cluster lives in memory and in namespaces of its own, and has no route to the outside. Its node is 198.18.0.1,
# and has the image registry.example.com/weir:v1. make kube-deps prepares build/kube, where the logs go too.
set -eu
if [ $$ != 1 ]; then
	[ "$(id -u)" = 0 ] || { echo "$0 must run as root, because the kubelet does" >&2; exit 1; }
	exec unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc "$0" "$@"
fi
repo=$(realpath "$(dirname "$0")/../..") workdir=$PWD state=/run/cluster node=198.18.0.1
kube=$repo/build/kube debian=$repo/build/kube/debian triplet=$(uname -m)-linux-gnu
export KUBECONFIG=$state/kubeconfig HOME=$state
export PATH=$kube/conda/bin:$debian/usr/bin:$debian/usr/sbin:$debian/sbin:$PATH:/usr/sbin
export LD_LIBRARY_PATH=$debian/usr/lib/$triplet:$debian/lib/$triplet
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY

# overlay FILE TEXT replaces the content of a file in this mount namespace.
overlay() {
	local file
	file=$(mktemp)
	echo "$2" >"$file"
	mount --bind "$file" "$1"
	rm "$file"
}

isolate_files() {
	overlay /etc/resolv.conf "nameserver 127.0.0.1"
	cd "$repo"
	for dir in /run /var/lib /var/log /opt; do mount -t tmpfs tmpfs $dir; done
	mkdir -p "$repo" $state/cni
	mount --no-canonicalize --rbind . "$repo" # it may be below one of those directories
	cd $state

	# The host's cgroups and global sysctls become read-only. The kubelet insists on three sysctls, and so gets
	# private files with the values that it wants.
	if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi
	for dir in $(awk '$2 ~ "^/sys" { print $2 }' /proc/mounts); do mount -o remount,bind,ro "$dir"; done
	mount --bind /proc/sys /proc/sys
	mount --bind /proc/sys/net /proc/sys/net
	mount -o remount,bind,ro /proc/sys
	overlay /proc/sys/vm/overcommit_memory 1
	overlay /proc/sys/kernel/panic 10
	overlay /proc/sys/kernel/panic_on_oops 1
	mount --make-rshared /
}

# Pods are in 198.18.0.0/24, and Services in 198.19.0.0/24.
create_network() {
	hostname node1
	ip link set lo up
	ip link add cni0 address 02:00:00:00:00:01 up type bridge
	ip addr add $node/24 dev cni0
	ip route add 198.19.0.0/24 dev cni0
	echo 1 >/proc/sys/net/ipv4/ip_forward
	echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
}

write_configuration() {
	openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=test \
		-addext subjectAltName=IP:127.0.0.1 2>/dev/null
	local token
	token=$(openssl rand -hex 16)
	echo "$token,admin,1,system:masters" >tokens.csv
	install -m 600 /dev/stdin kubeconfig <<-EOF
		apiVersion: v1
		kind: Config
		current-context: test
		clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $state/cert.pem}}]
		users: [{name: test, user: {token: "$token"}}]
		contexts: [{name: test, context: {cluster: test, user: test}}]
	EOF
	cat >cni/10.conflist <<-EOF
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
		  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
		  "ipam": {"type": "host-local", "subnet": "198.18.0.0/24", "routes": [{"dst": "198.19.0.0/24"}]}}]}
	EOF
	# Unlike runc, crun works without cgroups.
	printf '#!/bin/sh\nexec crun --cgroup-manager=disabled "$@"\n' | install /dev/stdin runtime
	cat >containerd.toml <<-EOF
		version = 2
		[plugins."io.containerd.grpc.v1.cri"]
		  sandbox_image = "localhost/pause:v1"
		  disable_cgroup = true
		  disable_apparmor = true
		  restrict_oom_score_adj = true
		  cni = {bin_dir = "$debian/usr/lib/cni", conf_dir = "$state/cni"}
		[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
		  runtime_type = "io.containerd.runc.v2"
		  options = {BinaryName = "$state/runtime"}
	EOF
	cat >kubelet.yaml <<-EOF
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failSwapOn: false
		localStorageCapacityIsolation: false
		makeIPTablesUtilChains: false
		imageGCHighThresholdPercent: 100
		evictionHard: {memory.available: 1Mi}
		oomScoreAdj: 0
		syncFrequency: 3s # how soon a changed ConfigMap reaches a pod
		volumePluginDir: $state/flex
		resolvConf: ""
		clusterDNS: [$node]
		clusterDomain: cluster.local
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
	EOF
	cat >Corefile <<-EOF
		.:53 {
		  bind $node
		  kubernetes cluster.local {
		    kubeconfig $KUBECONFIG test
		  }
		}
	EOF
}

start() { "$@" >"$kube/logs/$1.log" 2>&1 & }

await() {
	local deadline=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < deadline)) || { echo "the cluster did not start: $* still fails; see $kube/logs" >&2; exit 2; }
		sleep 0.5
	done
}

# keep_pod_logs copies the log of each container, because the kubelet deletes it with its pod.
keep_pod_logs() {
	local log copy
	while sleep 1; do
		for log in /var/log/pods/*/*/*.log; do
			copy=${log#/var/log/pods/}
			copy=$kube/logs/${copy%_*}.${log##*/} # NAMESPACE_POD.RESTARTS.log
			if [ -e "$log" ] && [ ! -e "$copy" ]; then tail -n +1 -f "$log" >"$copy" & fi
		done
	done
}

start_cluster() {
	rm -rf "$kube/logs"
	mkdir "$kube/logs"
	keep_pod_logs 2>/dev/null &
	start etcd --data-dir etcd --unsafe-no-fsync
	start containerd --config containerd.toml
	start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=$node \
		--tls-cert-file=cert.pem --tls-private-key-file=key.pem --token-auth-file=tokens.csv --authorization-mode=RBAC \
		--service-account-key-file=key.pem --service-account-signing-key-file=key.pem --service-account-issuer=test \
		--service-cluster-ip-range=198.19.0.0/24 --kubelet-preferred-address-types=InternalIP
	await ctr version
	ctr -n k8s.io images import "$kube/pause.tar" >/dev/null
	ctr -n k8s.io images import "$kube/weir.tar" >/dev/null
	await kubectl get --raw /readyz
	start kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
		--service-account-private-key-file=key.pem --root-ca-file=cert.pem --flex-volume-plugin-dir=$state/flex
	start kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
	start kubelet --config=kubelet.yaml --kubeconfig=kubeconfig --node-ip=$node
	start kube-proxy --kubeconfig=kubeconfig --proxy-mode=nftables --conntrack-max-per-core=0 --oom-score-adj=0 \
		--cluster-cidr=198.18.0.0/24
	start coredns -conf Corefile
	await kubectl wait --for=condition=Ready --timeout=0 node/node1
	await kubectl get serviceaccount default
}

isolate_files
create_network
write_configuration
start_cluster
cd "$workdir"
"$@" # when this shell exits, the kernel kills every process of its PID namespace
