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

# The test targets that a plain `cargo test` doesn't run. They're built with the `gate` profile.
slow_tests=(--locked -p quorate -p sim -p testkit -p bench -p age
    --lib --bin bench --bin age --test it --test run)
# `make faults` and `make age` run the long tests, and the simulation has its own stage.
skip_simulation=(--skip guarantees_hold_for_all_seeds --skip each_seed_produces_unique)
skip_long=(--skip ::long::)
linted=(--workspace --locked --profile lint)

# Status 77 means that a tool is missing. In CI, the installer fails with a different status.
or_skip() {
    "$@" || [ $? = 77 ]
}

# The stages run in four lanes. Only the first has tests that depend on timing, so it gets the CPU
# whenever it wants it, and the others fill the time that it spends waiting.
stage_all() {
    local status=0 build installs checks
    export SUITES=quick QUORATE_PROGRAM=$target_dir/gate/quorate
    scripts/gate.sh lint-format
    nice -n 10 scripts/gate.sh optimized &
    build=$!
    nice -n 10 scripts/gate.sh tools sdk-build &
    installs=$!
    nice -n 19 scripts/gate.sh lint-clippy lint-rustdoc test-proto lint-other docs test-simulation &
    checks=$!
    scripts/gate.sh test test-ignored test-kit-docs || status=1
    wait "$installs" || status=1
    if wait "$build"; then
        scripts/gate.sh test-processes clients || status=1
    else
        status=1
    fi
    wait "$checks" || status=1
    return "$status"
}

# Building the binary by itself would enable different features, and so compile everything twice.
stage_optimized() {
    "$cargo" test --profile gate "${slow_tests[@]}" --no-run
}

# Runs the ignored tests in the binaries that `cargo test` builds.
stage_test_ignored() {
    # One of them reads the whole workspace's dependencies without the network.
    "$cargo" fetch --locked
    if [ -n "$nextest" ]; then
        # Most of these tests need the CPU, and they're unoptimized.
        run_nextest ignored --locked --run-ignored only --test-threads 3
    else
        "$cargo" test --locked --tests --no-fail-fast -- --ignored --test-threads 4
    fi
}

stage_test_processes() {
    local filters=("${skip_long[@]}" "${skip_simulation[@]}")
    # Many of the ignored tests need Linux.
    if [ "$(uname)" = Linux ]; then
        or_skip scripts/install.sh curl ip strace minio go-client etcd-3.4 etcd-3.5 etcd-3.6
        . scripts/tools.sh
        filters+=(--include-ignored)
    fi
    if [ -n "$nextest" ]; then
        run_nextest processes --cargo-profile gate "${slow_tests[@]}" -- "${filters[@]}"
    else
        "$cargo" test --profile gate "${slow_tests[@]}" --no-fail-fast -- --test-threads 4 "${filters[@]}"
    fi
}

run_nextest() { # REPORT_NAME ARGUMENT...
    local status=0
    "$nextest" nextest run "${@:2}" || status=$?
    mv target/nextest/default/junit.xml "$TEST_REPORTS/$1.xml"
    # A test that can't run on this machine prints why, but nextest hides a passing test's output.
    grep -o 'SKIPPED in [^<]*' "$TEST_REPORTS/$1.xml" || true
    return "$status"
}

# The first run covers the default seeds, 0 to 9. The second covers ten more, which also include
# every kind of condition, since a seed's last digit selects it.
stage_test_simulation() {
    . scripts/tools.sh
    local status=0 simulation=("$cargo" test --profile gate "${slow_tests[@]}" --quiet --)
    "${simulation[@]}" guarantees_hold_for_all_seeds each_seed_produces_unique || status=1
    QUORATE_SIM_FROM=$((($(test_seed) + 1) * 10)) "${simulation[@]}" guarantees_hold_for_all_seeds ||
        status=1
    return "$status"
}

# `cargo test` only runs the doctests of the default members, which don't include the test kits.
# proto-generator enables different features, so including it would force a second build.
stage_test_kit_docs() {
    "$cargo" test --workspace --exclude proto-generator --locked --doc -- tests/
}

stage_test_proto() {
    "$cargo" test --locked --profile lint -p proto-generator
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
    # `--all-targets` would miss the process tests, which set `test = false`.
    with_clippy check "${linted[@]}" --lib --bins --tests --examples --test it
    # Users build the SDK without the features that the server enables.
    with_clippy check --locked --profile lint -p quorate-client
    with_clippy check "${linted[@]}" --features seeded-bugs,short-rollback-window --test it
}

# Including the examples lets rustdoc share its dependencies with clippy.
stage_lint_rustdoc() {
    with_clippy doc "${linted[@]}" --no-deps --lib --bins --examples
}

# `cargo clippy` is `cargo check` with this wrapper. Using it for `cargo doc` too saves Cargo from
# checking our crates again before it documents them.
with_clippy() { # CARGO_ARGUMENT...
    RUSTC_WORKSPACE_WRAPPER=clippy-driver CARGO_BUILD_WARNINGS=deny "$cargo" "$@"
}

stage_lint_other() {
    local lint status=0
    scripts/deny.sh bans licenses sources || status=1
    for lint in api openapi fixtures shell deploy coverage python go java javascript; do
        or_skip "scripts/lint-$lint.sh" || { echo "FAILED   scripts/lint-$lint.sh" && status=1; }
    done
    return "$status"
}

# Runs the lints for each language other than Rust that has changed since the upstream branch.
stage_lint_changed() {
    local base changed lint status=0
    local -A suffixes=([shell]=sh [python]='pyi?' [go]=go [java]=java [javascript]='[cm]?[jt]s')
    base=$(git merge-base HEAD '@{upstream}' 2>/dev/null || git merge-base HEAD main)
    changed=$(git diff --name-only "$base" && git ls-files --others --exclude-standard)
    for lint in "${!suffixes[@]}"; do
        ! grep -qE "\.${suffixes[$lint]}$" <<<"$changed" || or_skip "scripts/lint-$lint.sh" || status=1
    done
    return "$status"
}

run_stage() (
    set -e
    local function=stage_${1//-/_}
    if declare -F "$function" >/dev/null; then
        "$function"
    else
        make --no-print-directory "$1"
    fi
)

report() {
    echo "Stages:"
    cat "$TEST_REPORTS/stages"
    if compgen -G "$TEST_REPORTS/*.xml" >/dev/null; then
        echo "Slowest tests:"
        scripts/slowest_tests.py "$TEST_REPORTS"/*.xml || true
    fi
}

# Stages can run this script again, so only the outermost run prints the report.
if [ -z "${TEST_REPORTS:-}" ]; then
    TEST_REPORTS=$(mktemp -d)
    export TEST_REPORTS
    trap 'report; rm -rf "$TEST_REPORTS"' EXIT
fi

status=0
TIMEFORMAT='(%0R s, with %0U+%0S s of CPU)'
for stage; do
    # Bash ignores `set -e` inside a condition, so we can't use `if` or `||` on the stage itself.
    set +e
    { time run_stage "$stage" 2>&3 3>&-; } 3>&2 2>"$TEST_REPORTS/$$.time"
    result=$?
    set -e
    verdict=ok
    [ "$result" = 0 ] || verdict=FAILED status=1
    printf '%-8s %s %s\n' "$verdict" "$stage" "$(<"$TEST_REPORTS/$$.time")" >>"$TEST_REPORTS/stages"
done
exit "$status"
