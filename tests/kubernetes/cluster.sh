#!/usr/bin/env bash
# Starts a Kubernetes with three nodes, and three members of Quorate as its store. Then it runs the
# command. run.sh starts this script as the first process of new namespaces. All other processes
# there end with the script.
set -euo pipefail
. "$(dirname "$0")/tools.sh"
: "${work:?run.sh calls this}" "${binary:?}" "${image:?}"
export PATH=$kubernetes:$PATH KUBECONFIG=$work/kubeconfig
logs=$work/logs
mkdir "$logs"

# Repeats a command for a minute until it succeeds. A busy machine may need that long.
until_it_does() { # description, command...
    for _ in $(seq 300); do
        ! "${@:2}" >/dev/null 2>&1 || return 0
        sleep 0.2
    done
    echo "in vain waited for: $1" >&2
    tail -n 20 "$logs"/*.log >&2
    return 1
}

# Connects the pods of all nodes to one bridge. Kubernetes refuses addresses in 127.0.0.0/8 for
# nodes, so each node gets another one.
network() {
    ip link set lo up
    for node in 1 2 3; do ip address add "10.99.0.$node/32" dev lo; done
    ip link add pods type bridge
    ip address add 10.88.0.1/16 dev pods
    ip link set pods up
    # No interface has the addresses of services. kube-proxy replaces them in packets, but the
    # packets need a route first.
    ip route add 10.96.0.0/16 dev pods
    echo 1 >/proc/sys/net/ipv4/ip_forward
    mkdir "$work/network"
    cat >"$work/network/pods.conflist" <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [ { "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "dataDir": "$work/addresses", "routes": [ { "dst": "0.0.0.0/0" } ],
            "ranges": [ [ { "subnet": "10.88.0.0/16", "rangeStart": "10.88.1.0" } ] ] } } ] }
END
}

# Starts the store of the cluster: three members. etcd accepts the same flags.
store() {
    local number cluster='' url=http://127.0.0.1
    for number in 1 2 3; do cluster=$cluster,s$number=$url:${number}2380; done
    for number in 1 2 3; do
        # The test runs the same script to restart a member that it has killed.
        cat >"$work/store-$number.sh" <<END
#!/bin/sh
exec "${QUORATE_KUBERNETES_STORE:-$binary}" --name s$number --data-dir "$work/store-$number" --initial-cluster "${cluster#,}" \
    --listen-client-urls $url:${number}2379 --advertise-client-urls $url:${number}2379 \
    --listen-peer-urls $url:${number}2380 --initial-advertise-peer-urls $url:${number}2380
END
        chmod +x "$work/store-$number.sh"
        "$work/store-$number.sh" >"$logs/store-$number.log" 2>&1 &
        echo $! >"$work/store-$number.pid"
        disown
    done
    for number in 1 2 3; do until_it_does "member $number of the store" curl -sf "$url:${number}2379/readyz"; done
}

control_plane() {
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=kubernetes -keyout "$work/key.pem" -out "$work/certificate.pem" \
        -addext 'subjectAltName=IP:127.0.0.1,IP:10.99.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc' 2>/dev/null
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >"$work/tokens.csv"
    kubectl config set-cluster test --server=https://127.0.0.1:6443 --certificate-authority="$work/certificate.pem" >/dev/null
    kubectl config set-credentials admin --token="$token" >/dev/null
    kubectl config set-context test --cluster=test --user=admin >/dev/null
    kubectl config use-context test >/dev/null

    # By default, kube-apiserver compacts and measures its store every few minutes. The test needs
    # shorter intervals.
    kube-apiserver --etcd-servers=http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379 \
        --etcd-compaction-interval=30s --etcd-count-metric-poll-period=10s --etcd-db-metric-poll-interval=10s \
        --advertise-address=10.99.0.1 --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=RBAC \
        --kubelet-preferred-address-types=InternalIP \
        --token-auth-file="$work/tokens.csv" --tls-cert-file="$work/certificate.pem" --tls-private-key-file="$work/key.pem" \
        --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$work/key.pem" \
        --service-account-signing-key-file="$work/key.pem" >"$logs/apiserver.log" 2>&1 &
    until_it_does "kube-apiserver" kubectl get --raw /readyz
    kube-controller-manager --kubeconfig="$KUBECONFIG" --service-account-private-key-file="$work/key.pem" \
        --root-ca-file="$work/certificate.pem" >"$logs/controller-manager.log" 2>&1 &
    kube-scheduler --kubeconfig="$KUBECONFIG" >"$logs/scheduler.log" 2>&1 &
}

# Starts a node: containerd and kubelet. They have their own folders /run, /var/lib and /var/log.
node() { # number
    local own=$work/node-$1
    mkdir -p "$own"/{containerd,kubelet} "$work/volumes/$1"
    cat >"$own/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$image-pause"
  # Kubernetes protects its own processes from a lack of memory. Some machines do not allow that,
  # even to root.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "$plugins"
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
# The cluster must not delete images or pods because the disk of the machine is full.
evictionHard: { memory.available: 1Mi, nodefs.available: 1Mi, imagefs.available: 1Mi }
imageGCHighThresholdPercent: 100
END
    # shellcheck disable=SC2016
    own=$own unshare --mount bash -euc '
        for place in /run /var/lib /var/log; do mount -t tmpfs node "$place"; done
        for name in containerd kubelet; do mkdir "/var/lib/$name"; mount --bind "$own/$name" "/var/lib/$name"; done
        containerd --config "$own/containerd.toml" &
        until ctr version; do sleep 0.1; done
        for name in quorate pause; do ctr --namespace k8s.io images import "$work/$name.tar"; done
        ctr --namespace k8s.io images tag "$image" docker.io/library/quorate:0.1.0
        exec kubelet --config "$own/kubelet.yaml" --kubeconfig "$KUBECONFIG" --hostname-override "node-$0" --node-ip "10.99.0.$0"
    ' "$1" >"$logs/node-$1.log" 2>&1 &
}

# Starts kube-proxy and CoreDNS. One of each is enough, because all nodes share a network.
services() {
    kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=iptables --hostname-override=node-1 --cluster-cidr=10.88.0.0/16 \
        --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 \
        >"$logs/proxy.log" 2>&1 &
    cat >"$work/Corefile" <<END
. {
    errors
    kubernetes cluster.local in-addr.arpa {
        kubeconfig $KUBECONFIG
    }
    # The test needs no names outside the cluster.
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
    coredns -conf "$work/Corefile" >"$logs/dns.log" 2>&1 &
}

# Declares a volume on a node.
volume() { # number
    kubectl apply -f - >/dev/null <<END
apiVersion: v1
kind: PersistentVolume
metadata: { name: disk-$1 }
spec:
  capacity: { storage: 20Gi }
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  local: { path: $work/volumes/$1 }
  nodeAffinity: { required: { nodeSelectorTerms: [ { matchExpressions: [
    { key: kubernetes.io/hostname, operator: In, values: [node-$1] } ] } ] } }
END
}

network
store
control_plane
for number in 1 2 3; do node "$number"; done
until_it_does "three nodes" kubectl wait --for=condition=Ready node/node-1 node/node-2 node/node-3 --timeout=1s
services
for number in 1 2 3; do volume "$number"; done
"$@"
