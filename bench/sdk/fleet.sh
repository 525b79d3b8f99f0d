#!/usr/bin/env bash
# Takes fleets of clients through failures of the leader: fleet.sh PROGRAM [OPTION...]
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/clients/tools.sh
. "$root/tests/clients/tools.sh"

need go
ulimit -n "$(ulimit -Hn)"
exec python3 "$root/bench/sdk/fleet.py" "$@"
