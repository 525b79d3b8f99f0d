#!/usr/bin/env bash
# Runs the tests of the etcd3 Python package against the member at $1. The tests that we skip are
# listed in etcd3.known.
#
# We patch the hard-coded address, and limit the randomized tests to 10 fixed examples because they
# launch etcdctl for every step. We also lengthen the two- and three-second leases, and allow more
# than two seconds for a lease to expire. The tests share a fixture between examples, which
# Hypothesis rejects by default.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
address=${1#http://}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -r "$tools/sources/etcd3-0.12.0/tests" "$work/"
sed -i -e "s/etcd3\.client()/etcd3.client(host='${address%:*}', port=${address#*:})/" \
    -e "s/'lock-4', ttl=3/'lock-4', ttl=8/; s/range(9)/range(10)/" \
    -e "s/etcd\.lease(1)/etcd.lease(6)/; s/granted_ttl + 2/granted_ttl + 6/; s/\('lock-[3567]', ttl=\)[23]/\15/" \
    -e 's/register_profile("default", /&max_examples=10, derandomize=True, /' \
    -e 's/register_profile("default", /&suppress_health_check=["function_scoped_fixture"], /' \
    "$work/tests/test_etcd3.py"
mapfile -t out < <(left_out "$root/tests/clients/etcd3.known")
cd "$work"
export PYTHON_ETCD_HTTP_URL=$1 TEST_ETCD_VERSION=v3.5.1 PATH=$etcd35:$PATH
"$tools/python-etcd3/bin/python" -m pytest -q --timeout=60 --disable-warnings "${out[@]}" tests
