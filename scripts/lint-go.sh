#!/usr/bin/env bash
# Checks every Go file with gofmt and go vet.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh
. scripts/sources.sh

need go-sdk
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

files_for format '*.go' | with_files gofmt -d | diff /dev/null -

# A `go list` template that prints the files that a build includes.
# shellcheck disable=SC2016 # These are the template's variables.
included=$(printf '{{range .%sFiles}}{{$.Dir}}/{{.}}{{"\\n"}}{{end}}' Go Cgo TestGo XTestGo)

# Vets the packages that contain the pending files, and removes the files that it reached from that
# list. We name each package, because `./...` would skip directories such as testdata.
vet_pending() {
    local directory module package
    local -A packages_of=()
    while read -r directory; do
        module=$(closest go.mod "$directory/") || continue
        package=$(go -C "$directory" list -e -f "$included" .)
        grep --quiet --fixed-strings --line-regexp --file "$work/pending" \
            <<<"${package//"$PWD/"/}" || continue
        echo "${package//"$PWD/"/}" >>"$work/reached"
        packages_of[$module]+=$PWD/$directory$'\n'
    done < <(with_files dirname <"$work/pending" | sort -u)
    for module in "${!packages_of[@]}"; do
        printf %s "${packages_of[$module]}" | with_files go -C "$module" vet
    done
    files_for lint '*.go' | without "$work/reached" >"$work/pending"
}

touch "$work/reached"
files_for lint '*.go' >"$work/pending"
for system in linux darwin windows; do
    GOOS=$system vet_pending
done

[ ! -s "$work/pending" ] || {
    echo "go vet can't reach these files. Each must be in a module, and must build for Linux,"
    echo "macOS, or Windows without extra tags:"
    cat "$work/pending"
    exit 1
} >&2
