#!/usr/bin/env bash
# Counts up a key without losing a count, however many do it at once: kv.sh [KEY] [TIMES]
# The condition travels with the write: it is checked where the write is decided, not before.
set -euo pipefail
. "${0%/*}/client.sh"

name=${1:-examples/counter}
name=${name//\//%2F} # A URL must not have two slashes in a row, and a key can begin with one.
key=$base/v1/kv/$name
times=${2:-5}
head=$(mktemp)
trap 'rm -f "$head"' EXIT

header() { sed -n "s/^$1: //Ip" "$head" | tr -d '\r'; }

# Adds one, and prints the status: 200 or 201 when it was written, 412 when somebody else was
# faster.
add_one() {
    local value=0 condition='If-None-Match: *' response
    response=$(curl -sS -D "$head" -w '\n%{http_code}' "$key")
    if [ "${response##*$'\n'}" = 200 ]; then
        value=${response%$'\n'*} condition="If-Match: $(header etag)"
    fi
    curl -sS -o /dev/null -w '%{http_code}' -X PUT "$key" -H "$condition" --data-binary "$((value + 1))"
}

for ((done = 0; done < times; )); do
    status=$(add_one)
    case $status in
    200 | 201) done=$((done + 1)) ;;
    412) ;;
    *) echo "status $status" >&2 && exit 1 ;;
    esac
done

# The value as it is stored, and as a document that says when it was written.
curl -fsS "$key" && echo
curl -fsS "$base/v1/kv-entries/$name" && echo
