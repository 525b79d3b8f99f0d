"""Waits for, holds, and releases locks and leaderships.

1. `hold`: A single acquisition, which may cover several locks.
2. `claim`: The claim on one of those locks.
3. `limit`: The limit that a claim on a semaphore declares.
"""
