# Installs cargo-zigbuild and Zig into the user's cache, and puts them on the PATH. Zig compiles the
# C code of dependencies for other systems. Source this file in the root of the repository.
# shellcheck shell=bash
. scripts/tools.sh

[ -x "$tools/python-zig/bin/pip" ] || python3 -m venv "$tools/python-zig"
export PATH=$tools/python-zig/bin:$PATH
pip install --quiet --disable-pip-version-check cargo-zigbuild==0.24.1 ziglang==0.15.2
