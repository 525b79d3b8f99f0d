#!/usr/bin/env bash
# Checks the format of the pages and their tests with prettier, the console's types with tsc, and the
# OpenAPI document with Redocly. With --write, prettier formats the files.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/tools.sh
. scripts/tools.sh
bin=$tools/node/node_modules/.bin

need node-packages
"$bin/prettier" "${1:---check}" --log-level warn \
    src/rest/console 'src/rest/src/**/*.html' tests/clients/node 'tests/clients/generated/*.mts' \
    bench/sdk/contender.mjs bench/sdk/fleet/clients.mjs

# With the API's own types, tsc notices when the console reads a field that has been renamed.
"$bin/openapi-typescript" openapi/openapi.json --output src/rest/console/openapi.d.ts >/dev/null
"$bin/tsc" --project src/rest/console

# Only errors fail. Without the two variables, Redocly would contact its maker and the registry.
# It overlooks the references in `x-events`, so a test of the crate `rest` finds unused components.
REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true \
    "$bin/redocly" lint --extends recommended --skip-rule no-unused-components \
    --format stylish openapi/openapi.json
