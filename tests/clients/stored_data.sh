#!/usr/bin/env bash
# Checks that the program at $1 opens the data in tests/compatibility.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
exec "$root/tests/compatibility/check.py" "$1"
