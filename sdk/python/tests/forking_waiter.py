"""Waits for a lock with asyncio, and forks a child that runs until stdin closes."""

import asyncio
import os
import sys

from quorate_client import AsyncQuorate


async def main() -> None:
    async with AsyncQuorate(ttl=600) as q:
        # The session stream is the only quick way to hear about this loss, so the loss
        # shows that the stream is open.
        held = await q.lock("signal")
        waiting = asyncio.ensure_future(q.lock("job"))
        await held.lost.wait()
        if not os.fork():
            print("forked", flush=True)
            sys.stdin.read()
            os._exit(0)
        await waiting


asyncio.run(main())
