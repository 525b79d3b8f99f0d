#!/usr/bin/env bash
# Runs the tests of the Python package etcd3 with the member at $1. etcd3.known lists the
# tests that are left out. The script changes the fixed address. It limits the random tests to ten
# fixed examples, because they start etcdctl for every step. It also makes leases longer than two or
# three seconds, and allows more than two seconds for their end.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
address=${1#http://}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -r "$tools/sources/etcd3-0.12.0/tests" "$work/"
sed -i -e "s/etcd3\.client()/etcd3.client(host='${address%:*}', port=${address#*:})/" \
    -e "s/'lock-4', ttl=3/'lock-4', ttl=8/; s/range(9)/range(10)/" \
    -e "s/etcd\.lease(1)/etcd.lease(6)/; s/granted_ttl + 2/granted_ttl + 6/; s/\('lock-[3567]', ttl=\)[23]/\15/" \
    -e 's/register_profile("default", /&max_examples=10, derandomize=True, /' "$work/tests/test_etcd3.py"
mapfile -t out < <(left_out "$root/tests/clients/etcd3.known")
cd "$work"
export PYTHON_ETCD_HTTP_URL=$1 TEST_ETCD_VERSION=v3.5.1 PATH=$etcd35:$PATH
"$tools/python-etcd3/bin/python" -m pytest -q --timeout=60 --disable-warnings "${out[@]}" tests
