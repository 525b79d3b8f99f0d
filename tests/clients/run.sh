#!/usr/bin/env bash
# Runs real clients against real members.
#
# Usage: run.sh [--install] [SUITE...]
#
# A SUITE can also name a group. `sdks` selects the SDK suites, and `server` selects all the others.
# `long` selects the suites that aren't part of the gate, and `quick` selects the rest. The script
# first installs the tools that the selected suites need. With --install, it stops there.
#
# Each suite gets its own member, and a few suites run in parallel. The report shows each suite's
# duration, the output of any suite that failed, and the totals. If a suite can't run, the report
# says how to fix that, and the run fails if CI is set.
#
# QUORATE_PROGRAM is the binary to test. If it's unset, the script builds one.
#
# To find out whether a failure is Quorate's fault, set QUORATE_CLIENTS_OF=etcd. This runs the
# suites against etcd 3.5.1 and skips those that only apply to Quorate.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/tools.sh

# The tools that sdk/tests needs to run all of the SDKs.
drivers='python-scenarios python-sdk node go-sdk maven'
proxies='nginx haproxy python-clients node-packages chromium'
# The columns are the name, tier, command, tools (as install.sh names them), and title. A suite is
# in the `long` tier if it takes minutes on two slow cores.
#
# A command normally receives a member's URL as its argument. With a "!" prefix, it receives the
# binary instead and starts its own members. An "@" prefix marks a suite that only applies to
# Quorate.
#
# The slowest suites come first.
suites="
sdk            | quick | !sdk.sh all        | $drivers libfaketime jq              | the shared scenarios, with mixed SDKs
console        | quick | !console.sh 7      | node-packages chromium               | a seventh of the console's checks, in Chromium
console-long   | long  | !console.sh 1      | node-packages chromium               | the console in Chromium
aetcd          | quick | aetcd.sh           | aetcd-tests etcd-3.5                 | aetcd (Python), its own tests
etcd3-python   | quick | etcd3_python.sh    | etcd3-tests etcd-3.5                 | etcd3 (Python), its own tests
tooz           | quick | tooz.sh            | python-clients                       | tooz (Python) on etcd3gw, its own tests
cluster        | quick | !cluster.sh        | etcd-3.4                             | etcdctl and a cluster, as in the tutorial
docs           | quick | !docs.sh           | python-sdk node-packages ip jq etcd-3.5 grpcurl python-protoc | the commands of the README and the guides
production     | quick | !production.sh     | python-sdk node go java minio        | a secure cluster, from init to a restore
schemathesis   | long  | @schemathesis.sh   | python-openapi                       | schemathesis over /openapi.json
etcd-client    | quick | etcd_client.sh     | etcd-client-tests etcd-3.4           | etcd-client (Rust), its own tests
etcd3gw        | quick | etcd3gw.sh         | python-clients                       | etcd3gw (Python), its own tests
go             | quick | go.sh              | go-client                            | client v3 and concurrency (Go)
go-bursts      | quick | !go_bursts.sh      | go-client                            | client v3 (Go), bursts at a follower
go-resume      | quick | !go_resume.sh      | go-client                            | client v3 (Go), watches that resume
generated      | quick | !generated.sh typescript python | python-openapi node-packages         | generated clients (TypeScript, Python)
generated-long | long  | !generated.sh go java php | openapi-generator go maven php   | generated clients (Go, Java, PHP)
proxies        | quick | !proxies.sh quick  | $proxies                             | clients behind nginx and HAProxy
proxies-long   | long  | !proxies.sh long   | $proxies                             | clients behind nginx and HAProxy, with long waits
sse            | quick | !sse.sh            | python-sse go-sse java-sse nginx haproxy node-packages chromium | SSE libraries, and the followers of the guide
flags          | quick | @flags.sh          | node-packages                        | feature flags, compared with flagd
etcd3-node     | quick | etcd3_node.sh      | node-packages                        | etcd3 (npm)
haproxy        | quick | !haproxy.sh        | haproxy python                       | HAProxy follows the leader of an election
tls            | quick | !tls.sh            | etcd-3.4                             | etcdctl and curl over TLS
etcdctl        | quick | etcdctl.sh         | etcd-3.4                             | etcdctl 3.4
auth           | quick | auth.sh            | etcd-3.4                             | etcdctl 3.4, users and roles
etcdctl-3.5    | quick | etcdctl_35.sh      | etcd-3.5                             | etcdctl 3.5
examples       | quick | @examples.sh       | python node jq                       | examples/
postgresql     | quick | !postgresql.sh     | python postgresql                    | the fencing guide's SQL, with frozen holders
reference      | quick | !reference.sh      | python                               | the generated pages in docs/reference
stored-data    | quick | !stored_data.sh    | python                               | the files that past releases stored
services       | long  | !sdk.sh services   | $drivers nginx node-packages         | rolling restarts of the example services
http-clients   | long  | !sdk.sh examples   | python-scenarios jq ruby php-8.5 dotnet | the clients in examples/http
guides         | quick | !sdk.sh guides     | $drivers                             | the code of the guides, with each SDK
routine        | quick | !../routine/run.sh quick | python-sdk go-client prometheus | clients through routine work
sdk-java       | quick | !sdk.sh java       | maven                                | the SDK for Java, its own tests
sdk-go         | quick | !sdk.sh go         | go-sdk                               | the SDK for Go, its own tests
sdk-node       | quick | !sdk.sh typescript | node                                 | the SDK for TypeScript, its own tests
sdk-python     | quick | !sdk.sh python     | python-sdk uwsgi                     | the SDK for Python, its own tests
fleet          | quick | !sdk.sh fleet      | $drivers nginx node-packages chromium | a fleet through bad releases and outages
"
at_once=4
# This limit catches suites that hang. It's generous because some suites have to compile their
# client first, and the browser is slow under load.
seconds_max=1800
of=${QUORATE_CLIENTS_OF:-quorate}
common_tools=(curl openssl)
[ "$of" != etcd ] || common_tools+=(etcd-3.5)
work=$(mktemp -d)
trap 'wait; rm -rf "$work"' EXIT

# Runs one suite and writes its output and verdict (ok, FAILED, or SKIPPED) to files. Exit status 77
# means the suite was skipped, and its last line of output says why.
suite() { # NAME COMMAND TOOLS
    local name=$1 command=$2 verdict=ok status=0
    # Next to the scenarios' many workers, the browser gets so little CPU that pages time out.
    until [[ $name != console* || " ${names[*]} " != *' sdk '* || -e $work/sdk/verdict ]]; do sleep 1; done
    local began=$SECONDS
    local own=$work/$name member=("$binary") words needed
    read -ra words <<<"tests/clients/${command#[@!]}"
    read -ra needed <<<"$3"
    mkdir "$own"
    # gate.sh looks for the slowest tests in these reports.
    [ -z "${TEST_REPORTS:-}" ] || export PYTEST_ADDOPTS="${PYTEST_ADDOPTS:-} --junitxml=$TEST_REPORTS/$name.xml"
    [ "$of" != etcd ] || member=(etcd-3.5 --log-level error)
    # The TTL is short because etcd-client's tests wait for an access token to expire.
    [ "$name" != etcd-client ] || member+=(--auth-token-ttl 6)
    (need "${common_tools[@]}" "${needed[@]}") >"$own/output" 2>&1 || status=$?
    if [ "$status" != 0 ]; then
        : # The output already names the missing tool.
    elif [[ $command == '!'* ]]; then
        timeout "$seconds_max" "${words[@]}" "$binary" || status=$?
    elif [[ $of == etcd && $command == @* ]]; then
        echo "only Quorate has this"
        status=77
    else
        timeout "$seconds_max" tests/clients/with_member.sh "${words[0]}" "${member[@]}" || status=$?
    fi >>"$own/output" 2>&1
    case $status in 0) ;; 77) verdict=SKIPPED ;; *) verdict=FAILED ;; esac
    echo $((SECONDS - began)) >"$own/seconds"
    echo "$verdict" >"$own/verdict"
}

report() { # NAME TITLE
    local verdict output=$work/$1/output
    verdict=$(cat "$work/$1/verdict")
    printf '%-8s %s (%s s)\n' "$verdict" "$2" "$(cat "$work/$1/seconds")"
    case $verdict in
    FAILED)
        sed -e '/^ok /d' -e 's/^/         /' "$output" | cut -c 1-500 | tail -n 200
        echo "         To replay this suite: TEST_SEED=$(test_seed) make clients SUITES=$1"
        ;;
    SKIPPED) tail -n 1 "$output" | sed 's/^/         /' ;;
    esac
}

only_install=false
[ "${1:-}" != --install ] || { only_install=true && shift; }
known=' server sdks quick long '
names=() commands=() tool_lists=() titles=()
while IFS='|' read -r name tier command tool_list title; do
    read -r name tier command <<<"$name $tier $command"
    [ -n "$name" ] || continue
    known+="$name "
    group=server
    [[ $command != '!sdk.sh '* && $name != routine ]] || group=sdks
    [[ $# == 0 || " $* " =~ \ ($name|$group|$tier)\  ]] || continue
    names+=("$name") commands+=("$command") tool_lists+=("$tool_list") titles+=("${title# }")
done <<<"$suites"
for name; do
    [[ $known == *" $name "* ]] || { echo "no such suite: $name" >&2 && exit 2; }
done

# Install everything up front so that installs don't slow down running suites. If a tool is missing,
# the suite that needs it will report that.
mapfile -t all_tools < <(xargs -n 1 <<<"${tool_lists[*]}" | sort -u)
"$root/scripts/install.sh" "${common_tools[@]}" "${all_tools[@]}" || [ $? = 77 ]
! $only_install || exit 0

[ -n "${QUORATE_PROGRAM:-}" ] || scripts/gate.sh optimized
binary=$(realpath "${QUORATE_PROGRAM:-${CARGO_TARGET_DIR:-target}/gate/quorate}")

for i in "${!names[@]}"; do
    while [ "$(jobs -rp | wc -l)" -ge "$at_once" ]; do wait -n || true; done
    suite "${names[$i]}" "${commands[$i]}" "${tool_lists[$i]}" </dev/null &
done
wait

for i in "${!names[@]}"; do report "${names[$i]}" "${titles[$i]}"; done
count() { cat "$work"/*/verdict | grep -c "$1" || true; }
echo "$(count ok) passed, $(count FAILED) failed, $(count SKIPPED) skipped"
if [ -n "${CI:-}" ] && [ "$(count SKIPPED)" != 0 ]; then
    echo "CI is set, so every suite must run" >&2
    exit 1
fi
[ "$(count FAILED)" = 0 ]
