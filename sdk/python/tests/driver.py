"""Runs the commands of jepsen-lite/sdk, which describes them, with this client."""

import asyncio
import json
import math
import os
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from trivet import AsyncClient, Client, Snapshot, _router

if "DRIVER_SHUFFLES_ENDPOINTS" not in os.environ:
    _router.shuffled = list
client = Client(timeout=60)
state = {"mirror": {}, "changes": [], "snapshots": 0, "runs": {}, "updates": 0, "failures": []}
holdings = {}
finished, mutex = threading.Event(), threading.Lock()


def background(function):
    def run():
        try:
            function()
        except Exception as error:
            state["failures"].append(repr(error))

    threading.Thread(target=run, daemon=True).start()


def follow(prefix):
    for update in client.watch(prefix=prefix):
        with mutex:
            if isinstance(update, Snapshot):
                state["mirror"], state["snapshots"], items = {}, state["snapshots"] + 1, update.items
            else:
                state["changes"].append(update.revision)
                items = update.events
            state["mirror"].update({item.key: getattr(item, "mod_revision", 0) for item in items})


def handle(name, job):
    with mutex:
        state["runs"][job.id] = state["runs"].get(job.id, 0) + 1
    if job.value == "hold":
        holdings["job"] = job
        while not finished.wait(0.1):
            if job.canceled.is_set():
                raise RuntimeError("canceled")
    job.done([{"op": "add", "key": f"{name}/{job.value}", "delta": 1}])


def update(key, nested):
    inner = [key] if nested else []

    def change(n):
        with mutex:
            state["updates"] += 1
        if inner:
            update(inner.pop(), False)
        return (n or 0) + 1

    client.update(key, change)


async def close_after_adds(key: str, count: int) -> None:
    async with AsyncClient(timeout=60) as other:
        adds = asyncio.gather(*(other.add(key) for _ in range(count)))
        await asyncio.sleep(0)
    await adds


def describe(error: BaseException) -> dict[str, object]:
    return {"code": getattr(error, "code", None), "outcome": getattr(error, "outcome", None), "message": str(error)}


async def together(calls: list[dict[str, Any]]) -> list[object]:
    async def run(call: dict[str, Any]) -> None:
        timeout, cancel = (call[name] / 1000 if name in call else None for name in ("timeout_ms", "cancel_ms"))
        write = getattr(async_client, call["op"])(call["key"], call.get("value", 1), timeout=timeout, **call.get("options", {}))
        await (asyncio.wait_for(write, cancel) if cancel else write)

    return [error and describe(error) for error in await asyncio.gather(*map(run, calls), return_exceptions=True)]


def execute(op, key=None, value=None, timeout_ms=None, deadline_ms=None, ttl_ms=None, cancel_ms=None, count=None, calls=None):
    timeout = deadline_ms / 1000 - time.time() if deadline_ms else timeout_ms and timeout_ms / 1000
    match op:
        case "get":
            if not client.get(key, timeout=timeout):
                raise KeyError(key)
        case "put":
            client.put(key, value, timeout=timeout)
        case "bytes":
            client.get_bytes(key)
        case "touch":
            client.touch(key)
        case "update":
            update(key, value)
        case "add" if cancel_ms:
            asyncio.run_coroutine_threadsafe(asyncio.wait_for(async_client.add(key), cancel_ms / 1000), loop).result()
        case "add":
            client.add(key, timeout=timeout)
        case "together":
            return {"errors": asyncio.run_coroutine_threadsafe(together(calls), loop).result()}
        case "enqueue":
            client.enqueue(key, "jobs")
        case "lock":
            client.lock(key, wait=math.inf, ttl=60).release()
        case "hold":
            background(lambda: follow(f"{key}/"))
            holdings["lock"] = client.lock(key, ttl=ttl_ms / 1000)
            client.enqueue(key, "hold", group="held")
            background(lambda: client.work(key, lambda job: handle(key, job), concurrency=4, visibility=ttl_ms / 1000))
        case "resolve":
            socket.getaddrinfo = lambda _, port, **__: time.sleep(0.01) or [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (value, port))]
        case "close":
            asyncio.run(close_after_adds(key, count))
        case "finish":
            finished.set()
            client.put(f"{key}/guarded", 1, guard=holdings["lock"])
        case "state":
            job, lost = holdings.get("job"), holdings["lock"].lost.is_set()
            return {**state, "lock_lost": lost, "job_started": bool(job), "job_canceled": bool(job and job.canceled.is_set())}


def respond(command):
    response = {"id": command.pop("id")}
    try:
        response["state"] = execute(**command)
    except Exception as error:
        response["error"] = describe(error)
    with mutex:
        print(json.dumps(response), flush=True)


async_client, loop = AsyncClient(timeout=60), asyncio.new_event_loop()
background(loop.run_forever)
threads = ThreadPoolExecutor(512)
for line in sys.stdin:
    threads.submit(respond, json.loads(line))
os._exit(0)
