#!/usr/bin/env python3
"""Writes to a SQLite file that only the holder of a lock may change: fenced_writer.py FILE LOCK TOKEN NAME VALUE

Run it under the lock:  quorate lock accounts -- sh -c 'fenced_writer.py accounts.db accounts "$LOCK_TOKEN" balance 100'

The file has a row for each lock, with the highest fencing token so far. Every transaction begins with that row, before it reads anything.
So the first transaction of a new holder ends the rights of the one before: if that one was paused and wakes up late, it can change nothing.
"""

import contextlib
import sqlite3
import sys


class Stale(Exception):
    """Another holder, with a higher token, has begun a transaction."""


@contextlib.contextmanager
def transaction(file, lock, token):
    """A transaction of the holder of `lock`. Raises Stale if there is a newer holder."""
    store = sqlite3.connect(file, timeout=10)
    with contextlib.closing(store), store:
        store.execute("CREATE TABLE IF NOT EXISTS fences (lock TEXT PRIMARY KEY, token INTEGER NOT NULL)")
        store.execute("CREATE TABLE IF NOT EXISTS entries (name TEXT PRIMARY KEY, value TEXT NOT NULL)")
        fence = """INSERT INTO fences VALUES (?, ?) ON CONFLICT (lock) DO UPDATE
                   SET token = excluded.token WHERE excluded.token >= fences.token"""
        if store.execute(fence, (lock, token)).rowcount == 0:
            raise Stale(f"token {token} is stale: {lock} has a newer holder")
        yield store


def read(store, name):
    row = store.execute("SELECT value FROM entries WHERE name = ?", (name,)).fetchone()
    return row and row[0]


def write(store, name, value):
    store.execute("INSERT OR REPLACE INTO entries VALUES (?, ?)", (name, value))


if __name__ == "__main__":
    file, lock, token, name, value = sys.argv[1:]
    try:
        with transaction(file, lock, int(token)) as store:
            write(store, name, value)
    except Stale as stale:
        sys.exit(str(stale))
