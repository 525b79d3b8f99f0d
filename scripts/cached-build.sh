#!/usr/bin/env bash
# Runs a command with Cargo's build directory in the tools cache, so that a fresh clone doesn't have
# to compile our dependencies again. Our own crates are never reused.
#
# Usage: cached-build.sh COMMAND...
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

export CARGO_BUILD_BUILD_DIR=$tools/cargo-build
# Cargo never deletes the builds of old compilers and dependencies, so we start over at this size.
gibibytes_max=12

remove_own_crates() {
    local profile
    for profile in dev gate lint; do
        "${CARGO:-cargo}" clean --quiet --locked --workspace --profile "$profile"
    done
}

# Cargo can't tell one clone's crates from another's, so clones have to take turns.
mkdir -p "$tools/locks" "$CARGO_BUILD_BUILD_DIR"
exec 9>"$tools/locks/cargo-build"
! has flock || flock --nonblock 9 || { echo "waiting for another run to finish" && flock 9; }

read -r kibibytes _ < <(du -sk "$CARGO_BUILD_BUILD_DIR")
((kibibytes < gibibytes_max << 20)) || rm -rf "$CARGO_BUILD_BUILD_DIR"
# A run that was killed leaves its crates behind.
remove_own_crates
trap remove_own_crates EXIT
"$@" 9>&-
