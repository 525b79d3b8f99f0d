"""Adapts the requests of schemathesis. It shortens waits, because a wait of a minute for a lock that no client releases would leave no time for other requests."""
import re

import schemathesis

LONG = re.compile(r"[0-9.]+(s|m|h)?")
# The document declares these as strings, and the member also accepts numbers.
NUMBERS_TOO = {"bake", "delay", "max_failures", "timeout", "ttl", "wait"}
BOOLEANS = {"behind", "force", "lost", "secret"}


def spoil_tolerated(value):
    """Makes values invalid that the member accepts beyond the document, because schemathesis expects their refusal."""
    if isinstance(value, list):
        for item in value:
            spoil_tolerated(item)
    elif isinstance(value, dict):
        for name, field in value.items():
            is_number = type(field) in (int, float)
            if (name in NUMBERS_TOO and is_number) or (name in BOOLEANS and str(field) in ("0", "1")):
                value[name] = -1
            spoil_tolerated(field)


@schemathesis.hook
def before_call(context, case, kwargs):
    # Most random namespaces are invalid, and the others would separate a request from the objects of earlier ones.
    if case.headers:
        case.headers.pop("Quorate-Namespace", None)
    # The member reads a body of `null` as a missing one.
    if case.body is None and case.media_type == "application/json":
        case.body = []
    for parameters in (case.query, case.body):
        spoil_tolerated(parameters)
        if isinstance(parameters, dict) and LONG.fullmatch(str(parameters.get("wait"))):
            parameters["wait"] = "20ms"
