#!/usr/bin/env bash
# Operates a three-member cluster as described in docs/tutorial.md and docs/operations/, using the
# binary at $1 and etcdctl (Debian's 3.4).
#
# The script reads and writes through every member, adds a fourth, loses one permanently, moves the
# leader, and performs a rolling restart.
#
# We also want to test deploy/local/cluster.sh and the output of "member add", so we use those to
# start the members. The harness just reserves the ports and kills the members.
set -euo pipefail
. "$(dirname "$0")/expect.sh"
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
cd "$root"
binary=$1
# With this election timeout, the leader stays in place even if the machine stalls for three
# seconds.
export ETCDCTL_API=3 ETCDCTL_COMMAND_TIMEOUT=30s ETCD_ELECTION_TIMEOUT=6000
unset ETCDCTL_ENDPOINTS

port=$(harness ports 8)
local_cluster() { deploy/local/cluster.sh --binary "$binary" --dir "$work" --port "$port" "$@"; }

address() { echo "127.0.0.1:$((port + 2 * ($1 - 1)))"; }
peer() { echo "http://127.0.0.1:$((port + 2 * ($1 - 1) + 1))"; }
three=$(address 1),$(address 2),$(address 3)
four=$three,$(address 4)
ctl() { etcdctl --endpoints "$three" "$@"; }
at() { # MEMBER COMMAND...
    local endpoint
    endpoint=$(address "$1")
    shift
    etcdctl --endpoints "$endpoint" "$@"
}

# Retries a command for at least 10 seconds, until its output matches.
soon() { # EXPECTED_OUTPUT COMMAND...
    local got=
    for _ in $(seq 100); do
        got=$("${@:2}" 2>&1) || true
        [ "$got" != "$1" ] || return 0
        sleep 0.1
    done
    expect "$@"
}

members() { ctl member list | cut -d, -f2,3,6 | sort; }
id_of() { ctl member list | sed -n "s/^\([0-9a-f]*\), [a-z]*, $1, .*/\1/p"; }
leaders() { etcdctl --endpoints "$four" endpoint status 2>/dev/null | cut -d, -f5 | grep -c true; }
leader() { etcdctl --endpoints "$1" endpoint status 2>/dev/null | sed -n 's/^\([^,]*\),.*, true, .*/\1/p' | head -1; }
# Moves the leadership to the given member. We have to retry because a leader that hasn't heard from
# its peers recently doesn't report itself as the leader, so etcdctl can't find it.
hand_over() { # ID ADDRESS
    local said
    for _ in $(seq 100); do
        # We pass URLs on purpose, because etcdctl 3.4 sends them as the request authority,
        # `http://` and all.
        if said=$(etcdctl --endpoints "http://${four//,/,http://}" move-leader "$1" 2>&1); then
            expect_in "Leadership transferred from" echo "$said"
            break
        fi
        sleep 0.1
    done
    soon "$2" leader "$four"
}
# Prints 0 once the member is a voter. The cluster rejects the promotion until the member has caught
# up, and the response to an earlier attempt may have been lost.
promote() { ctl member promote "$(id_of "$1")" 2>&1 | grep -q 'promoted in\|can only promote a learner member$' && echo 0; }
# The cluster rejects a removal if the leader hasn't recently heard from another member.
remove() { ctl member remove "$1" 2>&1 | sed -n "s/.*\\($1 removed\\).*/\\1/p; s/.*member not found.*/$1 removed/p"; }
learner_at() { at "$1" endpoint status | cut -d, -f6; }

# We start the fourth member from the variables that "member add" prints.
add_fourth() {
    ctl member add n4 --learner --peer-urls="$(peer 4)" | grep '^ETCD_' >"$work/n4.env"
}
start_fourth() {
    (
        set -a
        # shellcheck disable=SC1091
        . "$work/n4.env"
        exec "$binary" --data-dir "$work/n4" --listen-peer-urls "$(peer 4)" \
            --listen-client-urls "http://$(address 4)" --advertise-client-urls "http://$(address 4)"
    ) >"$work/n4.log" 2>&1 &
    fourth=$!
}
# Waits for the fourth member to exit on its own. Its exit status must be 0, or a service manager
# would restart it.
await_end_of_fourth() {
    for _ in $(seq 300); do
        kill -0 "$fourth" 2>/dev/null || break
        sleep 0.1
    done
    ! kill -0 "$fourth" 2>/dev/null || { echo "the fourth member goes on"; exit 1; }
    wait "$fourth" || { echo "the fourth member ended with an error"; exit 1; }
}

local_cluster start >"$work/started"
expect_in "export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$three" cat "$work/started"
soon $' started, n1, false\n started, n2, false\n started, n3, false' members

# A write through any member can be read from all of them.
for writer in 1 2 3; do
    soon OK at "$writer" put "by-$writer" "value-$writer"
    for reader in 1 2 3; do expect "value-$writer" at "$reader" get "by-$writer" --print-value-only; done
done
put_through_rest() {
    curl -sSf -o /dev/null -X PUT "http://$(address 2)/v1/kv/rest" --data-binary through-rest && echo OK
}
soon OK put_through_rest
expect through-rest at 3 get rest --print-value-only
soon 1 leaders
expect_in "http://$(address 3) is healthy" ctl endpoint health --cluster
each() { etcdctl --endpoints "$(address 1)" endpoint status --cluster | cut -d, -f1 | sort; }
expect "$(for member in 1 2 3; do echo "http://$(address $member)"; done)" each

# A backup taken from any member is complete.
at 2 snapshot save "$work/backup" >/dev/null
expect_in revision "$binary" snapshot status "$work/backup"
expect "$(printf 'ok\nok\nok')" curl -sf "http://$(address 1)/readyz" "http://$(address 2)/readyz" "http://$(address 3)/readyz"

# A fourth member joins as a learner and then becomes a voter.
add_fourth
expect_in 'too many learner members in cluster' ctl member add n5 --learner --peer-urls=http://127.0.0.1:1
expect_in 'Peer URLs already exists' ctl member add n5 --peer-urls="$(peer 2)"
soon $' started, n1, false\n started, n2, false\n started, n3, false\n unstarted, , true' members
start_fourth
soon $' started, n1, false\n started, n2, false\n started, n3, false\n started, n4, true' members
soon ' true' learner_at 4
expect_in 'rpc not supported for learner' at 4 get by-1
expect value-1 at 4 get by-1 --print-value-only --consistency=s
n4=$(id_of n4)
soon 0 promote n4
expect_in 'can only promote a learner member' ctl member promote "$n4"
soon ' false' learner_at 4
soon 1 leaders

# Move the leadership to the fourth member, and move it back before we remove that member.
hand_over "$n4" "$(address 4)"
soon OK at 1 put moved yes
expect yes at 4 get moved --print-value-only
hand_over "$(id_of n1)" "$(address 1)"

# A member that has been removed exits on its own and logs the reason.
soon "$n4 removed" remove "$n4"
await_end_of_fourth
expect_in 'quorate: this member was removed from the cluster' cat "$work/n4.log"
soon $' started, n1, false\n started, n2, false\n started, n3, false' members

# A member that has lost its data rejoins automatically.
local_cluster stop n3
rm -rf "$work/n3"
soon OK at 1 put without-n3 written
local_cluster start n3 >/dev/null
soon ok curl -sf "http://$(address 3)/readyz"
expect written at 3 get without-n3 --print-value-only

# Replace a member by hand, the way etcd runbooks describe: remove it, add it again, and start it
# with an empty directory.
local_cluster stop n3
n3=$(id_of n3)
soon "$n3 removed" remove "$n3"
ctl member add n3 --learner --peer-urls="$(peer 3)" >/dev/null
rm -rf "$work/n3"
ETCD_INITIAL_CLUSTER_STATE=existing local_cluster start n3 >/dev/null
soon ' true' learner_at 3
soon 0 promote n3
expect written at 3 get without-n3 --print-value-only

# Restart the members one at a time. The writes made in between must survive.
for restarted in 1 2 3; do
    local_cluster stop "n$restarted"
    soon OK at $((restarted % 3 + 1)) put "while-$restarted" away
    local_cluster start "n$restarted" >/dev/null
    soon ok curl -sf "http://$(address "$restarted")/readyz"
    expect away at "$restarted" get "while-$restarted" --print-value-only
done

# Without a quorum, writes and linearizable reads fail, but serializable reads still work.
local_cluster stop n1 n2
expect_in '"health":"false"' curl -s --max-time 30 "http://$(address 3)/health"
expect ok curl -sf "http://$(address 3)/livez"
# etcdctl 3.4 rejects a flag if the same setting is also in the environment.
hurried() { ETCDCTL_COMMAND_TIMEOUT=1s at "$@"; }
expect_in 'Error' hurried 3 put lost majority
expect away at 3 get while-3 --print-value-only --consistency=s
local_cluster start n1 n2 >/dev/null
soon ok curl -sf "http://$(address 3)/readyz"
soon OK at 3 put found majority
local_cluster stop
