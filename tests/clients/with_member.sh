#!/usr/bin/env bash
# Runs a suite with the URL of a new member, which must then stop cleanly:
# with_member.sh SUITE PROGRAM [FLAG...]
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"

url=$(harness create "${@:2}")
harness start
"$1" "$url"
harness stop
