#!/usr/bin/env python3
"""Writes to a SQLite database, using fencing tokens to reject writes from previous lock holders.

Usage: fenced_writer.py FILE LOCK TOKEN NAME VALUE

Run it while holding the lock:

    quorate lock accounts -- \\
        sh -c 'fenced_writer.py accounts.db accounts "$LOCK_TOKEN" balance 100'

The database stores the highest fencing token it has seen for each lock. Every transaction checks
and updates that token before reading anything else. Once a new holder has run its first
transaction, a previous holder that wakes up from a long pause can no longer make changes.

SQLite can't interrupt a holder that pauses inside a transaction, so the next one fails with
"database is locked" until that process resumes or exits.
"""

import contextlib
import sqlite3
import sys


class Stale(Exception):
    """Raised when a holder with a higher fencing token has already started a transaction."""


@contextlib.contextmanager
def transaction(file, lock, token):
    """Opens a transaction fenced by `token`. Raises Stale if a newer holder has used the store."""
    store = sqlite3.connect(file, timeout=10)
    with contextlib.closing(store), store:
        store.execute("CREATE TABLE IF NOT EXISTS fences (lock TEXT PRIMARY KEY, token INTEGER NOT NULL)")
        store.execute("CREATE TABLE IF NOT EXISTS entries (name TEXT PRIMARY KEY, value TEXT NOT NULL)")
        fence = """INSERT INTO fences VALUES (?, ?) ON CONFLICT (lock) DO UPDATE
                   SET token = excluded.token WHERE excluded.token >= fences.token"""
        if store.execute(fence, (lock, token)).rowcount == 0:
            raise Stale(f"fencing token {token} is stale: lock {lock} has a newer holder")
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
