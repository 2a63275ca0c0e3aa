"""Prints rows of calls per second beside redis-py. `make sdk-check ARGS=bench-rates` starts the servers."""

import asyncio
import json
import os
import random
import statistics
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis
import redis.asyncio

from trivet import AsyncClient, Client

ROUNDS, ROUND_SECONDS, KEYS = 3, 1, 2000
DOCUMENT = {"name": "x" * 200, "size": 4}
Call = Callable[[], Any]


def key() -> str:
    return f"k/{random.randrange(KEYS)}"


async def in_threads(callers: int, call: Call, end: float) -> int:
    def caller(_: int) -> int:
        calls = 0
        while time.monotonic() < end:
            call()
            calls += 1
        return calls

    with ThreadPoolExecutor(callers) as threads:
        return sum(threads.map(caller, range(callers)))


async def in_tasks(callers: int, call: Call, end: float) -> int:
    async def caller() -> int:
        calls = 0
        while time.monotonic() < end:
            await call()
            calls += 1
        return calls

    return sum(await asyncio.gather(*(caller() for _ in range(callers))))


async def compare(client: str, run: Callable[[int, Call, float], Awaitable[int]], **calls: tuple[Call, Call]) -> None:
    """The systems take turns, so that other load affects both alike. The median leaves out the warm-up."""
    for callers in (64, 1):
        for name, systems in calls.items():
            rates = []
            for call in systems * ROUNDS:
                began = time.monotonic()
                rates.append(await run(callers, call, began + ROUND_SECONDS) / (time.monotonic() - began))
            ours, theirs = statistics.median(rates[::2]), statistics.median(rates[1::2])
            print(f"| {client} | {name} | {callers} | {ours:.0f} | {theirs:.0f} | {ours / theirs:.2f} |", flush=True)


async def main() -> None:
    url = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"
    with Client() as trivet, redis.from_url(url) as peer:
        for i in range(KEYS):
            trivet.put(f"k/{i}", DOCUMENT)
            peer.set(f"k/{i}", json.dumps(DOCUMENT))
        get = (lambda: trivet.get(key()), lambda: json.loads(peer.get(key())))
        put = (lambda: trivet.put(key(), DOCUMENT), lambda: peer.set(key(), json.dumps(DOCUMENT)))
        bounded = (lambda: trivet.get(key(), max_staleness=1), get[1])
        await compare("Python, threads", in_threads, get=get, bounded=bounded, put=put)
    async with AsyncClient() as async_trivet, redis.asyncio.from_url(url) as async_peer:

        async def peer_get() -> object:
            return json.loads(await async_peer.get(key()))

        get = (lambda: async_trivet.get(key()), peer_get)
        put = (lambda: async_trivet.put(key(), DOCUMENT), lambda: async_peer.set(key(), json.dumps(DOCUMENT)))
        await compare("Python, asyncio", in_tasks, get=get, put=put)


asyncio.run(main())
