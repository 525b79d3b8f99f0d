#!/usr/bin/env bash
# Runs targets of make in turn, also after a failure: stages.sh TARGET...
# Then prints the result and the duration of each, and fails if one has failed.
set -euo pipefail
cd "$(dirname "$0")/.."
# The job limit of a calling make must not limit Cargo.
unset MAKEFLAGS

status=0
summary=()
for target; do
    began=$SECONDS
    verdict=ok
    if ! make --no-print-directory "$target"; then
        verdict=FAILED
        status=1
    fi
    summary+=("$verdict" "$target" $((SECONDS - began)))
done
printf '%-8s make %s (%s s)\n' "${summary[@]}"
exit "$status"
