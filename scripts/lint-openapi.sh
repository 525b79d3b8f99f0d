#!/usr/bin/env bash
# Lints the OpenAPI document with Redocly.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
bin=$tools/node/node_modules/.bin

need node-packages

# Only errors fail the check. The two environment variables keep Redocly from contacting its vendor
# and the registry. Redocly misses references in `x-events`, so a test in the `rest` crate checks
# for unused components instead.
REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true \
    "$bin/redocly" lint --extends recommended --skip-rule no-unused-components \
    --format stylish openapi/openapi.json
