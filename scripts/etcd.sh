#!/usr/bin/env bash
# Prints the path of an etcd binary to compare against, building it from the Go module proxy if it's
# missing.
#
# Usage: etcd.sh newest|3.6
#
# To list the available releases, run `go list -m -versions go.etcd.io/etcd/server/v3`.
set -euo pipefail
. "$(dirname "$0")/tools.sh"

case $1 in
# The benchmarks in bench/ use this version.
newest) version=3.7.5 ;;
# tests/it compares our responses with this version, since Quorate matches 3.6. In 3.7, by contrast,
# any client may query the auth status, and a keys-only range omits leases. The patch release
# is the one that Quorate reports as its own version (see src/server/src/version.rs).
3.6) version=3.6.14 ;;
*) echo "usage: etcd.sh newest|3.6" >&2; exit 2 ;;
esac
folder=$tools/etcd-$1

# We avoid a pipe because etcd could fail if grep exited early, which would cause a needless
# rebuild.
if ! grep -qx "etcd Version: $version" <("$folder/etcd" --version 2>/dev/null); then
    command -v go >/dev/null || { echo "etcd $version cannot be built without Go" >&2; exit 1; }
    echo "building etcd $version" >&2
    mkdir -p "$folder"
    # Another run may be building at the same time, so build next to the final path and then move
    # the binary into place atomically.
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
