#!/usr/bin/env bash
# Runs the fencing guide's SQL against a PostgreSQL server that only listens on a Unix socket.
set -euo pipefail
. "$(dirname "$0")/../../scripts/tools.sh"
# PostgreSQL won't run as root, so we appear as another user in a user namespace.
[ "$(id -u)" != 0 ] || exec unshare --map-user=1000 --map-group=1000 "$0" "$@"
use_harness "$@"
export PGHOST=$work PGPORT=5432 PGUSER=admin PGDATABASE=postgres
initdb --pgdata "$work/data" --auth trust --username "$PGUSER" --no-sync >/dev/null
postgres -D "$work/data" -k "$work" -h '' -F 2>"$work/log" &
server=$!
trap 'kill -INT "$server"; wait "$server"' EXIT
until psql -Xqc 'CREATE ROLE app LOGIN; GRANT ALL ON SCHEMA public TO app' 2>/dev/null; do
    kill -0 "$server" || { cat "$work/log" && exit 1; }
    sleep 0.1
done
PGUSER=app python3 "$root/tests/clients/postgresql.py"
