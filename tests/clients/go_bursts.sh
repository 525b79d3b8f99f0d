#!/usr/bin/env bash
# Tests bursts of the Go client in a cluster of three, with the program at $1: go/bursts_test.go.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
binary=$1
# With this election timeout, the leader stays although the machine does other work for three
# seconds.
export ETCD_ELECTION_TIMEOUT=6000
work=$(mktemp -d)
port=$(free_ports 6)
local_cluster() { "$root/deploy/local/cluster.sh" --binary "$binary" --dir "$work" --port "$port" "$@"; }
trap 'local_cluster stop || true; rm -rf "$work"' EXIT

local_cluster start >/dev/null
members=
for number in 1 2 3; do
    members+=" 127.0.0.1:$((port + 2 * (number - 1)))=$(cat "$work/n$number.pid")"
done
QUORATE_MEMBERS=$members go -C "$root/tests/clients/go" test -count=1 -v -run '^TestBurst' .
