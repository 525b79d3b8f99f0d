"""A shop with a locked job, an elected worker, a queue and live settings."""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import uvicorn
from fastapi import FastAPI, HTTPException, Request

from quorate_client import AsyncHeld, AsyncQuorate, LockHeld, Message

PORT = int(os.environ.get("PORT", "8080"))
SESSION_TTL = float(os.environ.get("SESSION_TTL", "30"))


@dataclass
class Shop:
    greeting: str
    work_millis: int


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    # The end of this block finishes open orders, resigns, and closes the session.
    async with AsyncQuorate(ttl=SESSION_TTL) as q:
        app.state.q = q
        app.state.settings = await q.config("shop/prod", model=Shop)
        await q.election("reporter").run(f"127.0.0.1:{PORT}", lead)
        await q.queue("orders").work(handle_order, workers=4, max_attempts=5)
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/health")
async def health() -> None:
    pass


@app.get("/greeting")
async def greeting() -> dict[str, str]:
    return {"greeting": app.state.settings.current.greeting}


@app.post("/restock")
async def restock() -> dict[str, int]:
    try:
        async with app.state.q.lock("stock", wait=10) as held:
            record("restock-began", token=held.token)
            await do_work()
            record("restock-ended", token=held.token)
            return {"token": held.token}
    except LockHeld as error:
        raise HTTPException(409, str(error)) from error


@app.post("/orders", status_code=202)
async def order(request: Request) -> None:
    await app.state.q.queue("orders").send(await request.body())


async def handle_order(message: Message) -> None:
    await do_work()
    record("order", order=message.text, attempt=message.attempt)


async def lead(term: AsyncHeld) -> None:
    record("lead-began", token=term.token)
    try:
        await term.lost.wait()
    finally:
        record("lead-ended", token=term.token)


async def do_work() -> None:
    await asyncio.sleep(app.state.settings.current.work_millis / 1000)


def record(event: str, **fields: object) -> None:
    sys.stdout.write(json.dumps({"event": event, **fields}) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    uvicorn.run(app, port=PORT, access_log=False)
