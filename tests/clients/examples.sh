#!/usr/bin/env bash
# Tests the scripts in examples/ against the member at $1. The example services are tested in
# sdk/tests.
# shellcheck disable=SC2016 # The shells that hold a lock expand $LOCK_TOKEN.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
export QUORATE=$1
work=$(mktemp -d)
finish() {
    touch "$work/go-on"
    # shellcheck disable=SC2046
    kill $(jobs -p) 2>/dev/null || true
    wait
    rm -rf "$work"
}
trap finish EXIT

failed() {
    echo "$*" >&2
    exit 1
}

soon() { # COMMAND...
    for _ in $(seq 2400); do
        ! "$@" || return 0
        sleep 0.05
    done
    tail -n 20 "$work"/*.said >&2
    failed "never: $*"
}

start() { # NAME EXAMPLE ARGUMENTS... (output goes to "$work/NAME.said")
    : >"$work/$1.said" # Clear any earlier job's output before starting.
    "examples/$2.sh" "${@:3}" >"$work/$1.said" 2>"$work/$1.errors.said" &
}
run() { "examples/$1.sh" "${@:2}" 2>"$work/run.said"; } # EXAMPLE ARGUMENTS...
said() { grep -q "$2" "$work/$1.said"; }          # NAME PATTERN
responds() { curl -sf "$QUORATE$1" | grep -q "$2"; } # PATH PATTERN
part() { sed "s/.*\"$1\":\"\([^\"]*\)\".*/\1/"; }    # NAME

waits='{"ttl":"60s","wait":"10s"}'

job_status() {
    local status=0
    run http/hold /v1/locks/status/claims "$waits" sh -c 'exit 7' || status=$?
    [ "$status" = 7 ] || failed "the job's status became $status"
    responds "/v1/locks/status" '"holder":null' || failed "the lock was not released"
}

# The second client waits while the first holds the lock, and the fencing tokens increase.
mutex() {
    start first http/hold /v1/locks/demo/claims "$waits" sh -c "echo \$LOCK_TOKEN; while [ ! -e '$work/go-on' ]; do sleep 0.1; done"
    soon said first .
    start second http/hold /v1/locks/demo/claims "$waits" sh -c 'echo $LOCK_TOKEN'
    soon responds "/v1/locks/demo" '"waiting":1'
    ! said second . || failed "two hold the lock"
    touch "$work/go-on"
    soon said second .
    [ "$(cat "$work/second.said")" -gt "$(cat "$work/first.said")" ] || failed "tokens do not rise"
    rm "$work/go-on"
}

# A job doesn't outlive the script that renews its lock.
killed_script() {
    start killed http/hold /v1/locks/killed/claims "$waits" sh -c 'echo $$; exec sleep 600'
    local script=$!
    soon said killed .
    kill -KILL "$script"
    soon eval "! grep -qs '^State:.[^Z]' /proc/$(<"$work/killed.said")/status"
}

# When a script is told to terminate, it keeps its lock until its job exits.
slow_stop() {
    start slow http/hold /v1/locks/slow/claims "$waits" \
        sh -c "trap 'echo stopping' TERM; echo working; while [ ! -e '$work/go-on' ]; do sleep 0.1; done"
    local script=$!
    soon said slow working
    kill "$script"
    soon said slow stopping
    responds "/v1/locks/slow" '"holder":{' || failed "the lock was released under its job"
    touch "$work/go-on"
    wait "$script" || true
    responds "/v1/locks/slow" '"holder":null' || failed "the lock was not released"
    rm "$work/go-on"
}

# A client receives each release as a whole.
config_push() {
    run curl/config_push shop/prod '{"size": "small"}' >/dev/null
    start follower curl/config_push shop/prod
    local follower=$!
    soon said follower '^message.*small'
    run curl/config_push shop/prod '{"size": "large", "colour": "red"}' >/dev/null
    soon said follower '^message.*red.*large'
    kill "$follower"
}

# The watcher prints the existing keys, followed by a change.
watch_sse() {
    curl -sf -X PUT "$QUORATE/v1/kv/followed/key" --data-binary before >/dev/null
    start watcher curl/watch_sse "followed/key"
    local watcher=$!
    soon said watcher '^snapshot.*before'
    curl -sf -X PUT "$QUORATE/v1/kv/followed/key" --data-binary changed >/dev/null
    soon said watcher '^change.*changed'
    kill "$watcher"
}

for example in mutex job_status killed_script slow_stop config_push watch_sse; do
    echo "$example"
    "$example"
done

echo "eight count at once, and none is lost"
counting=()
for _ in $(seq 8); do
    examples/curl/kv.sh counted 3 >/dev/null &
    counting+=($!)
done
wait "${counting[@]}"
[ "$(curl -sf "$QUORATE/v1/kv/counted")" = 24 ] || failed "a count was lost"

echo "the store outside refuses an older token"
store=$work/store.db
fenced() { examples/fencing/fenced_writer.py "$store" accounts "$@"; }
fenced 7 balance first
fenced 9 balance second
! fenced 8 balance late 2>/dev/null || failed "a stale token was taken"
! fenced 8 rate late 2>/dev/null || failed "a stale token was taken where the new holder has not written"

run http/hold /v1/locks/fenced/claims "$waits" sh -c "examples/fencing/fenced_writer.py '$store' fenced \$LOCK_TOKEN other 1"

echo "with authentication on a token says who asks"
post() { curl -sf "$QUORATE/v3/auth/$1" -d "$2"; } # PATH DOCUMENT
post user/add '{"name":"root","password":"secret"}' >/dev/null
post user/grant '{"user":"root","role":"root"}' >/dev/null
post enable '{}' >/dev/null
QUORATE_TOKEN=$(post authenticate '{"name":"root","password":"secret"}' | part token)
! run http/hold /v1/locks/guarded/claims "$waits" true || failed "nobody in particular took a lock"
[ "$(QUORATE_TOKEN=$QUORATE_TOKEN run http/hold /v1/locks/guarded/claims "$waits" sh -c 'echo $LOCK_TOKEN')" -gt 0 ]
