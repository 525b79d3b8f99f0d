#!/usr/bin/env bash
# Tests this build against the previous release. A failure doesn't stop the later parts.
#
# Usage: run.sh [PART...]
#
#     rolling   upgrades a cluster under load, rolls it back, and upgrades it again
#     mixed     sends every recipe through a cluster of both releases, and compares the members
#     docs      runs the previous release's doc examples against this build
#     sdk       runs the previous release's Python SDK against this build
#
# QUORATE_PROGRAM is the binary to test. If it's unset, the script builds one. `rolling` always
# builds its own, because it needs the `short-rollback-window` feature.
# shellcheck disable=SC2329 # The loop at the end calls the parts by name.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/tools.sh
# Otherwise, a parent make process would pass its job limit on to Cargo.
unset MAKEFLAGS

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

parts=(rolling mixed docs sdk)
[ $# != 0 ] || set -- "${parts[@]}"
for part; do
    declare -F "part_$part" >/dev/null ||
        { echo "no such part: $part (choose from: ${parts[*]})" >&2 && exit 2; }
done
previous=$(tests/upgrade/baseline.sh)

status=0
summary=()
for part; do
    began=$SECONDS
    # Bash ignores `set -e` inside a condition, so we can't use `if` or `||` on the part itself.
    set +e
    (
        set -e
        "part_$part"
    )
    result=$?
    set -e
    verdict=ok
    [ "$result" = 0 ] || verdict=FAILED status=1
    summary+=("$verdict" "$part" $((SECONDS - began)))
done
printf '%-8s %s (%s s)\n' "${summary[@]}"
exit "$status"
