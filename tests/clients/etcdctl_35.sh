#!/usr/bin/env bash
# Runs etcdctl.sh with etcdctl 3.5.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
PATH=$etcd35:$PATH exec "$root/tests/clients/etcdctl.sh" "$1"
