#!/usr/bin/env bash
# Builds the macOS archive in dist/. Run this on a Mac with Apple silicon.
#
# The archive's name marks it as untested, because our tests have only ever passed on Linux.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
. deploy/pack.sh

target=aarch64-apple-darwin
name=quorate-$(cargo pkgid | sed 's/.*[#@]//')-darwin-arm64-untested
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The `dist` profile needs more memory than GitHub's macOS runners have.
cargo build --locked --release --package quorate --no-default-features --target "$target"
mkdir -p "$work/$name" dist
cp "${CARGO_TARGET_DIR:-target}/$target/release/quorate" "$work/$name"
write_support_files "$work/$name/quorate" "$work/$name"
rm -r "$work/$name/systemd"
deploy/licenses.py "$target" >"$work/$name/THIRD-PARTY-LICENSES"
# COPYFILE_DISABLE keeps Apple's tar from adding a metadata file for each entry.
COPYFILE_DISABLE=1 tar -czf "dist/$name.tar.gz" -C "$work" "$name"
