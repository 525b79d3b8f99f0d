#!/usr/bin/env bash
# Tests that the Go client resumes its watches in a cluster of three, with the program at $1:
# go/resume_test.go.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"

echo root >"$work/password"
urls=$(harness create --size 3 "$1" --election-timeout 6000 --bcrypt-cost 4 \
    --initial-root-password-file "$work/password" --auth-token-ttl 10 --max-requests-per-second 20)
harness start
PROGRAM=$(realpath "$1") URLS=$urls go -C "$root/tests/clients/go" test -count=1 -v -run '^TestResume' .
