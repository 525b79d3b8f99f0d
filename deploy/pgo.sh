#!/usr/bin/env bash
# Collects a profile for profile-guided optimization (PGO) of the `dist` build, and prints its path.
#
# Usage: pgo.sh build|zigbuild TARGET
#
# Pass the same Cargo subcommand and target as in the final build. Both affect symbol names, and the
# compiler silently ignores a profile whose names don't match. TARGET must run on this machine.
#
# We build an instrumented binary and run a broad mix of the benchmark's scenarios against it. The
# compiler optimizes for size wherever the profile shows no activity, so the mix should cover every
# path whose speed matters.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${2:?usage: pgo.sh build|zigbuild TARGET}
subcommand=$1

scenarios=(put-1-follower put-64 cas get-1-follower get-64 get-rest-64 range-100 lease-keepalive
    own-lock hot-lock hot-lock-new-lease limits-lock watch-fan-out flag-10 config-reports-100
    config-fan-out)
target_dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# With its own directory, the instrumented binary can't be mistaken for the final one.
work=$target_dir/pgo-$subcommand
# A zigbuild target can end in a glibc version, which isn't part of the directory name.
instrumented=$work/${target%%.*}/dist/quorate
profile=$work/quorate.profdata

train() { # BENCH ARGUMENT...
    # A process only writes its counters if it exits normally.
    "$target_dir/release/bench" --servers quorate --quorate "$instrumented" --graceful-stop \
        --rounds 1 --data-root "$work/data" --out "$work/report" "$@"
}

{
    # Zig can't link the profiling runtime, so we use the system's linker.
    cargo "$subcommand" --locked --package quorate --no-default-features --profile dist \
        --config "build.rustflags=['-Cprofile-generate=$work/counters', '-Clinker=cc']" \
        --target "$target" --target-dir "$work"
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
