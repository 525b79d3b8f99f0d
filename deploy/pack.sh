# The steps from a program to a package, for dist.sh and for the test that installs the deb. Source
# this file in the root of the repository.
# shellcheck shell=bash

# Writes the completions, the manual pages, the licence and the unit.
write_support_files() { # PROGRAM FOLDER
    mkdir -p "$2/completions"
    # The shells find their completions by these names.
    "$1" completion bash >"$2/completions/quorate.bash"
    "$1" completion fish >"$2/completions/quorate.fish"
    "$1" completion zsh >"$2/completions/_quorate"
    "$1" man "$2/man"
    cp -r LICENSE deploy/systemd "$2"
}

# Packs a folder that has those files and the program. TARGET is the absolute path of a folder.
pack_package() ( # deb|rpm ARCHITECTURE VERSION FOLDER TARGET
    staged=$(mktemp -d)
    trap 'rm -rf "$staged"' EXIT
    cp deploy/packages/* "$staged"
    cp -r "$4" "$staged/archive"
    cd "$staged" && ARCHITECTURE=$2 VERSION=$3 nfpm package --packager "$1" --target "$5"
)
