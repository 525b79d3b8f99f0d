#!/usr/bin/env bash
# Stands for election, and tells who leads: leader_election.sh NAME VALUE
#
# VALUE is what others shall know of the leader, such as its address. Start it several times, then
# end the one that leads.
set -euo pipefail
. "${0%/*}/client.sh"
. "${0%/*}/session.sh"

tell() { # event data
    case $1 in
    leader)
        local who
        who=$(field value <<<"$2")
        [ "$(field session <<<"$2")" != "$session" ] || who='this one'
        echo "$who leads with token $(field token <<<"$2")"
        ;;
    no-leader) echo 'nobody leads' ;;
    esac
}

call PUT "/v1/elections/$1/candidates/$session" "{\"value\":\"$2\"}" >/dev/null
events "/v1/elections/$1/events" tell
