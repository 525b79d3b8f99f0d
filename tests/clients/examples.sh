#!/usr/bin/env bash
# Tests examples/ with the member at $1. The checks are the same for every language.
# shellcheck disable=SC2016 # The shells that hold a lock expand $LOCK_TOKEN.
set -euo pipefail
. "$(dirname "$0")/tools.sh"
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

# Functions that run an example, by language.
languages=(curl python javascript)
run_curl() { exec "examples/curl/$1.sh" "${@:2}"; }
run_python() { exec "examples/python/$1.py" "${@:2}"; }
run_javascript() { exec node "examples/javascript/$1.mjs" "${@:2}"; }
run_go() { exec "$work/go/$1" "${@:2}"; }
if has go; then
    languages+=(go)
    mkdir "$work/go"
    (cd examples/go && [ -z "$(gofmt -l .)" ] && go vet ./... && go build -o "$work/go/" ./...)
fi

failed() {
    echo "$*" >&2
    exit 1
}

soon() { # command...
    for _ in $(seq 400); do
        ! "$@" || return 0
        sleep 0.05
    done
    tail -n 20 "$work"/*.said >&2
    failed "never: $*"
}

start() { # name language example arguments...: writes the output to "$work/NAME.said"
    : >"$work/$1.said" # Deletes the output of the last job with this name before the new job starts.
    "run_$2" "${@:3}" >"$work/$1.said" 2>"$work/$1.errors.said" &
}
run() { ("run_$1" "${@:2}" 2>"$work/run.said"); } # language example arguments...
said() { grep -q "$2" "$work/$1.said"; }          # name pattern
responds() { curl -sf "$QUORATE$1" | grep -q "$2"; } # path pattern

# While one client holds the lock, the next one waits. Each gets a higher token than the one before.
mutex() { # language
    start first "$1" mutex "demo-$1" sh -c "echo \$LOCK_TOKEN; while [ ! -e '$work/go-on' ]; do sleep 0.1; done"
    soon said first .
    start second "$1" mutex "demo-$1" sh -c 'echo $LOCK_TOKEN'
    soon responds "/v1/locks/demo-$1" '"waiting":1'
    ! said second . || failed "two hold the lock"
    touch "$work/go-on"
    soon said second .
    [ "$(cat "$work/second.said")" -gt "$(cat "$work/first.said")" ] || failed "tokens do not rise"
    rm "$work/go-on"
}

# Both clients report the same leader. If the leader is stopped, it resigns, so the other one leads
# at once.
leader_election() { # language
    start anna "$1" leader_election "post-$1" anna
    local anna=$!
    soon said anna '^this one leads'
    start bert "$1" leader_election "post-$1" bert
    local bert=$!
    soon said bert '^anna leads'
    kill "$anna"
    soon said bert '^this one leads'
    kill "$bert"
    soon responds "/v1/elections/post-$1" '"leader":null'
}

# No client passes the barrier while the command runs, or if it has failed.
barrier() { # language
    start holder "$1" barrier "gate-$1" sh -c "while [ ! -e '$work/go-on' ]; do sleep 0.1; done"
    soon responds "/v1/barriers/gate-$1" '"held":true'
    start waiter "$1" barrier "gate-$1"
    local waiter=$!
    kill -0 "$waiter" || failed "the barrier is open"
    touch "$work/go-on"
    wait "$waiter" || failed "the barrier did not open"
    rm "$work/go-on"
    ! run "$1" barrier "gate-$1" false || failed "a failure is kept secret"
    responds "/v1/barriers/gate-$1" '"held":true' || failed "the barrier was released after a failure"
}

# A client receives the whole release, although the first of its two members does not run.
config_push() { # language
    run "$1" config_push "$1/prod" size=small >/dev/null
    [ "$1" = curl ] || local -x QUORATE=http://127.0.0.1:9,$QUORATE
    start follower "$1" config_push "$1/prod"
    local follower=$!
    soon said follower small
    run "$1" config_push "$1/prod" size=large colour=red >/dev/null
    soon said follower large
    kill "$follower"
}

# The example prints the existing keys, then a change.
watch_sse() { # language
    curl -sf -X PUT "$QUORATE/v1/kv/followed/$1" --data-binary before >/dev/null
    start watcher "$1" watch_sse "followed/$1"
    local watcher=$!
    soon said watcher '^snapshot.*before'
    curl -sf -X PUT "$QUORATE/v1/kv/followed/$1" --data-binary changed >/dev/null
    soon said watcher '^change.*changed'
    kill "$watcher"
}

for language in "${languages[@]}"; do
    for example in mutex leader_election barrier config_push watch_sse; do
        echo "$example in $language"
        "$example" "$language"
    done
done

# Each example in Rust plays all parties itself. Cargo builds them together with the tests.
rust_prints() { # example pattern
    echo "$1 in Rust"
    local output
    output=$("${CARGO_TARGET_DIR:-target}/debug/examples/$1" "$QUORATE")
    grep -qE "$2" <<<"$output" || failed "unexpected output: $output"
}
rust_prints mutex 'the counter is 20$'
rust_prints leader_election ': (anna, bert|bert, anna)$'
rust_prints barrier '^3 of 3 workers'
rust_prints config_push 'the sizes were \[5, 6\]$'
rust_prints watch_sse /example/sse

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
fenced() { examples/python/fenced_writer.py "$store" accounts "$@"; }
fenced 7 balance first
fenced 9 balance second
! fenced 8 balance late 2>/dev/null || failed "a stale token was taken"
! fenced 8 rate late 2>/dev/null || failed "a stale token was taken where the new holder has not written"

echo "a service checks signed tokens by itself"
start guard javascript fenced_service /default/locks/signed "$work/guarded"
soon said guard http
guarded() { curl -s -o /dev/null -w '%{http_code}' -X PUT "$(cat "$work/guard.said")" -H "Fencing-Token: $1" --data "$2"; }
grant() { curl -sf "$QUORATE/v1/locks/signed/claims" -H 'content-type: application/json' -d '{"ttl":"60s"}'; }
part() { sed "s/.*\"$1\":\"\([^\"]*\)\".*/\1/"; } # name
granted=$(grant)
first=$(part token_jws <<<"$granted")
[ "$(guarded "$first" first)" = 200 ] || failed "the holder may not write"
curl -sf -X DELETE "$QUORATE/v1/locks/signed/claims/$(part session <<<"$granted")"
second=$(grant | part token_jws)
[ "$(guarded "$second" second)" = 200 ] || failed "the next holder may not write"
[ "$(guarded "$first" late)" = 412 ] || failed "the one before may still write"
[ "$(guarded "${second%.*}.${first##*.}" forged)" = 412 ] || failed "a forged token was taken"
grep -q '"second"' "$work/guarded"

run python mutex fenced sh -c "examples/python/fenced_writer.py '$store' fenced \$LOCK_TOKEN other 1"

echo "one worker works, and the next goes on with it"
start worker python leader_worker "$store"
worker=$!
soon said worker '^2$'
start successor python leader_worker "$store"
successor=$!
soon responds /v1/elections/leader_worker '"waiting":1'
kill "$worker"
soon said successor '^[3-9]'
kill "$successor"

echo "a service takes up its configuration, or says why not"
run python config_push service/prod pool.size=5 >/dev/null
root=$PWD
(cd "$work" && exec "$root/examples/python/config_service.py" service/prod web-1) >"$work/service.said" 2>&1 &
soon said service 'a pool of 5'
run python config_push service/prod pool.size=500 >/dev/null
soon responds /v1/configs/service/prod/clients '"failed".*not between'
run python config_push service/prod pool.size=7 >/dev/null
soon said service 'a pool of 7'
soon responds /v1/configs/service/prod/clients '"applied"'

echo "with authentication on a token says who asks"
post() { curl -sf "$QUORATE/v3/auth/$1" -d "$2"; } # path document
post user/add '{"name":"root","password":"secret"}' >/dev/null
post user/grant '{"user":"root","role":"root"}' >/dev/null
post enable '{}' >/dev/null
QUORATE_TOKEN=$(post authenticate '{"name":"root","password":"secret"}' | part token)
for language in "${languages[@]}"; do
    ! run "$language" mutex "guarded-$language" true || failed "nobody in particular took a lock in $language"
    [ "$(QUORATE_TOKEN=$QUORATE_TOKEN run "$language" mutex "guarded-$language" sh -c 'echo $LOCK_TOKEN')" -gt 0 ]
done

# A run without the examples in Go does not count as passed.
need go
