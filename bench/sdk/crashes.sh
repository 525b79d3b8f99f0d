#!/usr/bin/env bash
# Measures how soon a killed process gives up its lock, in Quorate, PostgreSQL, and etcd.
#
# Usage: crashes.sh PROGRAM [OPTION...]
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/../../scripts/tools.sh"

need go postgresql
etcd=$("$root/scripts/etcd.sh" newest)
go build -C "$root/bench/sdk/go/holder" .
go build -C "$root/bench/sdk/fleet/etcd-holder" .
exec python3 "$root/bench/sdk/crashes.py" --etcd "$etcd" "$@"
