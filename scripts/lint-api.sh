#!/usr/bin/env bash
# Fails if a change to the REST API could break a client of the last release.
#
# Usage: lint-api.sh [DOCUMENT]
#
# oasdiff compares the OpenAPI document with a baseline. See docs/reference/compatibility.md for
# what we guarantee.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

need oasdiff python

# Our guarantee differs from oasdiff's defaults in four ways:
#
# - Optional fields, headers, and operation IDs must stay even after they're deprecated. Clients
#   read the fields and headers, and generated clients name their methods after the IDs.
# - Response values and events must stay, because clients branch on them or wait for them. Renaming
#   one counts as removing it.
# - Defaults must not change, because that would change what an existing request does.
# - Clients must tolerate new events and new response values.
levels() {
    printf '%s err\n' \
        response-optional-property-removed optional-response-header-removed \
        api-operation-id-removed api-removed-with-deprecation api-path-removed-with-deprecation \
        request-{parameter,property}-removed-with-deprecation \
        response-required-property-removed-with-deprecation \
        response-property-enum-value-removed \
        request-{parameter,property}-default-value-{changed,removed}
    printf '%s info\n' response-property-enum-value-added
}

# Prints the document with each stream described as an object that has one field per event. We need
# this because oasdiff ignores the extension that lists a stream's events.
with_events_as_fields() { # DOCUMENT
    python3 - "$1" <<'PYTHON'
import json, sys

def convert(part):
    if "x-events" in part:
        events = {"type": "object", "properties": part.pop("x-events")}
        part["content"]["text/event-stream"] = {"schema": events}
    return part

with open(sys.argv[1], "rb") as document:
    print(json.dumps(json.load(document, object_hook=convert)))
PYTHON
}

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
with_events_as_fields tests/compatibility/openapi.json >"$work/released.json"
with_events_as_fields "${1:-openapi/openapi.json}" >"$work/current.json"

status=0
# Without --flatten-allof, a field that merely moved from one part of a schema to another would
# count as removed.
oasdiff breaking "$work/released.json" "$work/current.json" \
    --flatten-allof --severity-levels <(levels) --fail-on WARN || status=$?
# Any other failure status means that oasdiff itself failed.
[ "$status" != 1 ] || cat >&2 <<'TEXT'
These changes can break a client of /v1, so docs/reference/compatibility.md forbids them. Keep the old field,
event, parameter or operation, add the new one beside it, and run `make openapi` again.
TEXT
exit "$status"
