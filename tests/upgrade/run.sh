#!/usr/bin/env bash
# Runs one part of `make upgrade`, which tests this build against the previous release.
#
# Usage: run.sh PART
#
#     rolling   upgrades a cluster under load, rolls it back, and upgrades it again
#     mixed     sends every recipe through a cluster of both releases, and compares the members
#     docs      runs the previous release's doc examples against this build
#     sdk       runs the previous release's Python SDK against this build
#
# QUORATE_PROGRAM is the binary to test. If it's unset, the script builds one. `rolling` always
# builds its own, because it needs the `short-rollback-window` feature.
# shellcheck disable=SC2329 # The last line calls a part by name.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/tools.sh

part_rolling() {
    QUORATE_PREVIOUS=$previous/quorate "${CARGO:-cargo}" test --locked \
        --features short-rollback-window --test it cluster::upgrades:: -- --nocapture
}

part_mixed() {
    need python
    build
    PYTHONPATH=$root/tests/compatibility:$PYTHONPATH \
        tests/upgrade/mixed.py "$previous/quorate" "$program"
}

part_docs() {
    need curl openssl python-sdk node-packages ip etcd-3.5 grpcurl python-protoc
    build
    "$previous/source/scripts/typescript_build.sh"
    # This is the environment that the previous release's docs.sh sets up.
    PATH=$tools/python-sdk/bin:$PATH NODE_PACKAGES=$tools/node TOOLS=$tools \
        PYTHONPATH=$previous/source/tests/clients/docs \
        tests/upgrade/old_docs.py "$previous/source" "$program"
}

part_sdk() {
    need openssl python-scenarios python-sdk libfaketime
    build
    tests/upgrade/old_sdk.py "$previous/source" "$program"
}

build() {
    [ -n "${QUORATE_PROGRAM:-}" ] || "${CARGO:-cargo}" build --locked --bin quorate
    program=$(realpath "${QUORATE_PROGRAM:-${CARGO_TARGET_DIR:-target}/debug/quorate}")
}

if [ $# != 1 ] || ! declare -F "part_$1" >/dev/null; then
    echo "no such part: $* (choose rolling, mixed, docs, or sdk)" >&2
    exit 2
fi
previous=$(tests/upgrade/baseline.sh)
"part_$1"
