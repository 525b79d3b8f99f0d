#!/usr/bin/env bash
# Follows docs/access/oidc.md with the program at $1, a cluster from `init` and a real Keycloak.
# Then rotation.py keeps a lock while its token and the realm's key change.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
need curl keycloak python-sdk
program=$(realpath "$1")
# A busy machine can stall for seconds.
export QUORATE_COMMAND_TIMEOUT=60s QUORATE_DIAL_TIMEOUT=30s QUORATE_ELECTION_TIMEOUT=5000
work=$(mktemp -d)
port=$(free_ports 7)
provider=http://127.0.0.1:$((port + 6))
pids=()

finish() {
    local status=$?
    kill "${pids[@]}" || true
    wait
    [ "$status" = 0 ] || tail -n 20 "$work"/*.log
    rm -rf "$work"
}
trap finish EXIT

# Repeats a command until it succeeds.
eventually() { # COMMAND...
    local deadline=$((SECONDS + 600))
    until "$@" >attempt.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] && kill -0 "${pids[-1]}" || return
        sleep 0.5
    done
}

# Prints the guide's blocks of a language, with the address of this Keycloak.
blocks() { # LANGUAGE
    local fence='```'
    sed -n "/^$fence$1\$/,/^$fence\$/p" "$root/docs/access/oidc.md" |
        sed "/^$fence/d; s|https://login.example.com|$provider|"
}

# Where the guide starts a member, this starts three.
quorate() {
    if [[ $1 != --* ]]; then
        "$program" "$@"
        return
    fi
    local name
    for name in n1 n2 n3; do
        "$program" --config-file "prod/$name/quorate.yaml" "$@" >"$name.log" 2>&1 &
        pids+=($!)
    done
    eventually "$program" endpoint health
}

cd "$work"
mkdir -p keycloak/data/import
tar -xzf "$tools/keycloak.tar.gz" -C keycloak --strip-components 1
blocks json >keycloak/data/import/services-realm.json
KC_BOOTSTRAP_ADMIN_USERNAME=admin KC_BOOTSTRAP_ADMIN_PASSWORD=admin \
    JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 keycloak/bin/kc.sh start-dev --import-realm \
    --http-host 127.0.0.1 --http-port "$((port + 6))" >keycloak.log 2>&1 &
pids+=($!)
eventually curl -fsS "$provider/realms/services"

quorate init prod --member "n1=127.0.0.1:$port" --member "n2=127.0.0.1:$((port + 2))" \
    --member "n3=127.0.0.1:$((port + 4))" >init.log
# shellcheck disable=SC1091 # init has written it.
. prod/admin/env
unset QUORATE_USER QUORATE_PASSWORD

eval "$(blocks sh)" >guide.log
grep -x locked guide.log
PYTHONPATH=$root/sdk/python/src "$tools/python-sdk/bin/python3" "$root/tests/keycloak/rotation.py" "$provider"
