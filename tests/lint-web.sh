#!/usr/bin/env bash
# Checks the format of the pages and their tests with prettier, and the console's types with tsc.
# With --write, prettier formats the files. tests/clients/install.sh installs both tools.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tests/clients/tools.sh
. tests/clients/tools.sh
bin=$tools/node/node_modules/.bin

if [ ! -x "$bin/prettier" ]; then
    echo "prettier is missing: run tests/clients/install.sh" >&2
    exit 1
fi

"$bin/prettier" "${1:---check}" --log-level warn \
    src/rest/console 'src/rest/src/**/*.html' tests/clients/node examples/fencing bench/sdk/contender.mjs

# With the API's own types, tsc notices when the console reads a field that has been renamed.
"$bin/openapi-typescript" openapi/openapi.json --output src/rest/console/openapi.d.ts >/dev/null
"$bin/tsc" --project src/rest/console
