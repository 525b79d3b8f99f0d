#!/usr/bin/env bash
# Checks that the binary at $1 can use the files in tests/compatibility. The SDKs' caches are checked
# by the `sdk` suite, which has their toolchains.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
"$root/tests/compatibility/check.py" "$1"
"$root/tests/compatibility/check_backup_8.py" "$1"
