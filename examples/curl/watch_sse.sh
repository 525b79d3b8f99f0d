#!/usr/bin/env bash
# Prints what there is under a prefix, and every change of it: watch_sse.sh [PREFIX]
set -euo pipefail
. "${0%/*}/client.sh"

# First "snapshot", then each "change". When what was missed is no longer kept, a "reset" tells all
# anew: nothing is skipped in silence.
events "/v1/watch?prefix=${1-}" printf '%s %s\n'
