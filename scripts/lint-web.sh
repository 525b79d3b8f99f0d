#!/usr/bin/env bash
# Checks the formatting of the web pages and their tests with Prettier, type-checks the console with
# tsc, and lints the OpenAPI document with Redocly.
#
# Pass --write to have Prettier reformat the files.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/tools.sh
. scripts/tools.sh
bin=$tools/node/node_modules/.bin

need node-packages
"$bin/prettier" "${1:---check}" --log-level warn \
    src/rest/console 'src/rest/src/**/*.html' tests/clients/node 'tests/clients/generated/*.mts' \
    bench/sdk/contender.mjs bench/sdk/fleet/clients.mjs 'deploy/npm/server/index.*'

# The types are generated from the API, so tsc will notice if the console reads a field that was
# renamed.
"$bin/openapi-typescript" openapi/openapi.json --output src/rest/console/openapi.d.ts >/dev/null
"$bin/tsc" --project src/rest/console

# Only errors fail the check. The two environment variables keep Redocly from contacting its vendor
# and the registry. Redocly misses references in `x-events`, so a test in the `rest` crate checks
# for unused components instead.
REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true \
    "$bin/redocly" lint --extends recommended --skip-rule no-unused-components \
    --format stylish openapi/openapi.json
