"""Waits for locks and leaderships, holds them, and releases them.

1. `hold`: one acquisition, which can cover several locks.
2. `claim`: the claim on one of them.
"""
