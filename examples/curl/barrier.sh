#!/usr/bin/env bash
# Holds others back while a command runs: barrier.sh NAME COMMAND... and waits until nobody does:
# barrier.sh NAME
#
#   barrier.sh schema ./migrate.sh
#   barrier.sh schema && ./serve
set -euo pipefail
. "${0%/*}/client.sh"

barrier=/v1/barriers/$1
shift
if [ $# -gt 0 ]; then
    call PUT "$barrier" >/dev/null
    "$@" # If it fails the barrier stays: nobody shall go on as if all were well.
    call DELETE "$barrier" >/dev/null
else
    while [ "$(call GET "$barrier?wait=10s" | field held)" = true ]; do :; done
fi
