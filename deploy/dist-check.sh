#!/usr/bin/env bash
# Verifies the artifacts that deploy/dist.sh wrote to dist/.
#
# The script starts the binary from each archive and image on 127.0.0.1 and requests /health. It
# does the same after installing this machine's wheel and npm package without a registry. It also
# compares the other packages with the matching archive, and installs and loads the client packages.
# If you pass an argument, the script only expects the artifacts that `dist.sh PROGRAM` produces.
#
# It must run as root, because each image runs with its own user and root directory. It also needs
# curl, readelf, Python 3, and npm, and it installs Debian's qemu-user-static to run binaries for
# other architectures.
set -euo pipefail
shopt -s inherit_errexit
. "$(dirname "$0")/../scripts/tools.sh"
use_harness "$@"
cd "$root/dist"
umask 022

# How many seconds we wait for a member to become healthy. An emulated member is slow on a busy
# machine.
timeout=300
declare -A machines=([amd64]=x86_64 [arm64]=aarch64)
declare -A node_architectures=([amd64]=x64 [arm64]=arm64)
# The oldest glibc that docs/install.md says we support.
glibc=2.17

fail() {
    echo "dist-check: $*" >&2
    exit 1
}
[ "$(id -u)" = 0 ] || fail "needs root"

main() { # [PROGRAM]
    local architecture architectures=(amd64 arm64)
    [ $# = 0 ] || architectures=("$(dpkg --print-architecture)")
    [ $# != 0 ] || need qemu
    sha256sum --check --quiet --strict SHA256SUMS
    mkdir "$work/layout"
    tar -xf quorate-*-image.tar -C "$work/layout"
    (cd "$work/layout/blobs/sha256" && for blob in *; do echo "$blob  $blob"; done | sha256sum --check --quiet --strict)
    for architecture in "${architectures[@]}"; do
        check_image "$architecture"
        check_archive "$architecture"
        check_packages "$architecture"
        check_wheel "$architecture" "$@"
    done
    check_pip_install
    check_npm_install
    [ $# != 0 ] || check_clients
}

check_wheel() { # ARCHITECTURE [PROGRAM]
    local file needed binary=$work/archive-$1/quorate
    file=$(echo quorate_server-*_"${machines[$1]}".whl)
    python3 -m zipfile --extract "$file" "$work/wheel-$1"
    cmp "$work/wheel-$1"/*.data/scripts/quorate "$binary"
    needed=$(readelf --version-info "$binary" | grep -oP 'Name: GLIBC_\K[0-9]+\.[0-9]+' | sort -V | tail -n 1)
    [[ $file =~ manylinux_([0-9]+)_([0-9]+) ]] || fail "$file has no manylinux tag"
    printf '%s\n' "$needed" "${BASH_REMATCH[1]}.${BASH_REMATCH[2]}" | sort -V -C ||
        fail "$file contains a binary that needs glibc $needed"
    [ $# != 1 ] || printf '%s\n' "$needed" "$glibc" | sort -V -C ||
        fail "the binary for $1 needs glibc $needed, but we promise $glibc"
}

check_pip_install() {
    python3 -m venv "$work/venv"
    "$work/venv/bin/pip" install --quiet --disable-pip-version-check --no-index ./quorate_server-*"$(uname -m)".whl
    check_health "the wheel" env --chdir="$work/venv" "$work/venv/bin/quorate"
}

check_npm_install() {
    local project=$work/npm output
    local install=(npm install --loglevel=error --offline --cache "$work/npm-cache" --prefix "$project")
    "${install[@]}" "$PWD"/quorate-server-[0-9]*.tgz
    output=$("$project/node_modules/.bin/quorate" --version 2>&1 || true)
    [[ $output == *"isn't installed"* ]] || fail "the npm package doesn't report its missing binary: $output"

    "${install[@]}" --save-optional "$PWD"/quorate-server-*.tgz
    check_health "the npm package" env --chdir="$project" node_modules/.bin/quorate
    output=$(cd "$project" && node --input-type=module \
        --eval 'import { binaryPath } from "quorate-server"; console.log(binaryPath())')
    cmp "$output" "$work/archive-$(dpkg --print-architecture)/quorate"
}

check_clients() {
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-index --no-deps --target "$work/python" quorate_client-*.whl
    PYTHONPATH=$work/python python3 -c 'import quorate_client; quorate_client.Quorate()'
    npm install --silent --no-audit --no-fund --prefix "$work/node" "$PWD"/quorate-client-*.tgz
    (cd "$work/node" && node --input-type=module --eval 'import { Quorate } from "quorate-client"; new Quorate()')
    for kind in "" -sources -javadoc; do
        python3 -m zipfile --test quorate-client-*[0-9]"$kind".jar >/dev/null || fail "the package for Java has no $kind.jar"
    done
}

check_archive() { # ARCHITECTURE
    local file folder=$work/archive-$1 one
    file=$(echo quorate-*-linux-"$1".tar.gz)
    mkdir "$folder"
    tar -xzf "$file" -C "$folder" --strip-components=1
    for one in LICENSE THIRD-PARTY-LICENSES completions/quorate.bash man/quorate.1 \
        systemd/quorate.service; do
        [ -s "$folder/$one" ] || fail "$file has no $one"
    done
    prepare_emulator "$1" "$folder"
    # The emulator uses the libc from the unpacked image.
    check_health "$file" env ETCD_DATA_DIR="$folder/data" QEMU_LD_PREFIX="$work/image-$1" \
        "${emulator[@]/#\//$folder/}" "$folder/quorate"
}

check_packages() { # ARCHITECTURE
    local usr=$work/deb-$1/usr archive=$work/archive-$1
    dpkg-deb --extract quorate_*_"$1".deb "$work/deb-$1"
    [ -x "$usr/bin/quorate" ] || fail "the deb for $1 has no program"
    cmp "$usr/bin/quorate" "$archive/quorate"
    cmp "$usr/lib/systemd/system/quorate.service" "$archive/systemd/quorate.service"
    cmp "$usr/share/doc/quorate/THIRD-PARTY-LICENSES" "$archive/THIRD-PARTY-LICENSES"
    diff --recursive "$usr/share/man/man1" "$archive/man"
    tar -xzOf quorate-server-linux-"${node_architectures[$1]}"-*.tgz package/bin/quorate | cmp - "$archive/quorate"
    [ -s "$(echo quorate-*."${machines[$1]}".rpm)" ] || fail "there is no rpm for $1"
}

# Runs the image the way a container engine would, with the image's own user, environment, root
# directory, working directory, and command.
check_image() { # ARCHITECTURE
    local root=$work/image-$1 layers layer user directory environment command
    { read -ra layers; read -r user directory; read -ra environment; read -ra command; } < <(describe_image "$1")
    mkdir "$root"
    for layer in "${layers[@]}"; do
        tar -xzf "$work/layout/blobs/sha256/$layer" -C "$root" --same-owner --same-permissions --numeric-owner
    done
    prepare_emulator "$1" "$root"
    # chroot(1) can't set the working directory, and Docker doesn't allow unshare(1).
    check_health "the image for $1" python3 -c '
import os, sys
root, directory, user, environment, *command = sys.argv[1:]
uid, gid = map(int, user.split(":"))
os.chroot(root)
os.chdir(directory)
os.setgroups([])
os.setgid(gid)
os.setuid(uid)
os.execve(command[0], command, dict(entry.split("=", 1) for entry in environment.split()))
' "$root" "$directory" "$user" "${environment[*]}" "${emulator[@]}" "${command[@]}"
    [ -d "$root/data/default.quorate" ] || fail "the image for $1 doesn't store its data in /data"
}

# Prints four lines: the image's layers, user and working directory, environment, and command.
describe_image() { # ARCHITECTURE
    python3 - "$work/layout" "$1" <<'PYTHON'
import json, sys
layout, architecture = sys.argv[1:]
read = lambda descriptor: json.load(open(f"{layout}/blobs/{descriptor['digest'].replace(':', '/')}"))
images = read(json.load(open(f"{layout}/index.json"))["manifests"][0])["manifests"]
manifest = read(next(image for image in images if image["platform"]["architecture"] == architecture))
config = read(manifest["config"])["config"]
print(*(layer["digest"].removeprefix("sha256:") for layer in manifest["layers"]))
print(config["User"], config["WorkingDir"])
print(*config["Env"])
print(*config["Entrypoint"])
PYTHON
}

# Sets `emulator` to the command that runs binaries for ARCHITECTURE. The command's path is relative
# to ROOT. For the native architecture, the variable is left empty.
prepare_emulator() { # ARCHITECTURE ROOT
    local name=qemu-${machines[$1]}-static
    emulator=()
    [ "$(uname -m)" != "${machines[$1]}" ] || return 0
    command -v "$name" >/dev/null || fail "$1 needs $name, from Debian's package qemu-user-static"
    cp "$(command -v "$name")" "$2/emulator"
    emulator=(/emulator)
}

# Starts a member with COMMAND, waits until it's healthy, and stops it. We don't use
# `harness create` because it would override the settings we want to test, such as the image's data
# directory.
check_health() { # WHAT COMMAND...
    local what=$1 port pid response started=$SECONDS
    port=$(harness ports 2)
    "${@:2}" --listen-client-urls "http://127.0.0.1:$port" \
        --listen-peer-urls "http://127.0.0.1:$((port + 1))" >"$work/member.log" 2>&1 &
    pid=$!
    until response=$(curl --silent --fail --max-time 10 "http://127.0.0.1:$port/health"); do
        if ! kill -0 "$pid" 2>/dev/null || [ $((SECONDS - started)) -gt "$timeout" ]; then
            fail "$what is not healthy after $((SECONDS - started)) s"
        fi
        sleep 0.2
    done
    kill "$pid"
    wait "$pid" || fail "$what ends with an error"
    echo "$what: $response after $((SECONDS - started)) s"
}

main "$@"
