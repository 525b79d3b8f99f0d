# Paths and versions for the other scripts here, which source this file: Kubernetes from install.sh,
# and Debian's network plugins. Kubernetes is outside the repository, like the clients of
# tests/clients, so that other clones and later runs can use it.
# shellcheck shell=bash disable=SC2034
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
version=1.31.4
dns_version=1.11.4
kubernetes=${QUORATE_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate-tools}/kubernetes-$version
plugins=/usr/lib/cni
