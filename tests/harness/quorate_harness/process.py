"""Child processes that never outlive their test, and a directory for their files."""

import os
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path

from .waiting import TIMEOUT, Failure

_LOG_LINES = 20


class Process(subprocess.Popen):
    """A child in its own process group, which ends at the latest with this process.

    It appends its output to the path `log`, or shares ours if that is None. The options
    are those of `Popen`. The end of a `with` block kills it.
    """

    def __init__(self, command, log=None, **options):
        self.log = log
        with open(log, "ab") if log else nullcontext() as output:
            options.setdefault("stdout", output)
            super().__init__(command, stderr=output, process_group=0, **options)
        # The guard also acts when its input closes, so even if the test gets SIGKILL.
        self._guard = subprocess.Popen(
            ["sh", "-c", f"read -r _; kill -s KILL -- -{self.pid} 2>/dev/null"],
            stdin=subprocess.PIPE,
            process_group=0,
        )

    def __exit__(self, *_):
        self.end()

    def assert_running(self):
        if self.poll() is not None:
            raise self.failure()

    def failure(self):
        """Returns an error with the exit status and the end of the log."""
        log = _tail(self.log) if self.log else ""
        return Failure(f"{self.args} ended with {self.returncode}\n{log}")

    def signal_group(self, number):
        """Signals the children too, since the command can be a wrapper like strace."""
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, number)

    def stop(self):
        """Sends SIGTERM, also to a frozen process, and returns the exit status."""
        self.signal_group(signal.SIGTERM)
        self.signal_group(signal.SIGCONT)
        with self:
            return self.wait(TIMEOUT)

    def end(self):
        """Kills the process and its children, also if they are frozen."""
        if self._guard.returncode is None:
            self._guard.communicate(b"\n")
        self.wait()


@contextmanager
def work_directory():
    """Yields a temporary directory. After an error, it prints the ends of its logs.

    SIGTERM becomes such an error, so that a test also cleans up after a timeout.
    """
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(prefix="quorate-") as directory:
        try:
            yield Path(directory)
        except BaseException:
            for log in sorted(Path(directory).glob("*.log")):
                print(_tail(log), file=sys.stderr)
            raise


def _tail(log):
    lines = log.read_text(errors="replace").splitlines()
    return "\n".join([f"--- {log.name}", *lines[-_LOG_LINES:]])
