#!/usr/bin/env bash
# Checks all shell scripts with ShellCheck.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

need shellcheck
git ls-files -z --cached --others --exclude-standard '*.sh' .ci/run |
    xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR
