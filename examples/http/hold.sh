#!/usr/bin/env bash
# Runs a command while holding a lock or leading an election, with the fencing token in LOCK_TOKEN.
# If the claim is lost, the command is killed and this script fails. Needs Linux, curl, and jq.
#
# Usage: hold.sh /v1/locks/nightly/claims '{"ttl":"30s","wait":"10s"}' COMMAND...
set -euo pipefail
IFS=, read -ra members <<<"${QUORATE:-http://127.0.0.1:2379}"
read -r access_token <<<"${QUORATE_TOKEN:-}"
path=$1/$(</proc/sys/kernel/random/uuid) body=$2
shift 2

# Prints the uptime in milliseconds. Unlike other clocks, it never jumps or pauses.
now() {
    local seconds
    read -r seconds _ </proc/uptime
    echo $((10#${seconds/./} * 10))
}

# Sets $response to a member's response. After any other outcome, it moves on to the next member
# and fails, or exits if retrying won't help.
send() { # METHOD TIMEOUT_MS CURL_OPTION...
    local status revision
    response=$(curl -sS -X "$1" --max-time "$(printf %d.%03d $(($2 / 1000)) $(($2 % 1000)))" \
        ${QUORATE_CA_FILE:+--cacert "$QUORATE_CA_FILE"} \
        ${QUORATE_NAMESPACE:+-H "Quorate-Namespace: $QUORATE_NAMESPACE"} \
        -H @- -w '\n%{http_code} %header{revision}' "${@:3}" "${members[0]}$path" \
        <<<"${access_token:+Authorization: Bearer $access_token}") || response=
    read -r status revision <<<"${response##*$'\n'}"
    response=${response%$'\n'*}
    # A proxy's own page has no Revision header.
    case ${revision:+$status} in
    2*) return ;;
    408 | 429) ;;
    4*) echo "$response" >&2 && exit 1 ;;
    esac
    echo "${members[0]} didn't confirm the $1${status:+ (status $status, Revision: ${revision:-none})}" >&2
    members=("${members[@]:1}" "${members[0]}")
    sleep 0.2
    return 1
}

# The next holder starts as soon as we release the claim, so the job has to be gone by then.
# shellcheck disable=SC2329 # A trap calls this.
release() {
    [ -z "$job" ] || { kill -KILL -- "-$job" && wait "$job"; } 2>/dev/null || true
    for _ in 1 2 3 4 5; do ! send DELETE 3000 || return 0; done
}

run_job() { # COMMAND...
    # If this script is killed, nothing renews the claim, so the job has to stop too.
    (
        trap '' TERM
        while kill -0 $$; do sleep 0.2; done
        kill -KILL 0
    ) &>/dev/null &
    LOCK_TOKEN=$token exec "$@"
}

exit_if_done() {
    [ -z "$job" ] || kill -0 "$job" 2>/dev/null || { wait "$job" && exit || exit; }
}

job='' held=() timeout=15000 deadline=$((1 << 62))
trap release EXIT
# When we're told to stop, we keep the claim until the job has exited.
trap '[ -n "$job" ] || exit 143; kill -TERM -- "-$job" || true' TERM INT

while exit_if_done && sent=$(now) && ((sent < deadline)); do
    send PUT $((timeout < deadline - sent ? timeout : deadline - sent)) --json "$body" "${held[@]}" || continue
    read -r token interval limit < <(jq -r '"\(.token) \(.keepalive_interval_ms) \(.client_deadline_ms)"' <<<"$response")
    [ "$token" != null ] || continue
    held=(-H "If-Match: \"$token\"") timeout=$((interval / 3)) deadline=$((sent + limit))
    while exit_if_done && (($(now) < sent + interval)); do
        if [ -z "$job" ]; then
            set -m # Gives the job its own process group.
            run_job "$@" </dev/null &
            job=$!
            set +m
        fi
        sleep 0.1
    done
done
echo "lost the claim, because no member confirmed it in time" >&2
exit 1
