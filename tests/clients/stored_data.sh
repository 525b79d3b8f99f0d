#!/usr/bin/env bash
# Checks that the binary at $1 can use the files in tests/compatibility. The SDKs' caches are checked
# by the `sdk` suite, which has their toolchains.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
exec "$root/tests/compatibility/check.py" "$1"
