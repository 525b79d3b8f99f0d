"""Plays the part of a client through the REST API, down to its stream and socket."""

import hashlib
import secrets
import socket
from http.client import HTTPConnection
from pathlib import Path

from quorate_harness import TIMEOUT

ON_CLOSE = {"Quorate-On-Close": "withdraw-queued"}


class Session:
    """A session that doesn't expire during a test."""

    def __init__(self, api):
        self.api = api
        self.id = f"{secrets.randbits(62) + 1:x}"
        self.path = f"sessions/{self.id}"
        self.scope = api.request("PUT", self.path, {"ttl": "1h"}).get("scope", "")

    def claim(self, resource, **fields):
        """Hold or queue for a resource such as `locks/x`. Returns the claim's path."""
        path = f"{resource}/claims/{self.id}.{secrets.token_hex(8)}"
        self.api.request("PUT", path, {"keep_position": True, **fields})
        return path

    def claims(self):
        """Return the IDs of the claims that still exist."""
        return {claim["id"] for claim in self.api.get(self.path)["claims"]}

    def exists(self):
        return self.api.attempt("GET", self.path)[0] == 200

    def stream(self, url, headers=ON_CLOSE):
        """Return a connection whose stream has delivered its first event."""
        connection = HTTPConnection(url.removeprefix("http://"), timeout=TIMEOUT)
        path = f"/v1/ns/{self.api.namespace}/{self.path}/events"
        headers = {"accept": "application/x-ndjson", **headers}
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        response.readline()
        return connection

    def bind(self, directory):
        """Return a socket named `ID.new` that isn't listening yet, and its path."""
        directory.mkdir(exist_ok=True)
        path = directory / f"{self.id}.new"
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(str(path))
        return listener, path

    def publish(self, path, **parts):
        """Rename a file to `ID.TAG`. `parts` replaces parts of the tag's input."""
        return path.rename(
            path.with_name(socket_name(path, self.id, self.scope, parts))
        )

    def die(self, directory, **parts):
        """Leave behind the socket of a dead process, and return its path."""
        listener, path = self.bind(directory)
        listener.close()
        return self.publish(path, **parts)


def socket_name(path, session, scope, replacements=None):
    status = path.stat()
    parts = {
        "boot_id": Path("/proc/sys/kernel/random/boot_id").read_text().strip(),
        "device": status.st_dev,
        "inode": status.st_ino,
        "scope": scope,
    } | (replacements or {})
    text = " ".join(map(str, parts.values()))
    return f"{session}.{hashlib.sha256(text.encode()).hexdigest()[:16]}"


def fill_backlog(path):
    """Connect to a socket that accepts nothing until the kernel says to try again."""
    while True:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.setblocking(False)
            try:
                connection.connect(str(path))
            except BlockingIOError:
                return
