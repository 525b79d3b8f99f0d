#!/usr/bin/env bash
# Runs a command while holding a lock, with its fencing token in LOCK_TOKEN:
# mutex.sh NAME COMMAND...
set -euo pipefail
. "${0%/*}/client.sh"
. "${0%/*}/session.sh"

name=$1
shift
while :; do # When a wait ends, the claim keeps its position in the wait queue.
    claim=$(call PUT "/v1/locks/$name/claims/$session" '{"wait":"30s","keep_position":true}')
    [ "$(field state <<<"$claim")" != held ] || break
    echo "waiting in place $(field position <<<"$claim")" >&2
done
LOCK_TOKEN=$(field token <<<"$claim") "$@" &
wait $!
