"""A WSGI application whose client is busy when gunicorn forks."""

import json
from typing import Any

from quorate_client import Quorate

q = Quorate(ttl=120)
inherited = q.lock("master")
# Last, so that the fork comes while its background tasks start.
settings = q.config("shop/prod")


def app(environment: Any, start_response: Any) -> list[bytes]:
    with q.lock("request") as held:
        body = {
            "token": held.token,
            "version": settings.version,
            "lost": inherited.lost.is_set(),
        }
    start_response("200 OK", [])
    return [json.dumps(body).encode()]
