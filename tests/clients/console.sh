#!/usr/bin/env bash
# Tests the console in a real browser: node/console/main.mjs with three members of the program at
# $1. The tests also stop and start the members.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
CHROMIUM=$(browser)
export CHROMIUM
work=$(mktemp -d)
port=$(free_ports 6)
options=(--binary "$1" --dir "$work/cluster" --port "$port")
export NODE_PACKAGES=$tools/node CLUSTER_SCRIPT=$root/deploy/local/cluster.sh CLUSTER_OPTIONS="${options[*]}"
export MEMBERS=http://127.0.0.1:$port,http://127.0.0.1:$((port + 2)),http://127.0.0.1:$((port + 4))
# With this election timeout, the leader stays although the machine does other work for a while.
export ETCD_ELECTION_TIMEOUT=3000
trap '"$CLUSTER_SCRIPT" "${options[@]}" stop || true; rm -rf "$work"' EXIT

"$CLUSTER_SCRIPT" "${options[@]}" start >/dev/null
node "$root/tests/clients/node/console/main.mjs"
