#!/usr/bin/env bash
# Tests the Go client and its concurrency package with the member at $1: go/.
# go_bursts.sh and go_resume.sh run the tests that need a cluster.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
cd "$root/tests/clients/go"
QUORATE=$1 go test -count=1 -skip '^Test(Burst|Resume)' ./...
