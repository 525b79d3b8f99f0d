#!/usr/bin/env bash
# Installs the competing systems, builds every contender but Rust's, and compares them.
#
# Usage: run.sh PROGRAM [OPTION...]
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/../../scripts/tools.sh"

need redis python-bench maven node go
etcd=$("$root/scripts/etcd.sh" newest)
{
    maven --quiet --file "$root/sdk/java" --activate-profiles bench \
        --projects :quorate-bench --also-make -DskipTests package
    "$root/scripts/typescript_build.sh"
    go build -C "$root/bench/sdk/fleet/contender" .
    go build -C "$root/bench/sdk/fleet" -o etcdctl go.etcd.io/etcd/etcdctl/v3
} >&2
ulimit -n "$(ulimit -Hn)"
exec "$tools/python-bench/bin/python" "$root/bench/sdk/compare.py" \
    --etcd "$etcd" --etcdctl "$root/bench/sdk/fleet/etcdctl" "$@"
