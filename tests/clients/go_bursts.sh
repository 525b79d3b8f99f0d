#!/usr/bin/env bash
# Tests bursts of the Go client in a cluster of three, with the program at $1: go/bursts_test.go.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"

# With this election timeout, the leader stays although the machine does other work for three
# seconds.
harness create --size 3 "$1" --election-timeout 6000
harness start
members=$(harness list)
QUORATE_MEMBERS=$members go -C "$root/tests/clients/go" test -count=1 -v -run '^TestBurst' .
