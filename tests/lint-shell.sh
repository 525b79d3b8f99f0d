#!/usr/bin/env bash
# Checks all shell scripts with ShellCheck.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/clients/tools.sh

# In CI, the installer fails if the tool stays missing.
tests/clients/install.sh shellcheck
if ! has shellcheck; then
    echo "SKIPPED the check of shell scripts: install shellcheck"
    exit
fi
git ls-files -z --cached --others --exclude-standard '*.sh' .ci/run |
    xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR
