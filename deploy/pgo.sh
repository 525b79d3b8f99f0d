#!/usr/bin/env bash
# Collects a profile for profile-guided optimization (PGO) of the `dist` build, and prints its path.
#
# We build an instrumented binary and run a broad mix of the benchmark's scenarios against it. The
# compiler optimizes for size wherever the profile shows no activity, so the mix should cover every
# path whose speed matters. The profile only matches a build for this machine's architecture that
# has the same Cargo profile, features, and `--target`.
set -euo pipefail
cd "$(dirname "$0")/.."

scenarios=(put-1-follower put-64 cas get-1-follower get-64 get-rest-64 range-100 lease-keepalive
    own-lock hot-lock hot-lock-new-lease limits-lock watch-fan-out flag-10 config-reports-100
    config-fan-out)
host=$(rustc --print host-tuple)
target_dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# With its own directory, the instrumented binary can't be mistaken for the final one.
work=$target_dir/pgo
instrumented=$work/$host/dist/quorate
profile=$work/quorate.profdata

train() { # BENCH ARGUMENT...
    # A process only writes its counters if it exits normally.
    "$target_dir/release/bench" --servers quorate --quorate "$instrumented" --graceful-stop \
        --rounds 1 --data-root "$work/data" --out "$work/report" "$@"
}

{
    cargo build --config "build.rustflags=['-Cprofile-generate=$work/counters']" --locked \
        --package quorate --no-default-features --profile dist --target "$host" --target-dir "$work"
    # No two profiles are identical, so collecting another one would force a full rebuild.
    if [ ! "$profile" -nt "$instrumented" ]; then
        rustup --quiet component add llvm-tools
        cargo build --locked --release --package bench
        rm -rf "$work/counters"
        train --duration 3 --keys 20000 "${scenarios[@]/#/--scenario=}"
        train --request-shapes
        "$(rustc --print target-libdir)/../bin/llvm-profdata" merge -o "$profile" "$work/counters"
    fi
} >&2
echo "$profile"
