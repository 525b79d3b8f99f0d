#!/usr/bin/env bash
# Runs schemathesis on every operation in /openapi.json, against the member whose URL is $1. The
# suite fails on a server error or a response that doesn't match the spec.
#
# The requests are deterministic by default. Set SCHEMATHESIS_SECONDS to keep sending random
# requests for that long. rest/schemathesis.toml lists the exceptions and the reasons for them, and
# rest/schemathesis_hooks.py shortens waits.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
cd "$(mktemp -d)"
extent=(--generation-deterministic --max-examples 10)
[ -z "${SCHEMATHESIS_SECONDS:-}" ] || extent=(--max-time "$SCHEMATHESIS_SECONDS")
export SCHEMATHESIS_HOOKS=$root/tests/clients/rest/schemathesis_hooks.py
"$tools/python-openapi/bin/schemathesis" --config-file "$root/tests/clients/rest/schemathesis.toml" run "$1/openapi.json" \
    "${extent[@]}" --no-color 2>&1
