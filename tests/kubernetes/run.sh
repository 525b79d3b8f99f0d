#!/usr/bin/env bash
# Tests deploy/chart on a local five-node Kubernetes cluster that also uses Quorate as its own
# store.
#
# Usage: run.sh PROGRAM [COMMAND...]
#
# By default, this runs checks.sh in the cluster. Pass a COMMAND to run something else, such as a
# shell with kubectl and helm available. You'll need Debian or Ubuntu, a conda client such as
# micromamba, and root, since the cluster has its own PID, mount, and network namespaces.
#
# Set QUORATE_KUBERNETES_STORE=PROGRAM to give Kubernetes a different store. Running it with etcd
# will show whether a warning is Quorate's fault.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
need curl openssl ip go helm kubernetes coredns containerd minio
if [ "$(id -u)" != 0 ]; then
    echo "Running containers needs root, so this test continues with sudo."
    exec sudo --preserve-env=CI,HARNESS_TIMEOUT,QUORATE_KUBERNETES_STORE env "PATH=$PATH" \
        "QUORATE_TOOLS=$tools" PYTHONDONTWRITEBYTECODE=1 "$0" "$@"
fi
binary=$(realpath "${1:?usage: run.sh PROGRAM [COMMAND...]}")
shift
[ $# -gt 0 ] || set -- tests/kubernetes/checks.sh
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
logs=$work/logs
mkdir "$logs"
. tests/kubernetes/common.sh

cluster=
finish() {
    local status=$? container
    # Killing PID 1 of the namespaces kills everything else in them.
    [ -z "$cluster" ] || kill -KILL "$cluster" 2>/dev/null || true
    [ -z "$cluster" ] || wait "$cluster" 2>/dev/null || true
    # We don't use a cgroup namespace, so the containers leave their empty cgroups behind.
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

# Builds a release image that contains the binary given on the command line.
write_image() {
    mkdir "$work/image"
    strip -o "$work/image/quorate" "$binary"
    cp LICENSE "$work/image"
    SOURCE_DATE_EPOCH=$(date +%s) deploy/image.sh "$work/quorate.tar" "$version" \
        /etc/ssl/certs/ca-certificates.crt "$architecture=$work/image"
}

# Builds the pause image in `docker save` format. containerd starts this image first in every pod.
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
CGO_ENABLED=0 go build -C bench/sdk/go/holder -buildvcs=false -o "$work/holder"
export work logs binary version
unshare --mount --net --pid --fork --kill-child --mount-proc tests/kubernetes/cluster.sh "$@" <&0 &
cluster=$!
wait "$cluster"
