#!/usr/bin/env bash
# Tests a cluster of three as in docs/tutorial.md and docs/operations/, with the program at $1 and
# etcdctl (Debian's, 3.4). The test reads and writes through every member, adds a fourth, loses one
# for ever, moves the leader, and restarts one member after the other.
#
# It also tests deploy/local/cluster.sh and the output of "member add", so those start the members.
# The harness reserves their ports, and ends them.
set -euo pipefail
. "$(dirname "$0")/expect.sh"
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
cd "$root"
binary=$1
# With this election timeout, the leader stays although the machine does other work for three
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
at() { # member, command...
    local endpoint
    endpoint=$(address "$1")
    shift
    etcdctl --endpoints "$endpoint" "$@"
}

# Repeats a command for at least ten seconds until its output is as expected.
soon() { # what is expected, command...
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
# A leader without recent contact with the others does not report itself as the leader, so etcdctl
# does not find it.
hand_over() { # id, address
    local said
    for _ in $(seq 100); do
        # The endpoints are URLs here: etcdctl 3.4 sends them as the authority of its calls, with
        # `http://`.
        if said=$(etcdctl --endpoints "http://${four//,/,http://}" move-leader "$1" 2>&1); then
            expect_in "Leadership transferred from" echo "$said"
            break
        fi
        sleep 0.1
    done
    soon "$2" leader "$four"
}
# Prints 0 when the member is a voter. The cluster refuses this until the member has caught up. The
# response to an earlier attempt may have been lost.
promote() { ctl member promote "$(id_of "$1")" 2>&1 | grep -q 'promoted in\|can only promote a learner member$' && echo 0; }
# The cluster refuses this while the leader has no recent contact with another member.
remove() { ctl member remove "$1" 2>&1 | sed -n "s/.*\\($1 removed\\).*/\\1/p; s/.*member not found.*/$1 removed/p"; }
learner_at() { at "$1" endpoint status | cut -d, -f6; }

# Starts the fourth member with the variables that "member add" prints.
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
# Waits until the fourth member has ended by itself. Its exit status must be 0. Otherwise a service
# manager would start it again.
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

# Every member can read the writes through any other.
for writer in 1 2 3; do
    soon OK at "$writer" put "by-$writer" "value-$writer"
    for reader in 1 2 3; do expect "value-$writer" at "$reader" get "by-$writer" --print-value-only; done
done
soon '' curl -sf -o /dev/null -X PUT "http://$(address 2)/v1/kv/rest" --data-binary through-rest
expect through-rest at 3 get rest --print-value-only
soon 1 leaders
expect_in "http://$(address 3) is healthy" ctl endpoint health --cluster
each() { etcdctl --endpoints "$(address 1)" endpoint status --cluster | cut -d, -f1 | sort; }
expect "$(for member in 1 2 3; do echo "http://$(address $member)"; done)" each

# A backup from any member is whole.
at 2 snapshot save "$work/backup" >/dev/null
expect_in revision "$binary" snapshot status "$work/backup"
expect "$(printf 'ok\nok\nok')" curl -sf "http://$(address 1)/readyz" "http://$(address 2)/readyz" "http://$(address 3)/readyz"

# A fourth member is first a learner, then a voter.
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

# The leadership moves to the fourth member, and back before that member is removed.
hand_over "$n4" "$(address 4)"
soon OK at 1 put moved yes
expect yes at 4 get moved --print-value-only
hand_over "$(id_of n1)" "$(address 1)"

# A removed member ends by itself and logs the reason.
soon "$n4 removed" remove "$n4"
await_end_of_fourth
expect_in 'quorate: this member was removed from the cluster' cat "$work/n4.log"
soon $' started, n1, false\n started, n2, false\n started, n3, false' members

# A member that has lost its data returns by itself.
local_cluster stop n3
rm -rf "$work/n3"
soon OK at 1 put without-n3 written
local_cluster start n3 >/dev/null
soon ok curl -sf "http://$(address 3)/readyz"
expect written at 3 get without-n3 --print-value-only

# An operator can also replace it by hand, as in etcd's runbooks: remove it, add it, and start it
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

# All members restart, one after the other. The writes in between stay.
for restarted in 1 2 3; do
    local_cluster stop "n$restarted"
    soon OK at $((restarted % 3 + 1)) put "while-$restarted" away
    local_cluster start "n$restarted" >/dev/null
    soon ok curl -sf "http://$(address "$restarted")/readyz"
    expect away at "$restarted" get "while-$restarted" --print-value-only
done

# Without a majority, writes and linearizable reads fail, and serializable reads still succeed.
local_cluster stop n1 n2
expect_in '"health":"false"' curl -s --max-time 30 "http://$(address 3)/health"
expect ok curl -sf "http://$(address 3)/livez"
# etcdctl 3.4 refuses a flag if the environment has the same setting.
hurried() { ETCDCTL_COMMAND_TIMEOUT=1s at "$@"; }
expect_in 'Error' hurried 3 put lost majority
expect away at 3 get while-3 --print-value-only --consistency=s
local_cluster start n1 n2 >/dev/null
soon ok curl -sf "http://$(address 3)/readyz"
soon OK at 3 put found majority
local_cluster stop
