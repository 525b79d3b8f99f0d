"""Steps the wall clock of a child process with libfaketime."""

import os
from pathlib import Path


class WallClock:
    """The wall clock of the processes with `env`. Their other clocks stay real.

    In such a process, Python's `time.sleep` fails with libfaketime 0.9.10. Waits for
    locks and events work.
    """

    def __init__(self, directory):
        library = Path(os.environ["QUORATE_TOOLS"], "lib/libfaketime.so")
        assert library.exists(), "run scripts/install.sh libfaketime"
        self._file = directory / "faketime"
        self.set_ahead(0)
        self.env = {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            # With this workaround for some versions of glibc, the JVM's waits spin.
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            # Compilers and class loaders compare the times of files.
            "NO_FAKE_STAT": "1",
        }

    def set_ahead(self, seconds):
        """Sets the offset from the real time. A process notices it within about 2 s."""
        new = self._file.with_suffix(".new")
        new.write_text(f"{seconds:+}\n")
        new.replace(self._file)
