"""Root's side: it writes what the clients watch and follow, and reads their claims."""

import itertools
import json
import subprocess
import threading
import time
from contextlib import suppress

from quorate_harness import TIMEOUT, Failure

KEY = "/default/kv/routine/number"
CONFIG = "shop/prod"
_COMMAND_ERRORS = (Failure, subprocess.TimeoutExpired)


class Store:
    """Writes a higher number to `KEY` each second, for the length of a `with` block.

    `admin` runs a command of `quorate` as root, and returns its output.
    """

    def __init__(self, admin, directory):
        self.confirmed = []
        self.release = 0
        self._admin = admin
        self._values = directory / "values.json"
        self._numbers = itertools.count(1)
        self._writing = threading.Lock()
        self._closing = threading.Event()
        self._writer = threading.Thread(target=self._keep_writing, daemon=True)

    def __enter__(self):
        self._writer.start()
        return self

    def __exit__(self, *_):
        self.stop_writing()

    def stop_writing(self):
        self._closing.set()
        self._writer.join()

    def advance(self):
        """Writes a number and publishes a release, which no client can have yet."""
        _retry(self._write)
        self.release += 1
        self._values.write_text(json.dumps({"number": self.release}))
        _retry(self._admin, "config", "apply", CONFIG, "-f", str(self._values))

    def claims(self, resource):
        """Returns the lease of each claim by its token. A resource is `locks/NAME`."""
        keys = self._read("get", "--prefix", f"/default/{resource}/").get("kvs", [])
        return {key["create_revision"]: f"{key['lease']:x}" for key in keys}

    def time_to_live(self, lease):
        """Returns whole seconds, or -1 if the lease has ended."""
        return self._read("lease", "timetolive", lease)["ttl"]

    def end_claims(self, resource):
        def revoke_all():
            for lease in self.claims(resource).values():
                self._admin("lease", "revoke", lease)

        _retry(revoke_all)

    def _read(self, *arguments):
        return json.loads(_retry(self._admin, *arguments, "--write-out=json"))

    def _keep_writing(self):
        while not self._closing.wait(1):
            # An operation can change root's credentials, or stop the member.
            with suppress(*_COMMAND_ERRORS):
                self._write()

    def _write(self):
        with self._writing:
            number = next(self._numbers)
            self._admin("put", KEY, str(number))
            self.confirmed.append(number)


def _retry(function, *arguments):
    """Repeats a failed command, because a rate limit also applies to root."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with suppress(*_COMMAND_ERRORS):
            return function(*arguments)
        time.sleep(0.5)
    return function(*arguments)
