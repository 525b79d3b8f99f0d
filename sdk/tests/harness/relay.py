"""Provides a TCP relay that can close new connections during the TLS handshake."""

import select
import socket
import socketserver
import threading
import time
from contextlib import suppress


class Relay(socketserver.ThreadingTCPServer):
    """Relays traffic between clients and a member until `shed` is called."""

    daemon_threads = True

    def __init__(self, member):
        super().__init__(("127.0.0.1", 0), _Connection)
        self.url = f"https://127.0.0.1:{self.server_address[1]}"
        self.member = member
        self.connections = []
        self.shed_seconds = None
        self.has_shed = False
        threading.Thread(target=self.serve_forever, args=[0.05]).start()

    def shed(self, seconds):
        """Close the open connections, and close each new one after `seconds`."""
        self.shed_seconds = seconds
        for connection in self.connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def stop_shedding(self):
        self.shed_seconds = None

    def close(self):
        self.shutdown()
        self.server_close()


class _Connection(socketserver.BaseRequestHandler):
    def handle(self):
        relay = self.server
        if (seconds := relay.shed_seconds) is not None:
            time.sleep(seconds)
            relay.has_shed = True
            return
        relay.connections.append(self.request)
        address = ("127.0.0.1", relay.member.port)
        with suppress(OSError), socket.create_connection(address) as upstream:
            other = {self.request: upstream, upstream: self.request}
            while True:
                source = select.select(list(other), [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                other[source].sendall(data)
