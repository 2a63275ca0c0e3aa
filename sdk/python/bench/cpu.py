"""Prints the client's CPU time per sequential call beside redis-py's: the median of interleaved rounds. Both convert JSON.

It needs a member at TRIVET_ENDPOINTS and Redis at REDIS_PORT: run `make sdk-check ARGS=bench`.
"""

import asyncio
import json
import os
import statistics
import time
from collections.abc import Callable
from typing import Any

import redis
import redis.asyncio

from trivet import AsyncClient, Client

DOCUMENT = {"name": "x" * 200, "stock": 5, "tags": ["a", "b"]}
ROUNDS, CALLS = 5, 400


async def cost_us(call: Callable[[], Any], awaited: bool) -> float:
    began = time.process_time()
    for _ in range(CALLS):
        result = call()
        if awaited:
            await result
    return (time.process_time() - began) / CALLS * 1e6


async def compare(name: str, *calls: Callable[[], Any], awaited: bool = False) -> None:
    costs = [await cost_us(call, awaited) for call in calls * ROUNDS]
    ours, theirs = statistics.median(costs[::2]), statistics.median(costs[1::2])
    print(f"Python {name:13} Trivet {ours:4.0f} µs, redis-py {theirs:4.0f} µs: {ours / theirs:.1f} times")


async def main() -> None:
    url = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"
    with Client() as trivet, redis.from_url(url) as peer:
        await compare("put", lambda: trivet.put("k", DOCUMENT), lambda: peer.set("k", json.dumps(DOCUMENT)))
        await compare("get", lambda: trivet.get("k"), lambda: json.loads(peer.get("k")))
    async with AsyncClient() as async_trivet, redis.asyncio.from_url(url) as async_peer:

        async def get() -> object:
            return json.loads(await async_peer.get("k"))

        await compare("put, asyncio", lambda: async_trivet.put("k", DOCUMENT), lambda: async_peer.set("k", json.dumps(DOCUMENT)), awaited=True)
        await compare("get, asyncio", lambda: async_trivet.get("k"), get, awaited=True)


asyncio.run(main())
