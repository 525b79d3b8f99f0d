# Holds a lock or a leadership by the five rules of docs/client-rules.md. Source it after client.sh,
# and call `claim` and then `await_grant`. It needs Linux, for the uptime.
# shellcheck shell=bash disable=SC2154,SC2034 # client.sh sets $base, and the scripts use $ttl.
ttl=${SESSION_TTL:-30}s

# The uptime in milliseconds. It counts a suspension, and no step of the wall clock changes it.
now() {
    local seconds
    read -r seconds _ </proc/uptime
    echo $((10#${seconds/./} * 10))
}

# claim PATH BODY: joins the wait queue in a new session. Sets $claim to the response.
claim() {
    local response key
    key=$(</proc/sys/kernel/random/uuid)
    confirmed=$(now)
    # With the idempotency key, a retry finds the claim of the first attempt.
    response=$(curl -sS --include --fail-with-body -m 5 --retry 9 --retry-connrefused "$base$1" \
        -H "Idempotency-Key: $key" -H 'Content-Type: application/json' -d "$2") ||
        { tail -n 1 <<<"$response" >&2 && return 1; }
    claim=$(tail -n 1 <<<"$response")
    location=$(sed -n 's/^location: //Ip' <<<"$response" | tr -d '\r')
    session=${location##*/}
    interval=$(field keepalive_interval_ms <<<"$claim")
    deadline=$(field client_deadline_ms <<<"$claim")
    trap release EXIT
}

# await_grant STATE: waits until $claim has this state. From then on, a loss ends the script.
await_grant() {
    while [ "$(field state <<<"$claim")" != "$1" ]; do
        echo "waiting in position $(field position <<<"$claim")" >&2
        # Proxies cut long requests, so one waits for 10 s at most.
        claim=$(call GET "$location?wait=$((interval < 10000 ? interval : 10000))ms")
        renew || lose
    done
    is_before_deadline || lose
    keep_alive &
}

is_before_deadline() { (($(now) < confirmed + deadline)); }

# Repeats a keepalive until a member confirms it. Fails at 404, or at the deadline.
renew() {
    local sent timeout=1
    while is_before_deadline; do
        sent=$(now)
        case $(curl -s -m $timeout -o /dev/null -w '%{http_code}' -X POST "$base/v1/sessions/$session/keepalive") in
        200) is_before_deadline && confirmed=$sent && return ;;
        404) break ;;
        esac
        # The member may only be slow, so the next attempt gets more time.
        (($(now) - sent < timeout * 900 || timeout == 4)) || timeout=$((timeout * 2))
        sleep 0.1
    done
    return 1
}

keep_alive() {
    # `sleep` stands still in a suspension, so this reads the clock each second.
    while (($(now) < confirmed + interval)) || renew; do sleep 1; done
    lose
}

lose() {
    echo "the claim is lost" >&2
    kill $$
    exit 1
}

# Stops the work first, because the next holder starts as soon as the claim is released.
release() {
    local job
    for job in $(tac <<<"$(jobs -p)"); do # The newest first, so keepalives outlast the work.
        kill "$job" 2>/dev/null || true
        wait "$job" || true
    done
    # If all attempts fail, the claim expires after its TTL.
    curl -sS -m 5 --retry 3 --retry-all-errors --retry-max-time 10 -o /dev/null -X DELETE "$base$location" || true
}
