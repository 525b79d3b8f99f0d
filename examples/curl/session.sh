# Opens a session, $session, and keeps it alive while the script runs that sources this. What is
# held for it goes with it.
# shellcheck shell=bash disable=SC2154 # client.sh sets $base.
while :; do # The deadline counts from the sending, so a slow opening has used it up.
    renewed=$SECONDS
    session=$(call POST /v1/sessions '{"ttl":"10s"}' | field id)
    ((SECONDS - renewed > 3)) || break
done

finish() {
    # shellcheck disable=SC2046
    kill $(jobs -p) 2>/dev/null && wait || true
    curl -sS -m 3 -X DELETE "$base/v1/sessions/$session" || true # Else it ends by itself, after its TTL.
}
trap finish EXIT

# Whoever works on without a response for as long as the TTL may not be the only one: before that,
# the script is ended.
stay_alive() {
    local sent
    while ((SECONDS - renewed < 6)); do
        sent=$SECONDS
        case $(curl -s -m 2 -o /dev/null -w '%{http_code}' -X POST "$base/v1/sessions/$session/keepalive") in
        200) renewed=$sent ;;
        404) break ;;
        esac
        sleep 1
    done
    echo "the session is lost" >&2
    kill $$
}
stay_alive &
