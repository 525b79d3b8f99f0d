#!/usr/bin/env bash
# Runs ShellCheck on every shell script.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

need shellcheck
git ls-files -z --cached --others --exclude-standard '*.sh' .ci/run deploy/npm/server/quorate.bin |
    xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR
