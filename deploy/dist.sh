#!/usr/bin/env bash
# Builds the release artifacts in dist/. Usage: dist.sh [PROGRAM]
#
# Each architecture gets an archive, a deb, an rpm, a wheel, an npm package, and a debug info file.
# The script also produces an OCI image, a Helm chart, client packages for Python, Node.js, and
# Java, an SBOM listing every crate in the binary, and checksums. The binaries use glibc, as they do
# in our tests, and all timestamps are taken from the commit.
#
# You'll need Debian (the image uses its libc), git, Rust installed through rustup, Go, Python 3,
# npm, and Maven. The remaining tools are installed into your cache directory.
#
# Set DIST_PROFILE=release to build in minutes instead of about an hour. If you pass PROGRAM, the
# script packages that binary for the native architecture only, and skips the clients and the SBOM.
set -euo pipefail
shopt -s inherit_errexit
ready_program=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
umask 022
. deploy/zig.sh
. deploy/pack.sh

python_packages=(zstandard==0.26.0 certifi==2026.10.19.post1 setuptools==84.2.1
    hatchling==1.33.0 wheel==0.48.0 auditwheel==6.8.2)
cargo_packages=(cargo-cyclonedx@0.5.10)
own_architecture=$(dpkg --print-architecture)
architectures=(amd64 arm64)
[ -z "$ready_program" ] || architectures=("$own_architecture")
declare -A targets=([amd64]=x86_64-unknown-linux-gnu [arm64]=aarch64-unknown-linux-gnu)
declare -A node_architectures=([amd64]=x64 [arm64]=arm64)
# Zig links against this glibc version, which is the oldest one Rust supports. The binaries also run
# on every newer version.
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
        pack_wheel "$architecture" "$folder"
        pack_npm_binary "$architecture" "$folder"
        folders+=("$architecture=$folder")
    done
    pack_npm_server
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
    # We use a debug build because compiling these tools takes longer than running them.
    cargo install --quiet --debug --locked --root "$tools" "${cargo_packages[@]}"
}

# Builds one target at a time, because each one needs about 13 GiB of memory to link.
compile() {
    local registry target pgo_flag
    local rust_flags="'--remap-path-prefix=$PWD=/quorate'" c_flags=-ffile-prefix-map=$PWD=/quorate
    rustup --quiet target add "${targets[@]}"
    cargo fetch --locked
    for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
        rust_flags+=", '--remap-path-prefix=$registry=/crates'"
        c_flags+=" -ffile-prefix-map=$registry=/crates"
    done
    # --config appends to the flags in .cargo/config.toml, whereas RUSTFLAGS would replace them.
    for target in "${targets[@]}"; do
        pgo_flag=
        # Collecting a profile means running the binary, so we can't do it for a cross build.
        if [ "$profile" = dist ] && [ "$target" = "${targets[$own_architecture]}" ]; then
            pgo_flag="'-Cprofile-use=$(deploy/pgo.sh zigbuild "$target.$glibc")'"
        fi
        TARGET_CFLAGS=$c_flags cargo zigbuild --config "build.rustflags=[$rust_flags, $pgo_flag]" \
            --locked --package quorate --no-default-features --profile "$profile" \
            --target "$target.$glibc"
    done
}

compiled() { # ARCHITECTURE
    # Cargo writes the `dev` profile's output to a directory named `debug`.
    echo "${ready_program:-$target_dir/${targets[$1]}/${profile/#dev/debug}/quorate}"
}

# Writes the supporting files that go into every archive alongside the binary.
write_common_files() {
    write_support_files "$(compiled "$own_architecture")" "$work/common"
    deploy/licenses.py "${targets[@]}" >"$work/common/THIRD-PARTY-LICENSES"
}

# Archives the binary along with the common files. The debug info is split into a separate file.
# Once you unpack that file, debuggers can find it by name.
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

# auditwheel derives the manylinux tag from the symbols that the binary uses, so pip won't install
# it on a system whose glibc is too old. A PROGRAM usually needs a newer glibc than our own builds
# do.
pack_wheel() ( # ARCHITECTURE FOLDER
    cp -r deploy/pypi "$work/wheel-$1"
    cp "$2"/{quorate,*LICENSE*} "$work/wheel-$1"
    cd "$work/wheel-$1"
    VERSION=$version hatchling build --target wheel
    wheel tags --remove --python-tag py3 --platform-tag "linux_${targets[$1]%%-*}" dist/*.whl >/dev/null
    auditwheel repair --patcher none --wheel-dir "$root/dist" dist/*.whl
)

pack_npm_binary() ( # ARCHITECTURE FOLDER
    cpu=${node_architectures[$1]}
    cp -r deploy/npm/binary "$work/npm-$1"
    cd "$work/npm-$1"
    install -D "$2/quorate" bin/quorate
    cp "$2"/*LICENSE* .
    npm pkg set "name=quorate-server-linux-$cpu" "version=$version" "cpu[0]=$cpu"
    npm pack --silent --pack-destination "$root/dist" >/dev/null
)

# Builds the package that users depend on. npm installs only the optional dependency that matches
# their machine.
pack_npm_server() (
    cp -r deploy/npm/server "$work/npm"
    cp LICENSE "$work/npm"
    cd "$work/npm"
    npm pkg set "version=$version"
    for architecture in "${architectures[@]}"; do
        npm pkg set "optionalDependencies.quorate-server-linux-${node_architectures[$architecture]}=$version"
    done
    npm pack --silent --pack-destination "$root/dist" >/dev/null
)

pack_chart() {
    helm package deploy/chart --destination "$work" >/dev/null
    # Rename the chart so that it isn't mistaken for an npm package or the binary's archive.
    mv "$work/quorate-$version.tgz" "dist/quorate-chart-$version.tgz"
}

# Builds the client packages that are uploaded to registries as files. (The Go and Rust clients are
# published from the repository.) We build from a copy because the tools write into the source tree.
pack_clients() {
    local repository
    cp -r sdk "$work/sdk"
    cp LICENSE "$work/sdk/python"
    cp LICENSE "$work/sdk/typescript"
    # Relative links would be broken on the package's PyPI page.
    repository=$(sed -n 's/^repository = "\(.*\)"/\1/p' Cargo.toml)
    sed -i -E "s,\]\(([^):#][^):]*)\),]($repository/blob/v$version/sdk/python/\1),g" "$work/sdk/python/README.md"
    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir dist "$work/sdk/python"
    # npm warns users about any package that has a `prepare` script, even one that's already built.
    npm run --silent --prefix "$work/sdk/typescript" prepare
    npm pkg delete --prefix "$work/sdk/typescript" scripts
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

# Writes the list of crates in the binary. The x86-64 list also covers every crate used on aarch64.
write_sbom() {
    # We work on a copy because the tool writes a file next to every Cargo.toml. The tool also
    # identifies our crates by directory, so we strip the copy's path from the output.
    mkdir "$work/source"
    git ls-files -z | tar --create --null --files-from=- | tar --extract --directory="$work/source"
    (
        cd "$work/source"
        cargo cyclonedx --quiet --format json --spec-version 1.6 --target "${targets[amd64]}" \
            --no-default-features --no-build-deps --override-filename sbom.cdx
    )
    sed "s,$work/source,,g" "$work/source/sbom.cdx.json" >dist/sbom.cdx.json
}

# Runs the Rust toolchain's objcopy, which handles every architecture.
objcopy() {
    LD_LIBRARY_PATH=$(rustc --print sysroot)/lib "$(rustc --print target-libdir)/../bin/rust-objcopy" "$@"
}

main
