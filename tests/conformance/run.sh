#!/usr/bin/env bash
# Checks a server with etcd's robustness validators and Kubernetes' storage tests, and checks that Go
# client sessions survive a partition. The evidence from any failed test is saved in OUTPUT. See
# README.md.
#
# Usage: run.sh PROGRAM OUTPUT [TEST PATTERN]
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
program=$(realpath "${1:?usage: run.sh PROGRAM OUTPUT [TEST PATTERN]}")
output=$(realpath -m "${2:?usage: run.sh PROGRAM OUTPUT [TEST PATTERN]}")
need go-conformance

PROGRAM=$program OUTPUT=$output \
    go -C "$root/tests/conformance" test -count=1 -timeout 20m -v -run "${3:-.}"
