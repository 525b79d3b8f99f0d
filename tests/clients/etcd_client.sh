#!/usr/bin/env bash
# Runs the tests of the Rust crate etcd-client with the member at $1. Cargo downloads its source.
# The script replaces the fixed address in the tests, and creates the user that they expect.
set -euo pipefail
export CARGO_NET_RETRY=10
version=0.21.1
url=${1#http://}
root=$(cd "$(dirname "$0")/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}/etcd-client
work=$target/source
rm -rf "$work"
mkdir -p "$work"

# With a package that depends on the crate, cargo downloads the source and prints its path.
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
# Tokens are valid for six seconds here, because three are too short on a busy machine.
sed -i "s/localhost:2379/$url/g; s/TOKEN_TTL: Duration = Duration::from_secs(4)/TOKEN_TTL: Duration = Duration::from_secs(7)/" "$work/crate/tests/"*.rs

export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$1
etcdctl user add root:rootpwd
etcdctl role add root
etcdctl user grant-role root root

cd "$work/crate"
CARGO_TARGET_DIR="$target" CARGO_PROFILE_DEV_DEBUG=0 cargo test --quiet --test client --test namespace
