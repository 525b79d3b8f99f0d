#!/usr/bin/env bash
# Tests the console in a real browser by running node/console/main.mjs against three members. The
# tests also stop and start members.
#
# Usage: console.sh EVERY PROGRAM
#
# This runs one check in EVERY, and the commit's hash decides which.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
CHROMIUM=$(browser)
(umask 077 && printf '%064d\n' 1 >"$work/key")
node "$root/tests/clients/node/console/issuer.mjs" create
# With this election timeout, the leader stays in place even if the machine stalls.
MEMBERS=$(harness create --size 3 "$2" --election-timeout 3000 --config-secret-key-file "$work/key" \
    --jwt-issuers "$work/issuers.json")
TEST_SEED=$(test_seed)
export CHROMIUM MEMBERS TEST_SEED EVERY=$1 PROGRAM=$2 NODE_PACKAGES=$tools/node

harness start
node "$root/tests/clients/node/console/main.mjs"
