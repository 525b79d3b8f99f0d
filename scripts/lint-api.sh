#!/usr/bin/env bash
# Fails if a change of the REST API can break a client of the last release: lint-api.sh [DOCUMENT]
# oasdiff compares the OpenAPI document with the baseline. docs/compatibility.md has the promise.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools.sh

need oasdiff

# Our promise differs from the defaults of oasdiff in four ways:
# - Clients read optional fields and headers, and generated clients name their methods after the
#   operation ids. So these must stay, also after a deprecation.
# - Clients branch on the values in a response and wait for events, so these must stay too. A
#   renamed value counts as removed.
# - A changed default changes what an unchanged request does.
# - Clients must tolerate new events and new values in a response.
levels() {
    printf '%s err\n' \
        response-optional-property-removed optional-response-header-removed \
        api-operation-id-removed api-removed-with-deprecation api-path-removed-with-deprecation \
        request-{parameter,property}-removed-with-deprecation \
        response-required-property-removed-with-deprecation \
        response-property-{enum-value,any-of}-removed response-body-any-of-removed \
        request-{parameter,property}-default-value-{changed,removed}
    printf '%s info\n' response-property-{enum-value,any-of}-added response-body-any-of-added
}

status=0
# Without --flatten-allof, a field that only moves between the parts of a schema counts as removed.
oasdiff breaking tests/compatibility/openapi.json "${1:-openapi/openapi.json}" \
    --flatten-allof --severity-levels <(levels) --fail-on WARN || status=$?
# Any other status is a failure of oasdiff itself.
[ "$status" != 1 ] || cat >&2 <<'TEXT'
These changes can break a client of /v1, so docs/compatibility.md forbids them. Keep the old field,
parameter or operation, add the new one beside it, and run `make openapi` again.
Only if no published release has what you changed, accept the change with `make api-baseline`.
TEXT
exit "$status"
