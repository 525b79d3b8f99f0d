#!/usr/bin/env bash
# Stands for election, and prints who leads: leader_election.sh NAME VALUE
#
# VALUE is what others need to know about the leader, such as its address. Start the script several
# times, and then stop the one that leads.
set -euo pipefail
. "${0%/*}/client.sh"
. "${0%/*}/session.sh"

tell() { # event data
    case $1 in
    leader) echo "$(field value <<<"$2") leads with token $(field token <<<"$2")" ;;
    no-leader) echo 'nobody leads' ;;
    esac
}

claim "/v1/elections/$1/candidates" "{\"ttl\":\"$ttl\",\"value\":\"$2\",\"keep_position\":true}"
# An event can be late, so it is only news. The work of a leader begins after `await_grant`.
events "/v1/elections/$1/events" tell &
await_grant leader
echo "this one leads with token $(field token <<<"$claim")"
wait
