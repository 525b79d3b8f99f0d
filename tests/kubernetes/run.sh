#!/usr/bin/env bash
# Tests deploy/chart in a Kubernetes with five nodes on this machine: run.sh PROGRAM [COMMAND...]
#
# Quorate is also the store of that Kubernetes. The script runs checks.sh in the cluster, or
# COMMAND, for example a shell with kubectl and helm. It needs Debian, micromamba, and root,
# because the cluster has its own namespaces for processes, mounts and the network.
# QUORATE_KUBERNETES_STORE=PROGRAM selects another store for Kubernetes. With etcd, it shows whether
# Quorate causes a warning.
set -euo pipefail
[ "$(id -u)" = 0 ] || { echo "containers of a cluster need root" >&2; exit 1; }
binary=$(realpath "${1:?usage: run.sh PROGRAM [COMMAND...]}")
shift
[ $# -gt 0 ] || set -- tests/kubernetes/checks.sh
cd "$(dirname "$0")/../.."
scripts/install.sh curl openssl ip go helm kubernetes coredns containerd minio
work=$(mktemp -d)
logs=$work/logs
mkdir "$logs"
. tests/kubernetes/common.sh

cluster=
finish() {
    local status=$? container
    # The end of the first process in the namespaces ends all others.
    [ -z "$cluster" ] || kill -KILL "$cluster" 2>/dev/null || true
    [ -z "$cluster" ] || wait "$cluster" 2>/dev/null || true
    # The cgroups have no namespace of their own here. So those of the containers remain, without
    # processes.
    for container in "$work"/node-*/containerd/io.containerd.grpc.v1.cri/*/*; do
        [ -d "$container" ] || continue
        find /sys/fs/cgroup -depth -type d -path "*/k8s.io/${container##*/}*" -exec rmdir {} + 2>/dev/null || true
    done
    rmdir /sys/fs/cgroup/*/k8s.io /sys/fs/cgroup/k8s.io 2>/dev/null || true
    if [ "$status" = 0 ]; then
        rm -rf "$work"
    else
        find "$work" -mindepth 1 -maxdepth 1 ! -name logs -exec rm -rf {} +
        echo "the logs are in $logs" >&2
    fi
}
trap finish EXIT

version=$(sed -n 's/^appVersion: "\(.*\)"/\1/p' deploy/chart/Chart.yaml)
architecture=$(dpkg --print-architecture)

# The image of a release, with the program from the command line.
write_image() {
    mkdir "$work/image"
    strip -o "$work/image/quorate" "$binary"
    cp LICENSE "$work/image"
    SOURCE_DATE_EPOCH=$(date +%s) deploy/image.sh "$work/quorate.tar" "$version" \
        /etc/ssl/certs/ca-certificates.crt "$architecture=$work/image"
}

# The image that containerd starts first in each pod, in the format of `docker save`.
write_pause_image() (
    CGO_ENABLED=0 go build -o "$work/pause/pause" tests/kubernetes/pause/main.go
    cd "$work/pause"
    tar --create --file layer.tar pause
    cat >config.json <<END
{ "architecture": "$architecture", "os": "linux", "config": { "Entrypoint": ["/pause"] },
  "rootfs": { "type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"] } }
END
    echo '[{ "Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"] }]' \
        >manifest.json
    tar --create --file "$work/pause.tar" manifest.json config.json layer.tar
)

write_image
write_pause_image
export work logs binary version
unshare --mount --net --pid --fork --kill-child --mount-proc tests/kubernetes/cluster.sh "$@" <&0 &
cluster=$!
wait "$cluster"
