"""Forward TCP connections on loopback, delaying the data in each direction.

Usage: delay.py PORT TARGET_PORT ROUND_TRIP_MILLIS
"""

import asyncio
import sys
from asyncio import StreamReader, StreamWriter
from contextlib import suppress

PORT, TARGET_PORT, ROUND_TRIP_MILLIS = map(int, sys.argv[1:])


async def main() -> None:
    server = await asyncio.start_server(connect, "127.0.0.1", PORT)
    await server.serve_forever()


async def connect(requests: StreamReader, client: StreamWriter) -> None:
    responses, server = await asyncio.open_connection("127.0.0.1", TARGET_PORT)
    await asyncio.gather(forward(requests, server), forward(responses, client))


async def forward(source: StreamReader, sink: StreamWriter) -> None:
    later, delay = asyncio.get_running_loop().call_later, ROUND_TRIP_MILLIS / 2000
    with suppress(ConnectionError):
        while data := await source.read(1 << 16):
            later(delay, sink.write, data)
    later(delay, sink.close)


if __name__ == "__main__":
    asyncio.run(main())
