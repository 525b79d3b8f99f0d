#!/usr/bin/env bash
# Tests deploy/kubernetes in a Kubernetes with three nodes on this machine: run.sh PROGRAM
# [COMMAND...]. Quorate is also the store of that Kubernetes. The script runs checks.sh in the
# cluster, or COMMAND, for example a shell with kubectl. The script needs root, because the cluster
# has its own namespaces for processes, mounts and the network. It leaves nothing on the machine.
# QUORATE_KUBERNETES_STORE=PROGRAM selects another store for Kubernetes. With etcd, it shows whether
# Quorate causes a warning.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/kubernetes/tools.sh
[ "$(id -u)" = 0 ] || { echo "containers of a cluster need root" >&2; exit 1; }
binary=$(realpath "${1:?which program? run.sh target/release/quorate}")
shift
[ $# -gt 0 ] || set -- "$here/checks.sh"

work=$(mktemp -d)
image=localhost/quorate-kubernetes:$$
cluster=
finish() {
    # The end of the first process in the namespaces ends all others.
    [ -z "$cluster" ] || kill -KILL "$cluster" 2>/dev/null || true
    [ -z "$cluster" ] || wait "$cluster" 2>/dev/null || true
    podman rmi --force "$image" "$image-pause" "$image-base" >/dev/null 2>&1 || true
    # The cgroups have no namespace of their own here. So those of the containers remain, without
    # processes.
    local container
    for container in "$work"/node-*/containerd/io.containerd.grpc.v1.cri/*/*; do
        [ -d "$container" ] || continue
        find /sys/fs/cgroup -depth -type d -path "*/k8s.io/${container##*/}*" -exec rmdir {} + 2>/dev/null || true
    done
    rmdir /sys/fs/cgroup/*/k8s.io /sys/fs/cgroup/k8s.io 2>/dev/null || true
    rm -rf "$work"
}
trap finish EXIT

tests/kubernetes/install.sh

# The image is that of deploy/compose, with the program from the command line.
mkdir "$work/image"
cp "$binary" "$work/image/quorate"
cp "$kubernetes/pause" "$work/image/"
printf 'FROM %s-base\nCOPY quorate /usr/local/bin/\n' "$image" >"$work/image/Dockerfile"
printf 'FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n' >"$work/image/Dockerfile.pause"
build() { podman build --quiet --layers=false "$@" >/dev/null; }
build --tag "$image-base" --target base deploy/compose
build --tag "$image" "$work/image"
build --tag "$image-pause" --file "$work/image/Dockerfile.pause" "$work/image"
podman save --quiet --output "$work/quorate.tar" "$image"
podman save --quiet --output "$work/pause.tar" "$image-pause"

export work binary image
unshare --mount --net --pid --fork --kill-child --mount-proc "$here/cluster.sh" "$@" <&0 &
cluster=$!
wait "$cluster"
