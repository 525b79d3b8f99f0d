#!/usr/bin/env bash
# Fails if a file could escape the language lints, either through a new exemption or its name.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/sources.sh

# Lower this number when you remove an exemption, and never raise it.
allowed=87
list=scripts/lint-exemptions.txt

reject() { # MESSAGE
    local found
    found=$(cat)
    [ -z "$found" ] || { printf '%s:\n%s\n' "$1" "$found" >&2 && exit 1; }
}

exemptions | cut -d ' ' -f 1 | uniq | without <(repository_files) |
    reject "Remove these files from $list, since they no longer exist"

count=$(exemptions | wc -l)
if ((count > allowed)); then
    echo "$list can't grow. Make the new file pass its checks instead." >&2
    exit 1
elif ((count < allowed)); then
    echo "$list has shrunk, so set allowed=$count in $0." >&2
    exit 1
fi

suffixed=(':!*.'{py,js,mjs,cjs,ts,mts,cts})
{ git grep --untracked -I -n -E '^#!.*[/ ](python|node)' -- "${suffixed[@]}" || [ $? = 1 ]; } |
    sed -n 's/:1:#!.*//p' |
    reject "Give these scripts their language's file extension, so that the lints can find them"

repository_files '*[._-]min.'{,'*.'}{,m,c}{js,ts}{,x} |
    reject "Rename these files, because Oxlint assumes that they're minified and skips them"
