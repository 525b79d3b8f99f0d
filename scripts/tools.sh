# Puts the tools that install.sh has installed on the PATH, and defines what the suites share.
# Source it from bash. The tools are outside the clone, so that other clones can use them.
# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
tools=${QUORATE_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate-tools}
[[ :$PATH: == *":$tools/bin:"* ]] || export PATH=$tools/bin:$PATH
[[ :${PYTHONPATH:-}: == *":$root/tests/harness:"* ]] ||
    export PYTHONPATH=$root/tests/harness${PYTHONPATH:+:$PYTHONPATH}
# etcd 3.5.1 and its etcdctl. Those on the PATH are 3.4.
etcd35=$tools/etcd-3.5

# Retries for slow registries.
export PIP_RETRIES=10 PIP_TIMEOUT=60 npm_config_fetch_retries=5 CARGO_NET_RETRY=10
maven() { # ARGUMENT...
    mvn --batch-mode -Dmaven.wagon.http.serviceUnavailableRetryStrategy.class=standard "$@"
}

has() { # PROGRAM
    command -v "$1" >/dev/null
}

# Prints the path of the browser for the tests, or fails.
browser() {
    command -v "${CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome
}

# Ends a suite that cannot run, or that ran only in part. run.sh reports it, and fails in CI.
skip() { # REASON AND REMEDY
    echo "$*"
    exit 77
}

# Installs these tools of install.sh. Ends the script if one stays missing.
need() { # TOOL...
    "$root/scripts/install.sh" "$@" >&2 || exit
}

# Prints arguments for pytest that leave out the tests in FILE. Each line has a test and, after "#",
# the reason.
left_out() { # FILE
    sed -n 's/^\([^# ][^ ]*\) *#.*/--deselect=\1/p' "$1"
}

# Starts the calling script again under the harness, and sets $work. See tests/harness/README.md.
use_harness() { # ARGUMENT OF THE SCRIPT...
    # A script that another one has started gets a harness of its own.
    [ "${HARNESS_PID:-}" = "$PPID" ] || exec python3 -m quorate_harness run "$BASH" "$0" "$@"
    work=$HARNESS_WORK
}

harness() { # COMMAND ARGUMENT...
    python3 -m quorate_harness "$@"
}
