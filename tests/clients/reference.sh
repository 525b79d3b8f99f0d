#!/usr/bin/env bash
# Checks that docs/reference describes the program at $1.
set -euo pipefail
. "$(dirname "$0")/tools.sh"
[ "$(uname)" = Linux ] || skip "needs Linux, for the metrics of the process"
exec "$here/../site/reference.py" --check "$1"
