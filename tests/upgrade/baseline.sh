#!/usr/bin/env bash
# Prints the directory that holds the previous release, building the release first if it isn't in
# the tools cache. The directory contains the binary, `quorate`, and the code, `source`.
#
# The file `baseline` has the release's commit hash.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"

commit=$(<"$root/tests/upgrade/baseline")
release=$tools/baseline/$commit

mkdir -p "$tools"/{baseline,locks}
# Other clones share the cache.
exec 9>"$tools/locks/baseline"
! has flock || flock 9

if [ ! -d "$release" ]; then
    if ! git -C "$root" cat-file -e "$commit^{commit}"; then
        echo "The upgrade tests build the previous release from commit $commit," \
            "which isn't in this copy of the repository. In a Git clone, fetch it with:" >&2
        echo "    git fetch origin $commit" >&2
        exit 1
    fi
    echo "building commit $commit into $release" >&2
    # We build elsewhere so that an interrupted build leaves nothing that looks finished.
    build=$(mktemp -d "$tools/baseline/build.XXXXXX")
    trap 'rm -rf "$build"' EXIT
    mkdir -p "$build/release/source"
    git -C "$root" archive "$commit" | tar --extract --directory "$build/release/source"
    # Cargo and rustup read the release's own settings from the working directory.
    cd "$build/release/source"
    CARGO_INCREMENTAL=0 "${CARGO:-cargo}" build --locked --bin quorate \
        --target-dir "$build/target" >&2 9>&-
    strip -o "$build/release/quorate" "$build/target/debug/quorate"
    mv "$build/release" "$release"
fi
echo "$release"
