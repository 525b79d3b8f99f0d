#!/usr/bin/env bash
# Starts a five-node Kubernetes cluster backed by three Quorate members, and then runs a command.
#
# run.sh launches this script as PID 1 in a new set of namespaces, so every other process in them
# dies when it exits.
set -euo pipefail
: "${work:?run.sh calls this}" "${binary:?}" "${version:?}"
. tests/kubernetes/common.sh
nodes=(1 2 3 4 5)

# Puts the pods from all the nodes on one bridge. Kubernetes rejects node addresses in 127.0.0.0/8,
# so each node gets an address outside that range.
network() {
    ip link set lo up
    for node in "${nodes[@]}"; do ip address add "10.99.0.$node/32" dev lo; done
    # Without a fixed MAC address, the bridge's address would change whenever a pod is added or
    # removed.
    ip link add pods address 02:00:00:00:00:01 type bridge
    ip address add 10.88.0.1/16 dev pods
    ip link set pods up
    # Service IPs don't belong to any interface. kube-proxy rewrites them, but the packets need a
    # route first.
    ip route add 10.96.0.0/16 dev pods
    echo 1 >/proc/sys/net/ipv4/ip_forward
    mkdir "$work/network"
    cat >"$work/network/pods.conflist" <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [ { "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "dataDir": "$work/addresses", "routes": [ { "dst": "0.0.0.0/0" } ],
            "ranges": [ [ { "subnet": "10.88.0.0/16", "rangeStart": "10.88.1.0" } ] ] } } ] }
END
}

# Starts the three members that store the cluster's state. etcd accepts the same flags.
store() {
    # We can't call `use_harness`, because it would take the terminal away from the command, which
    # may be a shell.
    export HARNESS_WORK=$work store_urls
    harness serve "$logs" &
    eventually test -S "$work/socket"
    store_urls=$(harness create --size 3 "${QUORATE_KUBERNETES_STORE:-$binary}")
    harness start
}

control_plane() {
    create_credentials 6443
    # By default, kube-apiserver compacts its store and measures the store's size every few minutes.
    # The test needs shorter intervals. Pods also have to reach it through the `kubernetes` Service,
    # so it listens on every address in our network namespace.
    start_apiserver --etcd-servers="$store_urls" --bind-address=0.0.0.0 --endpoint-reconciler-type=lease \
        --etcd-compaction-interval=30s --etcd-count-metric-poll-period=10s --etcd-db-metric-poll-interval=10s \
        --kubelet-preferred-address-types=InternalIP
    # These components exit if they lose their leases, and a heavily loaded machine can stall them.
    local lease=(--leader-elect-lease-duration=3m --leader-elect-renew-deadline=2m)
    kube-controller-manager "${lease[@]}" --kubeconfig="$KUBECONFIG" --service-account-private-key-file="$work/key.pem" \
        --root-ca-file="$work/certificate.pem" >"$logs/controller-manager.log" 2>&1 &
    kube-scheduler "${lease[@]}" --kubeconfig="$KUBECONFIG" >"$logs/scheduler.log" 2>&1 &
}

# Starts a node, which consists of containerd and a kubelet. Each node has its own /run, /var/lib,
# and /var/log.
node() { # NUMBER
    local own=$work/node-$1
    mkdir -p "$own"/{containerd,kubelet} "$logs/pods-$1"
    cat >"$own/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  # Kubernetes protects its own processes from a lack of memory. Some machines do not allow that,
  # even to root.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$work/network"
END
    cat >"$own/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 10.99.0.$1
healthzPort: 0
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [10.88.0.1]
clusterDomain: cluster.local
resolvConf: ""
# The cluster must not change the cgroups of the machine, so this one does not exist.
cgroupDriver: cgroupfs
cgroupRoot: /none
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
podLogsDir: $logs/pods-$1
# The cluster must not delete images or pods because the disk of the machine is full.
evictionHard: { memory.available: 1Mi, nodefs.available: 1Mi, imagefs.available: 1Mi }
imageGCHighThresholdPercent: 100
END
    # shellcheck disable=SC2016
    own=$own unshare --mount bash -euc '
        for place in /run /var/lib /var/log; do mount -t tmpfs node "$place"; done
        for name in containerd kubelet; do mkdir "/var/lib/$name"; mount --bind "$own/$name" "/var/lib/$name"; done
        # kubelet would change these settings for the whole machine. It gets copies.
        for setting in /proc/sys/{vm/{overcommit_memory,panic_on_oom},kernel/{panic,panic_on_oops,keys/root_max*}}; do
            cat "$setting" >"$own/${setting##*/}"
            mount --bind "$own/${setting##*/}" "$setting"
        done
        containerd --config "$own/containerd.toml" &
        until ctr version; do sleep 0.1; done
        for name in quorate pause; do ctr --namespace k8s.io images import "$work/$name.tar"; done
        ctr --namespace k8s.io images tag "localhost/quorate:$version" localhost/quorate:next
        exec kubelet --config "$own/kubelet.yaml" --kubeconfig "$KUBECONFIG" --hostname-override "node-$0" --node-ip "10.99.0.$0"
    ' "$1" >"$logs/node-$1.log" 2>&1 &
}

# The nodes share a network, so one kube-proxy and one CoreDNS are enough.
services() {
    kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=iptables --hostname-override=node-1 --cluster-cidr=10.88.0.0/16 \
        --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 \
        >"$logs/proxy.log" 2>&1 &
    cat >"$work/Corefile" <<END
cluster.local {
    errors
    kubernetes {
        kubeconfig $KUBECONFIG test
    }
}
# The test needs no names outside the cluster.
. {
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
    coredns -conf "$work/Corefile" >"$logs/dns.log" 2>&1 &
    # The test's clients need to resolve these names too. The file is only visible in this mount
    # namespace.
    echo 'nameserver 10.88.0.1' >"$work/resolv.conf"
    mount --bind "$work/resolv.conf" /etc/resolv.conf
}

# Declares some empty volumes on a node. A deleted PVC leaves its volume behind, so the next PVC
# takes a different one.
volumes() { # NUMBER
    local name
    for name in "disk-$1"-{a..l}; do
        mkdir -p "$work/volumes/$name"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: $name }
spec:
  storageClassName: local
  capacity: { storage: 20Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $work/volumes/$name }
  nodeAffinity: { required: { nodeSelectorTerms: [ { matchExpressions: [
    { key: kubernetes.io/hostname, operator: In, values: [node-$1] } ] } ] } }
END
    done
}

storage() {
    local number
    kubectl create --filename - >/dev/null <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
$(for number in "${nodes[@]}"; do volumes "$number"; done)
END
}

network
store
control_plane
for number in "${nodes[@]}"; do node "$number"; done
eventually kubectl wait --for=condition=Ready "${nodes[@]/#/node/node-}" --timeout=5s
services
storage
passed "Kubernetes runs"
"$@"
