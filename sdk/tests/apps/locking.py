"""A WSGI application that holds a lock until the request's one-byte body arrives.

It responds to `POST /NAME` with a line for each step: its process ID, the fencing token
or `busy`, and finally `released` or `lost`.
"""

import os
from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

from quorate_client import LockHeld, LockLost, Quorate, Unavailable

q = Quorate(ttl=float(os.environ["TTL"]))
wait = float(os.environ["WAIT"])


def app(request: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    start_response("200 OK", [])
    yield b"%d\n" % os.getpid()
    try:
        with q.lock(request["PATH_INFO"].removeprefix("/"), wait=wait) as held:
            yield b"%d\n" % held.token
            request["wsgi.input"].read(1)
        yield b"released\n"
    except LockHeld, Unavailable:
        yield b"busy\n"
    except LockLost:
        yield b"lost\n"
