#!/usr/bin/env bash
# Checks every JavaScript and TypeScript file with Prettier and Oxlint, and type-checks the sources
# with tsc. Prettier also checks the web pages and the SDK's JSON files.
#
# Pass --write to have Prettier reformat the files.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
. scripts/sources.sh

need node-packages
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
bin=$tools/node/node_modules/.bin
sdk_modules=$PWD/sdk/typescript/tests/node_modules
scripts=('*.'{js,mjs,cjs,jsx,ts,mts,cts,tsx})

files_for format "${scripts[@]}" 'src/rest/*.html' src/rest/console tests/clients/node \
    'sdk/typescript/*.json' |
    with_files "$bin/prettier" "${1:---check}" --ignore-unknown --log-level warn

# This installs the SDK's tools, and type-checks the SDK and its example by building them. The
# client suites share the build.
scripts/typescript_build.sh
built=({sdk,examples}/typescript/tsconfig.json)
tsc=$PWD/sdk/typescript/node_modules/.bin/tsc

files_for lint "${scripts[@]}" | with_files "$sdk_modules/.bin/oxlint" --deny-warnings --no-ignore
(cd sdk/typescript && "$sdk_modules/.bin/publint" --strict --pack false)

# The types are generated from the API, so tsc will notice if the console reads a field that was
# renamed.
"$bin/openapi-typescript" openapi/openapi.json --output src/rest/console/openapi.d.ts >/dev/null

for project in "${built[@]}"; do
    # These builds skip declaration files.
    "$tsc" --project "$project" --listFilesOnly | grep -v '\.d\.[cm]\?ts$'
done >"$work/listed"
repository_files ':(glob)**/tsconfig.json' "${built[@]/#/:!}" | while read -r project; do
    "$tsc" --project "$project" --noEmit --checkJs --listFiles >>"$work/listed" ||
        { grep -v '^/' "$work/listed" && exit 1; }
done
while read -r file; do echo "${file#"$PWD/"}"; done <"$work/listed" >"$work/checked"

# A source that belongs to no project is checked as a Node.js program.
files_for types "${scripts[@]}" "${except_tests[@]}" | without "$work/checked" |
    with_files "$tsc" --ignoreConfig --noEmit --strict --checkJs --target es2026 --module nodenext \
        --moduleDetection force --types node --typeRoots "$sdk_modules/@types"
