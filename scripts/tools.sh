# Puts the tools from install.sh on the PATH, and defines helpers that the test suites share. Source
# this file from bash.
#
# The tools live outside the clone so that other clones can share them.
# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
tools=${QUORATE_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate-tools}
[[ :$PATH: == *":$tools/bin:"* ]] || export PATH=$tools/bin:$PATH
[[ :${PYTHONPATH:-}: == *":$root/tests/harness:"* ]] ||
    export PYTHONPATH=$root/tests/harness${PYTHONPATH:+:$PYTHONPATH}
# The directory with etcd 3.5.1 and its etcdctl. The ones on the PATH are from 3.4.
etcd35=$tools/etcd-3.5

# Registries can be slow, so allow for retries.
export PIP_RETRIES=10 PIP_TIMEOUT=60 npm_config_fetch_retries=5 CARGO_NET_RETRY=10
maven() { # ARGUMENT...
    mvn --batch-mode -Dmaven.wagon.http.serviceUnavailableRetryStrategy.class=standard "$@"
}

has() { # PROGRAM
    command -v "$1" >/dev/null
}

# Prints the number from which the tests make their choices, such as which SDK runs a scenario. It
# comes from the commit's hash, so each commit tries something new. Set TEST_SEED to replay a run.
test_seed() {
    echo "${TEST_SEED:-$((16#$(git -C "$root" rev-parse HEAD 2>/dev/null | cut -c 1-8 | grep . || echo 0)))}"
}

# Prints the path of the browser to test with, or fails if there isn't one.
browser() {
    command -v "${CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome
}

# Exits from a suite that can't run, or that could only partly run. run.sh reports the skip, and in
# CI treats it as a failure.
skip() { # REASON AND REMEDY
    echo "$*"
    exit 77
}

# Installs tools with install.sh, and exits the script if any of them is still missing.
need() { # TOOL...
    "$root/scripts/install.sh" "$@" >&2 || exit
}

# Prints the pytest arguments that deselect the tests listed in FILE. Each line has a test, a "#",
# and the reason.
left_out() { # FILE
    sed -n 's/^\([^# ][^ ]*\) *#.*/--deselect=\1/p' "$1"
}

# Re-executes the calling script under the harness, and sets $work. See tests/harness/README.md.
use_harness() { # ARGUMENT OF THE SCRIPT...
    # A script that's launched by another script gets its own harness.
    [ "${HARNESS_PID:-}" = "$PPID" ] || exec python3 -m quorate_harness run "$BASH" "$0" "$@"
    work=$HARNESS_WORK
}

harness() { # COMMAND ARGUMENT...
    python3 -m quorate_harness "$@"
}
