#!/usr/bin/env bash
# Publishes changes: config_push.sh shop/prod '{"pool.size": 50, "colour": "red"}'
# Follows a configuration: config_push.sh shop/prod
set -euo pipefail
. "${0%/*}/client.sh"

config=/v1/configs/$1
shift
if [ $# -gt 0 ]; then
    # All who follow get the changes together.
    release=$(call POST "$config/releases" "{\"changes\": $1}")
    echo "release $(field version <<<"$release")"
else
    # Each "message" has all values: one comes at the start, and one for each release.
    events "$config/events" printf '%s %s\n'
fi
