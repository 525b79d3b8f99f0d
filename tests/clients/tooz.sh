#!/usr/bin/env bash
# Runs the Python tooz library's own tests with its etcd3gw driver, against the member whose URL is
# $1. The tests skip any features that the driver doesn't support.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
cd "$(mktemp -d)"
# The tests hold locks without renewing them, so a lock has to outlast the time limit for a test.
export TOOZ_TEST_URL="etcd3+$1?api_version=v3&lock_timeout=120"
"$tools/python-clients/bin/python" -m pytest -q --timeout=60 --disable-warnings -p no:cacheprovider \
    --pyargs tooz.tests.test_coordination tooz.tests.drivers.test_etcd3gw
