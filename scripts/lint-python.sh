#!/usr/bin/env bash
# Lints every Python file and checks its formatting with Ruff, and type-checks the sources with mypy.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
. scripts/sources.sh

need ruff mypy python-sdk
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
python=('*.py' '*.pyi')

files_for format "${python[@]}" | with_files ruff format --check --no-cache --quiet
files_for lint "${python[@]}" | with_files ruff check --no-cache --quiet

# New code may call the test harness and the exempt modules, although they have no annotations.
untyped=(--untyped-calls-exclude=quorate_harness)
for file in $(exempt_from types | grep '\.py$'); do
    untyped+=("--untyped-calls-exclude=$(basename "$file" .py)")
done

type_check() { # FILE...
    MYPYPATH=sdk/python/src:tests/harness PYTHONPATH='' mypy --strict --follow-imports silent \
        --no-error-summary --cache-dir "$work" --python-executable "$tools/python-sdk/bin/python" "$@"
}

# The SDK's tests also check that its annotations work for callers.
files_for types "${python[@]/#/sdk/python/}" | with_files type_check

# Scripts in different directories can share a module name, so each directory gets its own run.
files_for types "${python[@]}" "${except_tests[@]}" ':!sdk/python/' >"$work/sources"
declare -A sources_in=()
while read -r file; do sources_in[$(dirname "$file")]+=$file$'\n'; done <"$work/sources"
for sources in "${sources_in[@]}"; do
    printf %s "$sources" | with_files type_check "${untyped[@]}"
done
