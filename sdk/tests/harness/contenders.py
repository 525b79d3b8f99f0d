"""Runs workers that compete for a few locks and share a session directory."""

import os
import random
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

from quorate_harness import TIMEOUT, eventually, reserve_port

from .driver import Client, Driver
from .programs import Program
from .referee import Hold, Life, Referee

TTL = 15
LOCKS = ("a", "b", "c", "d")
WAIT_SECONDS = 3
HOLD_SECONDS_MAX = 0.3
PROCESSES_PER_DRIVER = 2
GUNICORN_WORKERS = 3


class Contenders:
    """Keeps the workers running, and replaces any that are killed with `kill`."""

    def __init__(self, sdks, cluster, api, session_dir, logs):
        self.referee = Referee()
        self.size = len(sdks) * PROCESSES_PER_DRIVER + GUNICORN_WORKERS
        self.session_dir = session_dir
        self._sdks, self._logs = sdks, logs
        self._urls = cluster.urls
        self._env = cluster.environment() | {
            "QUORATE_NAMESPACE": api.namespace,
            "QUORATE_SESSION_DIR": str(session_dir),
        }
        self._lives = []
        self._gunicorn_lives = {}
        self._is_stopping = threading.Event()

    def __enter__(self):
        with ExitStack() as stack:
            port = reserve_port()
            settings = {
                "TTL": TTL,
                "WAIT": WAIT_SECONDS,
                "WEB_CONCURRENCY": GUNICORN_WORKERS,
            }
            env = self._env | {name: str(value) for name, value in settings.items()}
            log = self._logs / "gunicorn.log"
            gunicorn = stack.enter_context(
                Program("apps", "gunicorn").start(log, env, port)
            )
            eventually(
                lambda: gunicorn.assert_running() or is_listening(port), "gunicorn"
            )
            threads = stack.enter_context(ThreadPoolExecutor(self.size))
            stack.callback(self._stop)
            self._loops = [
                threads.submit(self._run_drivers, Program("drivers", sdk))
                for sdk in self._sdks * PROCESSES_PER_DRIVER
            ]
            self._loops += [
                threads.submit(self._send_requests, port)
                for _ in range(GUNICORN_WORKERS)
            ]
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._cleanup.close()
        self.assert_no_errors()

    def assert_no_errors(self):
        for loop in self._loops:
            if loop.done():
                loop.result()

    def lives(self):
        """Return the processes that have started and haven't been killed."""
        return list(self._lives)

    def kill(self, life):
        self.referee.condemn(life)
        self._lives.remove(life)
        os.kill(life.pid, signal.SIGKILL)

    def freeze(self, life):
        life.is_frozen = True
        os.kill(life.pid, signal.SIGSTOP)

    def thaw(self, life):
        os.kill(life.pid, signal.SIGCONT)
        life.is_frozen = False

    def _stop(self):
        for life in self.lives():
            if life.is_frozen:
                self.thaw(life)
        self._is_stopping.set()

    def _add_life(self, kind, pid):
        life = Life(kind, pid)
        self._lives.append(life)
        return life

    def _hold(self, hold, token):
        hold.token = token
        self.referee.enter(hold)
        time.sleep(random.uniform(0, HOLD_SECONDS_MAX))
        eventually(lambda: not hold.life.is_frozen, f"{hold} to thaw")
        self.referee.leave(hold)

    def _run_drivers(self, program):
        while not self._is_stopping.is_set():
            driver = Driver(program, self._logs, self._env)
            with driver.process as process:
                options = {"endpoints": self._urls, "name": program.name, "ttl": TTL}
                client = Client(driver, options)
                client.opening.expect("open")
                life = self._add_life(program.name, process.pid)
                try:
                    while not self._is_stopping.is_set():
                        self._use_driver(client, life)
                    client.close()
                except AssertionError, BrokenPipeError:
                    if not life.is_dead:
                        raise
                finally:
                    with suppress(BrokenPipeError):
                        process.stdin.close()

    def _use_driver(self, client, life):
        hold = Hold(life, random.choice(LOCKS), time.monotonic())
        call = client.do("lock", name=hold.lock, wait=WAIT_SECONDS)
        event = call.outcome("held")
        if event["is"] == "error":
            assert event["error"] in ("LockHeld", "Unavailable"), event
            return
        self._hold(hold, event["token"])
        event = call.do("release").outcome("released")
        if event["is"] == "error":
            assert event["error"] == "LockLost", event
            self.referee.report_loss(hold)

    def _send_requests(self, port):
        while not self._is_stopping.is_set():
            with (
                socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection,
                connection.makefile(encoding="ascii") as response,
                suppress(ConnectionError),
            ):
                self._use_gunicorn(connection, map(str.strip, response))

    def _use_gunicorn(self, connection, lines):
        """Follow apps/locking.py. The lines stop early if its worker is killed."""
        lock, asked = random.choice(LOCKS), time.monotonic()
        connection.sendall(
            f"POST /{lock} HTTP/1.0\r\nContent-Length: 1\r\n\r\n".encode()
        )
        while next(lines, None):
            pass  # Skip the headers.
        if not (pid := next(lines, None)):
            return
        if pid not in self._gunicorn_lives:
            self._gunicorn_lives[pid] = self._add_life("gunicorn", int(pid))
        hold = Hold(self._gunicorn_lives[pid], lock, asked)
        line = next(lines, None)
        if line and line != "busy":
            self._hold(hold, int(line))
            connection.sendall(b".")
            line = next(lines, None)
        if line == "lost":
            self.referee.report_loss(hold)
        assert line or hold.life.is_dead, f"{hold} failed; see gunicorn.log"


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
