"""The protocol, written once for threads and asyncio. sdk/SPEC.md has its algorithms.

Read the layers from the top. The docstring of each one lists its modules in order.

1. `recipes`: background work for the public classes, and the client's shutdown.
2. `claims`: waits for locks and leaderships, holds them, and releases them.
3. `sessions`: keeps the sessions alive that carry the claims, and notices their loss.
4. `transport`: sends requests, with retries, failover and authentication.
5. `base`: the runtimes for threads and asyncio, options, logs and encodings.

A module imports and calls only what comes after it in this order, so you can understand
it without knowing its callers. Events, such as a grant or a loss, go up through
callbacks. tests/test_layers.py checks the imports against these lists.
"""
