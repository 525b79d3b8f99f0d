"""What all layers build on.

1. `options`: the options of a client.
2. `diagnostics`: logs, hooks and traces.
3. `retry`: the time limits of a call, and backoff.
4. `thread_runtime`: tasks, waits and HTTP with threads.
5. `asyncio_runtime`: the same with asyncio.
6. `cancellation`: whether the SDK or the program canceled a task.
7. `runtime`: the interface of both runtimes, and why the protocol needs no locks.
8. `endpoints`: URLs and paths.
9. `values`: durations and bodies.
"""
