"""Implements the runner's side of the driver protocol (see README.md)."""

import base64
import itertools
import json
import signal
import threading
import time
from collections import defaultdict
from contextlib import contextmanager
from subprocess import PIPE

from quorate_harness import TIMEOUT, eventually

_ids = itertools.count(1)


def data(value):
    """Encode text or bytes for a `data` field."""
    raw = value.encode() if isinstance(value, str) else value
    return base64.b64encode(raw).decode()


class Driver:
    """A driver process, which hosts one client at a time."""

    def __init__(self, program, directory, env):
        log = directory / f"{program.name}-{next(_ids)}.log"
        self.sdk = program.name
        self.process = program.start(
            log, env, stdin=PIPE, stdout=PIPE, encoding="utf-8"
        )
        self.events = defaultdict(list)
        self._writing = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    def write(self, command):
        # The threads in `each_sdk` may share a rival. `print` writes a line in two
        # parts, so without the lock, two commands could end up on the same line.
        with self._writing:
            print(f"{self.sdk} <- {json.dumps(command)}")
            print(json.dumps(command), file=self.process.stdin, flush=True)

    def _read(self):
        for line in self.process.stdout:
            print(f"{self.sdk} -> {line}", end="")
            event = json.loads(line)
            self.events[event["id"]].append(event)


class Call:
    """A command and its events. Each event can only satisfy one expectation."""

    def __init__(self, driver):
        self.id = str(next(_ids))
        self.began = time.time()
        self.token = None
        self.tokens = None  # Keyed by lock name, for the `locks` command.
        self._driver = driver
        self._events = driver.events[self.id]

    def do(self, command, **fields):
        """Send a command with this call's ID."""
        self._driver.write({"id": self.id, "do": command, **fields})
        return self

    def unread(self, *kinds):
        return [event for event in self._events if event["is"] in kinds]

    def outcome(self, kind, within=TIMEOUT):
        """Return the next event of the given kind, or else the call's error."""

        def arrived():
            self._driver.process.assert_running()
            return self.unread(kind) or self.unread("error")

        event = eventually(arrived, self._describe(kind), within)[0]
        self._events.remove(event)
        return event

    def expect(self, kind, within=TIMEOUT, **fields):
        """Return the next event of the given kind, asserting that its fields match."""
        event = self.outcome(kind, within)
        assert event["is"] == kind, f"expected {self._describe(kind)}, but got {event}"
        assert {name: event.get(name) for name in fields} == fields, event
        return event

    def skip_to(self, kind, within=TIMEOUT, **fields):
        """Skip events of the given kind until one has matching fields."""
        while True:
            event = self.expect(kind, within)
            if all(event.get(name) == fields[name] for name in fields):
                return event

    def fails(self, error, **fields):
        return self.expect("error", error=error, **fields)

    def held(self):
        event = self.expect("held")
        if "tokens" in event:
            self.tokens = event["tokens"]
        else:
            self.token = event["token"]
        return self

    def check(self):
        self.do("check").expect("holds")

    def release(self):
        self.do("release").expect("released")

    def _describe(self, kind):
        return f"{kind!r} of call {self.id} ({self._driver.sdk})"


class Client:
    """An SDK client running inside a driver."""

    def __init__(self, driver, options):
        self.driver = driver
        self.is_reusable = "traceparent" not in options
        self._log_start = driver.process.log.stat().st_size
        self._options = options
        self.opening = self.do("open", **options)

    def reopen(self):
        """Replace the client with a new one that has the same options."""
        self.close()
        self.opening = self.do("open", **self._options)
        self.opening.expect("open")

    def do(self, command, **fields):
        return Call(self.driver).do(command, **fields)

    def decide(self, command, **fields):
        """Make a call with a short `wait`, retrying whenever a stall makes it fail with
        `Unavailable`.
        """

        def attempt():
            call = self.do(command, **fields)
            events = eventually(lambda: self.driver.events[call.id], "an event")
            return events[0].get("error") != "Unavailable" and call

        return eventually(attempt, f"a member's response to {command}", within=25)

    def hold(self, name, **fields):
        return self.do("lock", name=name, **fields).held()

    def pin_session(self):
        """Hold a lock to keep the session open.

        A leaked claim could go unnoticed if the session ended. Calling `check` on this
        lock proves that the session is still open.
        """
        return self.hold(f"pin-{next(_ids)}")

    def work(self, queue, mode="done", **fields):
        worker = self.do("work", queue=queue, mode=mode, **fields)
        worker.expect("working")
        return worker

    def config(self, **fields):
        return self.do("config", **{"set": "shop/prod"} | fields)

    def close(self):
        self.do("close", drain=0).expect("closed")

    def signal(self, number):
        self.is_reusable = False
        self.driver.process.send_signal(number)

    def kill(self):
        self.signal(signal.SIGKILL)
        self.driver.process.wait()

    @contextmanager
    def frozen(self):
        self.driver.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.driver.process.send_signal(signal.SIGCONT)

    def log(self):
        return self.driver.process.log.read_bytes()[self._log_start :].decode()

    def await_log(self, *words):
        """Wait for a log line that contains all of the given lowercase words."""

        def is_logged():
            lines = self.log().lower().splitlines()
            return any(all(word in line for word in words) for line in lines)

        eventually(is_logged, f"{words} in the log")


class DriverPool:
    """Reuses driver processes, since starting one takes longer than running most
    scenarios.
    """

    def __init__(self, directory):
        self._directory = directory
        self._idle = defaultdict(list)
        self._started = []

    def take(self, program):
        idle = self._idle[program.name]
        return idle.pop() if idle else self.start(program)

    def start(self, program, env=None):
        self._started.append(Driver(program, self._directory, env))
        return self._started[-1]

    def give_back(self, client):
        if client.is_reusable:
            client.close()
            self._idle[client.driver.sdk].append(client.driver)
        else:
            client.driver.process.end()

    def close(self):
        for driver in self._started:
            driver.process.end()
