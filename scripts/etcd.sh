#!/usr/bin/env bash
# Prints the path of an etcd for comparisons, and compiles it from Go's module proxy if it is
# missing: etcd.sh newest|3.6
#
# `go list -m -versions go.etcd.io/etcd/server/v3` lists the releases.
set -euo pipefail
. "$(dirname "$0")/tools.sh"

case $1 in
# For the benchmarks in bench/.
newest) version=3.7.4 ;;
# For the comparison of responses in tests/it. Quorate follows 3.6. In 3.7, every client can ask
# whether authentication is on, and a range with keys only lacks their leases.
3.6) version=3.6.14 ;;
*) echo "usage: etcd.sh newest|3.6" >&2; exit 2 ;;
esac
folder=$tools/etcd-$1

# In a pipe, grep's early exit could fail etcd, and cause a needless build.
if ! grep -qx "etcd Version: $version" <("$folder/etcd" --version 2>/dev/null); then
    command -v go >/dev/null || { echo "etcd $version cannot be built without Go" >&2; exit 1; }
    echo "building etcd $version" >&2
    mkdir -p "$folder"
    # The build is beside the final path, so that it moves there in one step. Another run may build
    # it at the same time.
    build=$(mktemp -d "$folder/build.XXXXXX")
    trap 'rm -rf "$build"' EXIT
    (
        cd "$build"
        export GOFLAGS=-mod=mod
        go mod init build
        go get "go.etcd.io/etcd/server/v3@v$version"
        go build -o etcd go.etcd.io/etcd/server/v3
    ) >"$build/log" 2>&1 || { cat "$build/log" >&2; echo "etcd $version cannot be built" >&2; exit 1; }
    mv "$build/etcd" "$folder/etcd"
fi
echo "$folder/etcd"
