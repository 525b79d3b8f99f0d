#!/usr/bin/env bash
# Runs schemathesis on every operation of /openapi.json, with the member at $1. No response may be a
# server error or differ from its description. The requests are the same in each run. With
# SCHEMATHESIS_SECONDS, it continues with random requests for that time. rest/schemathesis.toml
# lists the exceptions with their reasons, and rest/schemathesis_hooks.py shortens waits.
#
# There is one worker, because Python 3.11 has one depth counter for the parsers of all threads. It
# fails at random when two threads parse at once.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
cd "$(mktemp -d)"
extent=(--generation-deterministic --max-examples 10)
[ -z "${SCHEMATHESIS_SECONDS:-}" ] || extent=(--max-time "$SCHEMATHESIS_SECONDS")
export SCHEMATHESIS_HOOKS=$root/tests/clients/rest/schemathesis_hooks.py
"$tools/python-openapi/bin/schemathesis" --config-file "$root/tests/clients/rest/schemathesis.toml" run "$1/openapi.json" \
    "${extent[@]}" --workers 1 --no-color 2>&1
