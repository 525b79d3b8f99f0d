#!/usr/bin/env bash
# Checks that the program compiles for macOS, and the Rust SDK for macOS and Windows. It links and
# runs nothing. Needs rustup and Python 3.
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/zig.sh

rustup --quiet target add aarch64-apple-darwin x86_64-pc-windows-gnu
cargo-zigbuild check --target aarch64-apple-darwin --package quorate --package quorate-client
cargo-zigbuild check --target x86_64-pc-windows-gnu --package quorate-client
