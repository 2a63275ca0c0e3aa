import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

from trivet import AsyncClient, AsyncJob, Snapshot

APP = os.environ["APP"]
trivet = AsyncClient(timeout=60)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with trivet:
        await trivet.put(f"{APP}/started", 1)
        yield


app = FastAPI(lifespan=lifespan)


async def await_finish() -> None:
    while not await trivet.get("finish"):
        await asyncio.sleep(0.2)


@app.post("/ready")
async def ready() -> None:
    pass


@app.post("/write/{id}")
async def write(id: str) -> None:
    await trivet.put(f"{APP}/items/{id}", id)
    await trivet.add(f"{APP}/count")


@app.post("/lock")
async def lock() -> None:
    async with trivet.lock(APP, ttl=15) as held:
        await trivet.put(f"{APP}/locked", 1, guard=held)
        await await_finish()
        await trivet.put(f"{APP}/guarded", 1, guard=held)
        assert not held.lost.is_set()


@app.post("/watch")
async def watch() -> list[str]:
    keys: list[str] = []
    async with trivet.watch(prefix=f"{APP}/items/") as updates:
        while f"{APP}/items/end" not in keys:
            if isinstance(update := await anext(updates), Snapshot):
                await trivet.put(f"{APP}/watching", 1)
            else:
                keys += [event.key for event in update.events]
    return keys


@app.post("/job")
async def job() -> None:
    stop = asyncio.Event()

    async def handle(job: AsyncJob) -> None:
        await trivet.add(f"{APP}/runs")
        await await_finish()
        await job.done([{"op": "add", "key": f"{APP}/done", "delta": 1}])
        stop.set()

    await trivet.enqueue(APP, 1)
    await trivet.work(APP, handle, stop=stop, visibility=15)
