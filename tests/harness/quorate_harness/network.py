"""Reserve ports for servers and send one-off HTTP requests."""

import json
import socket
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.request import Request

_reservations = []


def reserve_port(count=1):
    """Reserve `count` consecutive free ports on 127.0.0.1 and return the first.

    On Linux, we keep a socket bound to each port until this process exits. A server can
    still listen on the port, but the kernel won't give it to another test or an
    outgoing connection, even while the server is restarting.
    """
    while True:
        with ExitStack() as sockets:
            first = _bind(sockets, 0)
            try:
                for port in range(first + 1, first + count):
                    _bind(sockets, port)
            except OSError, OverflowError:
                continue
            if sys.platform == "linux":
                _reservations.append(sockets.pop_all())
            return first


def fetch(method, url, body=None, headers=None, tls=None, timeout=10):
    """Send a request and return (status, body bytes), or (None, error) if it fails.

    A dict or str body is sent as JSON. `tls` is an `SSLContext`, and `timeout` is in
    seconds.
    """
    headers = dict(headers or {})
    if isinstance(body, dict | str):
        body = json.dumps(body).encode()
        headers["content-type"] = "application/json"
    # We avoid `urlopen` because it would honor the proxy environment variables.
    target = Request(url)
    if target.type == "https":
        connection = HTTPSConnection(target.host, timeout=timeout, context=tls)
    else:
        connection = HTTPConnection(target.host, timeout=timeout)
    try:
        with closing(connection):
            connection.request(method, target.selector, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
    except (OSError, HTTPException) as error:
        return None, error


def _bind(sockets, port):
    reservation = sockets.enter_context(socket.socket())
    reservation.bind(("127.0.0.1", port))
    # This has to come after `bind`, or two tests could reserve the same port.
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return reservation.getsockname()[1]
