"""Test the SQL in docs/recipes/fencing.md with frozen holders. postgresql.sh runs this file."""

import signal
import subprocess
import time
import unittest
from pathlib import Path

GUIDE = (Path(__file__).resolve().parents[2] / "docs/recipes/fencing.md").read_text()
SETUP, TRANSACTION = (part.split("```")[0] for part in GUIDE.split("```sql\n")[1:])
FENCE = TRANSACTION.split("COMMIT;")[0]
PSQL = ["psql", "--no-psqlrc", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"]
OLD, NEW = 99_999_999_999_999, 100_000_000_000_000


def fence(token, lock="my-job"):
    return FENCE.replace("18420", str(token)).replace("my-job", lock)


def run(sql):
    done = subprocess.run(
        PSQL, input=sql, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def is_accepted(token, lock="my-job"):
    sql = fence(token, lock) + "COMMIT;"
    done = subprocess.run(
        PSQL, input=sql, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0 or "is stale for lock" in done.stderr, done.stderr
    return done.returncode == 0


def until(condition):
    """Wait until another connection meets `condition`."""
    deadline = time.monotonic() + 30
    while not run(
        f"SELECT 1 FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND {condition}"
    ):
        assert time.monotonic() < deadline, condition
        time.sleep(0.02)


def send(holder, sql):
    print(sql, file=holder.stdin, flush=True)


class Fencing(unittest.TestCase):
    def setUp(self):
        run(
            "DROP TABLE IF EXISTS fences, data; DROP FUNCTION IF EXISTS fence;"
            f"CREATE TABLE data (value TEXT); {SETUP}"
        )

    def begin(self, token, lock="my-job"):
        """Start a holder, and leave it in a transaction that has written a row."""
        holder = self.enterContext(
            subprocess.Popen(
                PSQL,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
        )
        self.addCleanup(holder.kill)
        send(
            holder,
            f"{fence(token, lock)} INSERT INTO data VALUES ('{lock}'); SELECT 'ready';",
        )
        self.assertIn("ready\n", iter(holder.stdout.readline, ""))
        return holder

    def assert_superseded(self, frozen):
        self.assertTrue(is_accepted(NEW))
        frozen.send_signal(signal.SIGCONT)
        frozen.communicate("COMMIT;", timeout=60)
        self.assertNotEqual(frozen.returncode, 0)
        self.assertEqual(run("SELECT count(*) FROM data"), "0")
        self.assertFalse(is_accepted(OLD))

    def freeze(self, statement=None, once=None):
        holder = self.begin(OLD)
        if statement:
            send(holder, statement)
            until(once)
        holder.send_signal(signal.SIGSTOP)
        return holder

    def test_holder_frozen_in_the_first_transaction_ever(self):
        self.assert_superseded(self.freeze())

    def test_holder_frozen_between_statements(self):
        self.assertTrue(is_accepted(OLD))
        self.assert_superseded(self.freeze())

    def test_stale_holder_that_ignores_the_error_commits_nothing(self):
        self.assertTrue(is_accepted(NEW))
        write = "INSERT INTO data VALUES ('stale'); COMMIT;"
        run(f"\\set ON_ERROR_STOP 0\n{fence(OLD)} {write}")
        self.assertEqual(run("SELECT count(*) FROM data"), "0")

    def test_stale_holder_frozen_before_it_rolls_back_blocks_nobody(self):
        self.assertTrue(is_accepted(NEW))
        with subprocess.Popen(PSQL, stdin=subprocess.PIPE, text=True) as stale:
            send(stale, f"\\set ON_ERROR_STOP 0\n{fence(OLD)}")
            until("state = 'idle in transaction (aborted)'")
            self.assertTrue(is_accepted(NEW))

    def test_holder_frozen_during_a_slow_statement(self):
        self.assert_superseded(
            self.freeze("SELECT pg_sleep(600);", "wait_event = 'PgSleep'")
        )

    def test_holder_frozen_while_sending_rows(self):
        copying = (
            "state = 'active' AND query LIKE 'COPY%' AND wait_event = 'ClientRead'"
        )
        self.assert_superseded(self.freeze("COPY data FROM STDIN;", copying))

    def test_holder_frozen_while_receiving_rows(self):
        rows = "SELECT repeat('x', 1000), pg_sleep(0.001) FROM generate_series(1, 1000000);"
        frozen = self.freeze(rows, "wait_event = 'PgSleep'")
        until("wait_event = 'ClientWrite'")
        self.assert_superseded(frozen)

    def test_other_locks_are_left_alone(self):
        other = self.begin(OLD, "my-job-2")
        self.assertTrue(is_accepted(NEW))
        other.communicate("COMMIT;", timeout=60)
        self.assertEqual(run("SELECT * FROM data"), "my-job-2")

    def test_stale_and_equal_tokens_wait_for_the_current_holder(self):
        for token, is_current in (OLD, False), (NEW, True):
            current = self.begin(NEW)
            with subprocess.Popen(
                PSQL, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            ) as second:
                send(second, fence(token))
                until("cardinality(pg_blocking_pids(pid)) > 0")
                current.communicate("COMMIT;", timeout=60)
                self.assertEqual(current.returncode, 0)
                second.communicate(timeout=60)
                self.assertEqual(second.returncode == 0, is_current)


if __name__ == "__main__":
    unittest.main()
