#!/usr/bin/env bash
# Runs nginx and HAProxy with the files of deploy/proxies, in front of three members:
# proxies.sh quick|long PROGRAM. `long` has waits beyond the default timeouts of both proxies.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
CHROMIUM=$(browser)
export CHROMIUM NODE_PACKAGES=$tools/node

# This environment has gRPC, and the messages of etcd's API.
"$tools/python-clients/bin/python" -B "$root/tests/clients/proxies/run.py" "$@"
