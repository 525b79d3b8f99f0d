"""Ports for servers, and single HTTP requests to them."""

import json
import socket
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.request import Request

_reservations = []


def reserve_port(count=1):
    """Returns the first of `count` consecutive free ports of 127.0.0.1.

    On Linux, a socket stays bound to each port until this process ends. A server can
    listen beside it, but the kernel gives the port to no other test and to no outgoing
    connection, not even while the server restarts.
    """
    while True:
        with ExitStack() as sockets:
            first = _bind(sockets, 0)
            try:
                for port in range(first + 1, first + count):
                    _bind(sockets, port)
            except (OSError, OverflowError):
                continue
            if sys.platform == "linux":
                _reservations.append(sockets.pop_all())
            return first


def fetch(method, url, body=None, headers=None, tls=None, timeout=10):
    """Sends one request. Returns the status and the bytes, or None and the error.

    A dict or a str is sent as JSON. `tls` is an `SSLContext`, `timeout` is in seconds.
    """
    headers = dict(headers or {})
    if isinstance(body, dict | str):
        body = json.dumps(body).encode()
        headers["content-type"] = "application/json"
    # `urlopen` would send the request to a proxy that the environment names.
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
    # Set before `bind`, this option would let two tests reserve the same port.
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return reservation.getsockname()[1]
