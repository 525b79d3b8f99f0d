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

# Prints the URL of a member that serves clients, from its log. Prints nothing before that time.
served_url() { # LOG
    # The member's shell creates the log when it starts.
    [ ! -e "$1" ] || sed -n 's/.* ready to serve .* urls=\(http[^ ,]*\).*/\1/p' "$1"
}

# Prints the first of COUNT consecutive free ports. They are below those that the system and
# tests/it select.
free_ports() { # COUNT
    local first port
    for _ in $(seq 100); do
        first=$((10000 + RANDOM % 599 * 10))
        for port in $(seq "$first" $((first + $1 - 1))); do
            ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || continue 2
        done
        echo "$first"
        return
    done
    echo "no free ports" >&2
    return 1
}
