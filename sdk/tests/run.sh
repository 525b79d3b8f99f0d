#!/usr/bin/env bash
# Runs the shared SDK tests. See README.md for details.
#
# Usage: run.sh --sdk NAME [pytest args...]
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/../../scripts/tools.sh"
QUORATE_PROGRAM=$(realpath "${QUORATE_PROGRAM:-${CARGO_TARGET_DIR:-target}/gate/quorate}")
export QUORATE_PROGRAM QUORATE_TOOLS=$tools
cd "$(dirname "$0")"
exec "$tools/python-scenarios/bin/python" -m pytest "$@"
