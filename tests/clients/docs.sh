#!/usr/bin/env bash
# Runs the commands of the README and the guides with the program at $1: docs/run.py.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
[ "$(id -u)" = 0 ] || unshare --map-root-user --net true ||
    skip "needs user namespaces: allow them, as tests/clients/README.md describes"
"$root/scripts/typescript_build.sh"
# This Python has the dependencies of the SDK, and OpenFeature.
export PATH=$tools/python-sdk/bin:$PATH NODE_PACKAGES=$tools/node TOOLS=$tools
exec "$root/tests/clients/docs/run.py" "$@"
