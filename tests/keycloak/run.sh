#!/usr/bin/env bash
# Walks through docs/security/oidc.md with a real Keycloak and a cluster created by `init`. It then
# signs in to the console with one of Keycloak's tokens, and runs rotation.py, which holds a lock
# while its access token and the realm's signing key change.
#
# The first argument is the path to the Quorate binary.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
use_harness "$@"
need curl keycloak python-sdk node-packages chromium
program=$(realpath "$1")
# A heavily loaded machine can stall for several seconds.
export QUORATE_COMMAND_TIMEOUT=60s QUORATE_DIAL_TIMEOUT=30s
port=$(harness ports 1)
provider=http://127.0.0.1:$port

# Prints the guide's code blocks in the given language, substituting the address of our Keycloak.
blocks() { # LANGUAGE
    local fence='```'
    sed -n "/^$fence$1\$/,/^$fence\$/p" "$root/docs/security/oidc.md" |
        sed "/^$fence/d; s|https://login.example.com|$provider|"
}

# Wraps the binary so that when the guide starts one member, we start three.
quorate() {
    if [[ $1 != --* ]]; then
        "$program" "$@"
        return
    fi
    harness create --size 3 --init . "$program" --election-timeout 5000 "$@"
    harness start
    # shellcheck disable=SC1091 # init has written it.
    . admin/env
    unset QUORATE_USER QUORATE_PASSWORD
}

cd "$work"
mkdir -p keycloak/data/import
tar -xzf "$tools/keycloak.tar.gz" -C keycloak --strip-components 1
blocks json >keycloak/data/import/services-realm.json
KC_BOOTSTRAP_ADMIN_USERNAME=admin KC_BOOTSTRAP_ADMIN_PASSWORD=admin \
    JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 keycloak/bin/kc.sh start-dev --import-realm \
    --http-host 127.0.0.1 --http-port "$port" >keycloak.log 2>&1 &
deadline=$((SECONDS + 600))
until curl -fsS "$provider/realms/services" >realm.log 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] && kill -0 $! || exit
    sleep 0.5
done

eval "$(blocks sh)" >guide.log
grep -x locked guide.log
CHROMIUM=$(browser) NODE_PACKAGES=$tools/node MEMBERS=$QUORATE QUORATE_TOKEN=$QUORATE_TOKEN \
    node "$root/tests/clients/node/console/secured.mjs"
QUORATE_NAMESPACE=payments PYTHONPATH=$root/sdk/python/src \
    "$tools/python-sdk/bin/python3" "$root/tests/keycloak/rotation.py" "$provider"
