#!/usr/bin/env bash
# Runs stages of the test gate in order, and then reports each one's result and duration. A failure
# doesn't stop the later stages.
#
# Usage: gate.sh STAGE...
#
# A stage is one of the stage_* functions below (with dashes for underscores) or a make target.
# shellcheck disable=SC2329 # run_stage calls the stage functions by name.
set -euo pipefail
cd "$(dirname "$0")/.."
# Otherwise, a parent make process would pass its job limit on to Cargo.
unset MAKEFLAGS

cargo=${CARGO:-cargo}
target_dir=${CARGO_TARGET_DIR:-target}
[[ $target_dir == /* ]] || target_dir=$PWD/$target_dir
# Set NEXTEST to an empty string to use `cargo test` even if nextest is installed.
nextest=${NEXTEST-$(. scripts/tools.sh && command -v cargo-nextest || true)}

# proto-generator enables different features, so including it would force a second build.
workspace=(--workspace --exclude proto-generator --locked)
# `--tests` would miss the process tests, which set `test = false`.
all_tests=("${workspace[@]}" --lib --bins --test '*')
# The test targets that a plain `cargo test` doesn't run.
slow_tests=(--locked -p quorate -p sim -p testkit -p bench -p age --lib --bins --test it --test run)
# `make faults` and `make age` run these.
skip_long=(--skip ::long::)
campaign_features=(--features "seeded-bugs,short-rollback-window")

# Status 77 means that a tool is missing. In CI, the installer fails with a different status.
or_skip() {
    "$@" || [ $? = 77 ]
}

stage_test_build() {
    make --no-print-directory debug
    "$cargo" test "${all_tests[@]}" --no-run
}

stage_test_processes() {
    if [ -n "$nextest" ]; then
        "$nextest" nextest run "${slow_tests[@]}" -- "${skip_long[@]}"
    else
        "$cargo" test "${slow_tests[@]}" --no-fail-fast -- --test-threads 4 "${skip_long[@]}"
    fi
}

stage_test_ignored() {
    or_skip scripts/install.sh curl ip strace minio go-client etcd-3.4 etcd-3.5 etcd-3.6
    . scripts/tools.sh
    if [ -n "$nextest" ]; then
        # A test that can't run on this machine prints why, and nextest would hide that.
        "$nextest" nextest run "${all_tests[@]}" --run-ignored only --success-output immediate \
            -- "${skip_long[@]}"
    else
        "$cargo" test "${all_tests[@]}" --no-fail-fast -- --ignored --test-threads 4 "${skip_long[@]}"
    fi
}

# `cargo test` only runs the doctests of the default members, which don't include the test kits.
stage_test_kit_docs() {
    "$cargo" test "${workspace[@]}" --doc -- tests/
}

stage_test_proto() {
    "$cargo" test --locked -p proto-generator
}

# With a cold cache these builds take minutes, which would count against a suite's time limit.
stage_sdk_build() {
    . scripts/tools.sh
    if has npm; then scripts/typescript_build.sh; fi
    if has mvn; then scripts/java_build.sh; fi
}

stage_lint_format() {
    "$cargo" fmt --all --check
}

stage_lint_clippy() {
    "$cargo" clippy --workspace --locked --all-targets -- -D warnings
    "$cargo" clippy --workspace --locked --test it -- -D warnings
    # Users build the SDK without the features that the server enables.
    "$cargo" clippy --locked -p quorate-client -- -D warnings
}

# rustdoc has to type-check our crates anyway, so this is also where we check the optional features.
# Including the examples lets rustdoc share its dependencies with clippy.
stage_lint_rustdoc() {
    "$cargo" check --workspace --locked "${campaign_features[@]}" --test it
    RUSTDOCFLAGS='-D warnings' "$cargo" doc --workspace --locked "${campaign_features[@]}" \
        --no-deps --lib --bins --examples
}

stage_lint_other() {
    local lint status=0
    scripts/deny.sh bans licenses sources || status=1
    for lint in api openapi fixtures shell deploy coverage python go java javascript; do
        or_skip "scripts/lint-$lint.sh" || { echo "FAILED   scripts/lint-$lint.sh" && status=1; }
    done
    return "$status"
}

# The tests run one suite at a time, because on two cores the Rust tests' clusters would starve the
# browser. The tests spend a lot of time waiting, so the lints run alongside them at the lowest
# priority.
stage_tests_and_lints() {
    local status=0 lints
    SUITES=quick nice -n 19 scripts/gate.sh background &
    lints=$!
    QUORATE_PROGRAM=$target_dir/debug/quorate SUITES=quick scripts/gate.sh test test-slow clients ||
        status=1
    wait "$lints" || status=1
    return "$status"
}

# Cargo locks its target directory, so the lints use a separate directory to avoid blocking the
# tests.
stage_background() {
    scripts/gate.sh tools sdk-build
    CARGO_TARGET_DIR=$target_dir/lints scripts/gate.sh lint-clippy lint-rustdoc test-proto lint-other docs
}

run_stage() {
    local function=stage_${1//-/_}
    if declare -F "$function" >/dev/null; then
        "$function"
    else
        make --no-print-directory "$1"
    fi
}

status=0
summary=()
for stage; do
    began=$SECONDS
    # Bash ignores `set -e` inside a condition, so we can't use `if` or `||` on the stage itself.
    set +e
    (
        set -e
        run_stage "$stage"
    )
    result=$?
    set -e
    verdict=ok
    [ "$result" = 0 ] || verdict=FAILED status=1
    summary+=("$verdict" "$stage" $((SECONDS - began)))
done
printf '%-8s %s (%s s)\n' "${summary[@]}"
exit "$status"
