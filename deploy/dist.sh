#!/usr/bin/env bash
# Builds the files of a release in dist/: dist.sh [PROGRAM]
#
# Each architecture gets an archive, a deb, an rpm and the program's debug information. There are
# also an OCI image; the Helm chart; the client packages for Python, Node.js and Java; the list of
# all crates in the program (SBOM); and checksums. The programs use glibc, as those of the tests do.
#
# Needs Debian, whose C library the image gets, and git, Rust from rustup, Go, Python 3, npm and
# Maven. It installs all other tools into the user's cache. The times in all files come from the
# commit. DIST_PROFILE=release takes minutes instead of most of an hour. With PROGRAM, the script
# packs that program for this machine's architecture, and leaves out the clients and the SBOM.
set -euo pipefail
shopt -s inherit_errexit
ready_program=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
umask 022
. deploy/zig.sh
. deploy/pack.sh

python_packages=(zstandard==0.26.0 certifi==2026.10.19.post1 setuptools==80.9.0)
cargo_packages=(cargo-cyclonedx@0.5.10)
own_architecture=$(dpkg --print-architecture)
architectures=(amd64 arm64)
[ -z "$ready_program" ] || architectures=("$own_architecture")
declare -A targets=([amd64]=x86_64-unknown-linux-gnu [arm64]=aarch64-unknown-linux-gnu)
# Zig links for this release, the oldest that Rust supports. The programs run with all later ones.
glibc=2.17

profile=${DIST_PROFILE:-dist}
target_dir=${CARGO_TARGET_DIR:-$PWD/target}
version=$(cargo pkgid | sed 's/.*[#@]//')
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

main() {
    local architecture folder folders=()
    install_tools
    [ -n "$ready_program" ] || compile
    rm -rf dist
    mkdir dist
    write_common_files
    for architecture in "${architectures[@]}"; do
        pack "$architecture"
        folder=$work/quorate-$version-linux-$architecture
        pack_package deb "$architecture" "$version" "$folder" "$PWD/dist"
        pack_package rpm "$architecture" "$version" "$folder" "$PWD/dist"
        folders+=("$architecture=$folder")
    done
    deploy/image.sh "dist/quorate-$version-image.tar" "$version" "$(python3 -m certifi)" "${folders[@]}"
    pack_chart
    if [ -z "$ready_program" ]; then
        pack_clients
        write_sbom
    fi
    (cd dist && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" .)
    ls -l dist
}

install_tools() {
    pip install --quiet --disable-pip-version-check "${python_packages[@]}"
    scripts/install.sh helm nfpm
    [ -z "$ready_program" ] || return 0
    # The tools are compiled without optimisation, because their compilation takes longer than their
    # use.
    cargo install --quiet --debug --locked --root "$tools" "${cargo_packages[@]}"
}

# Compiles the program for all targets in one call, so that their long last steps run in parallel.
compile() {
    local registry versioned=("${targets[@]/%/.$glibc}")
    local rust_flags="'--remap-path-prefix=$PWD=/quorate'" c_flags=-ffile-prefix-map=$PWD=/quorate
    rustup --quiet target add "${targets[@]}"
    cargo fetch --locked
    for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
        rust_flags+=", '--remap-path-prefix=$registry=/crates'"
        c_flags+=" -ffile-prefix-map=$registry=/crates"
    done
    # --config adds to the flags of .cargo/config.toml. RUSTFLAGS would replace them.
    TARGET_CFLAGS=$c_flags cargo zigbuild --config "build.rustflags=[$rust_flags]" --locked \
        --package quorate --profile "$profile" "${versioned[@]/#/--target=}"
}

compiled() { # ARCHITECTURE
    # The folder of the profile `dev` is called `debug`.
    echo "${ready_program:-$target_dir/${targets[$1]}/${profile/#dev/debug}/quorate}"
}

# Writes the files that all archives contain besides the program.
write_common_files() {
    write_support_files "$(compiled "$own_architecture")" "$work/common"
    deploy/licenses.py "${targets[@]}" >"$work/common/THIRD-PARTY-LICENSES"
}

# Packs the program with the common files. The debug information becomes a separate file. Debuggers
# find it by its name after unpacking.
pack() { # ARCHITECTURE
    local name=quorate-$version-linux-$1
    cp -r "$work/common" "$work/$name"
    objcopy --only-keep-debug "$(compiled "$1")" "$work/$name.debug"
    objcopy --strip-all --add-gnu-debuglink="$work/$name.debug" "$(compiled "$1")" "$work/$name/quorate"
    tar --create --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
        --directory "$work" "$name" | gzip --no-name --best >"dist/$name.tar.gz"
    python3 -c 'import sys, zstandard; zstandard.ZstdCompressor(level=12).copy_stream(sys.stdin.buffer, sys.stdout.buffer)' \
        <"$work/$name.debug" >"dist/$name.debug.zst"
}

pack_chart() {
    helm package deploy/chart --destination "$work" >/dev/null
    # helm and npm give their packages the same name.
    mv "$work/quorate-$version.tgz" "dist/quorate-chart-$version.tgz"
}

# Builds the client packages that registries accept as files. It uses a copy, because the tools
# write into the sources. The packages for Go and Rust are published from the repository.
pack_clients() {
    cp -r sdk "$work/sdk"
    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir dist "$work/sdk/python"
    npm pack --silent --pack-destination dist "$work/sdk/typescript" >/dev/null
    mvn --quiet --file "$work/sdk/java" --activate-profiles release -Dmaven.test.skip \
        -Dproject.build.outputTimestamp="$SOURCE_DATE_EPOCH" clean package
    cp "$work/sdk/java/pom.xml" "dist/quorate-parent-$version.pom"
    local module
    for module in client shedlock spring-boot-starter testing; do
        cp "$work/sdk/java/$module/target/quorate-$module-$version"*.jar dist
        cp "$work/sdk/java/$module/pom.xml" "dist/quorate-$module-$version.pom"
    done
}

# Writes the list of the crates in the program. The list for x86-64 also contains all crates for
# aarch64.
write_sbom() {
    # The tool writes beside every Cargo.toml, so it gets a copy. It names our crates by their
    # folder, so the path of the copy is removed.
    mkdir "$work/source"
    git ls-files -z | tar --create --null --files-from=- | tar --extract --directory="$work/source"
    (
        cd "$work/source"
        cargo cyclonedx --quiet --format json --spec-version 1.6 --target "${targets[amd64]}" --no-build-deps --override-filename sbom.cdx
    )
    sed "s,$work/source,,g" "$work/source/sbom.cdx.json" >dist/sbom.cdx.json
}

# The objcopy of the Rust toolchain supports all architectures.
objcopy() {
    LD_LIBRARY_PATH=$(rustc --print sysroot)/lib "$(rustc --print target-libdir)/../bin/rust-objcopy" "$@"
}

main
