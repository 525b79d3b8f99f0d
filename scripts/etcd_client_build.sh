#!/usr/bin/env bash
# Builds the tests of the etcd-client Rust crate into the tool cache, for install.sh.
#
# The tests share no dependencies with our build, so they only need to be built once. We replace
# their hard-coded address with the MEMBER_ADDRESS environment variable.
set -euo pipefail
. "$(dirname "$0")/tools.sh"
version=0.21.1
into=$tools/etcd-client-tests
# Running from here also picks up the repository's toolchain.
cd "$root/scripts"
! cmp -s etcd_client_build.sh "$into/installed.sh" || exit 0
need protoc
echo "compiling the tests of etcd-client $version into $into"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# To make Cargo download the source and print its path, we use a dummy package that depends on the
# crate.
mkdir -p "$work/fetch/src"
echo 'fn main() {}' >"$work/fetch/src/main.rs"
cat >"$work/fetch/Cargo.toml" <<TOML
[package]
name = "fetch"
version = "0.0.0"
edition = "2021"
[dependencies]
etcd-client = "=$version"
[workspace]
TOML
manifest=$(cargo metadata --quiet --format-version 1 --manifest-path "$work/fetch/Cargo.toml" |
    grep -o '"manifest_path":"[^"]*/etcd-client-'"$version"'/Cargo.toml"' | head -1 | cut -d'"' -f4)
cp -r "$(dirname "$manifest")" "$work/crate"
chmod -R u+w "$work/crate"
printf '\n[workspace]\n' >>"$work/crate/Cargo.toml"
# We use a token TTL of 6 s, because 3 s is too short on a busy machine.
sed -i -e '/TOKEN_TTL: Duration/s/from_secs(4)/from_secs(7)/' \
    -e 's/const DEFAULT_TEST_ENDPOINT.*/fn member_address() -> String { std::env::var("MEMBER_ADDRESS").unwrap() }/' \
    -e '/^use /s/DEFAULT_TEST_ENDPOINT/member_address/' \
    -e 's/DEFAULT_TEST_ENDPOINT/member_address()/' "$work/crate/tests/"*.rs

CARGO_PROFILE_DEV_DEBUG=0 cargo test --quiet --no-run --test client --test namespace \
    --manifest-path "$work/crate/Cargo.toml" --target-dir "$work/target"
mkdir -p "$into"
for name in client namespace; do
    mv "$(find "$work/target" -type f -executable -name "$name-*" ! -name '*.*')" "$into/$name"
done
cp etcd_client_build.sh "$into/installed.sh"
