#!/usr/bin/env bash
# Installs the tools for run.sh. Debian's packages provide the container runtime. The script
# compiles Kubernetes and CoreDNS from Go modules. The first run takes a quarter of an hour on two
# processors. Later runs keep the programs.
set -euo pipefail
. "$(dirname "$0")/tools.sh"

missing=()
need() { [ -x "$(command -v "$1")" ] || missing+=("$2"); }
need containerd containerd
need runc runc
need podman podman
need iptables iptables
need conntrack conntrack
need openssl openssl
need "$plugins/bridge" containernetworking-plugins
if [ "${#missing[@]}" -gt 0 ]; then
    echo "installing ${missing[*]}"
    apt-get update -qq
    # Run level 1 prevents that the package starts its own containerd.
    DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq "${missing[@]}" >/dev/null
fi
command -v go >/dev/null || { echo "Kubernetes is built with Go, which is not here" >&2; exit 1; }

export GOFLAGS='-mod=mod -buildvcs=false' CGO_ENABLED=0
build=$(mktemp -d)
trap 'rm -rf "$build"' EXIT
mkdir -p "$kubernetes"

# Kubernetes refers to its libraries by paths in its repository. As modules they have their own
# versions: 0.31.4 for 1.31.4.
build_kubernetes() {
    local programs=() program itself library about=k8s.io/component-base/version client=k8s.io/client-go/pkg/version
    for program in kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl; do
        [ -x "$kubernetes/$program" ] || programs+=("k8s.io/kubernetes/cmd/$program")
    done
    [ "${#programs[@]}" -gt 0 ] || return 0
    echo "building Kubernetes $version: ${programs[*]##*/}"
    mkdir "$build/kubernetes"
    cd "$build/kubernetes"
    go mod init build
    itself=$(go mod download -json "k8s.io/kubernetes@v$version" | sed -n 's/.*"GoMod": "\(.*\)".*/\1/p')
    sed -n 's,.* => ./staging/src/,,p' "$itself" | while read -r library; do
        go mod edit -replace "$library=$library@v0.${version#1.}"
    done
    go get "k8s.io/kubernetes@v$version"
    go build -trimpath -o "$kubernetes/" -ldflags "-s -w -X $about.gitVersion=v$version -X $about.gitMajor=1 -X $about.gitMinor=31 \
        -X $client.gitVersion=v$version" "${programs[@]}"
}

build_dns() {
    [ ! -x "$kubernetes/coredns" ] || return 0
    echo "building CoreDNS $dns_version"
    mkdir "$build/dns"
    cp "$here/dns/main.go" "$build/dns/"
    cd "$build/dns"
    go mod init build
    go get "github.com/coredns/coredns@v$dns_version"
    go build -trimpath -o "$kubernetes/coredns" -ldflags '-s -w' .
}

# Prints the output of a build only if the build fails.
quietly() { "$@" 2>"$build/log" || { cat "$build/log" >&2; exit 1; }; }

quietly build_kubernetes
quietly build_dns
[ -x "$kubernetes/pause" ] || go build -trimpath -o "$kubernetes/pause" -ldflags '-s -w' "$here/pause/main.go"
