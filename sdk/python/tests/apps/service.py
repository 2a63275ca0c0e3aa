"""The routes of the Django and Flask applications. Their servers import it, and then fork."""

import os
import threading
import time

from trivet import Client, Job, Snapshot

APP = os.environ["APP"]
trivet = Client(timeout=60)
trivet.put(f"{APP}/started", 1)


def await_finish() -> None:
    while not trivet.get("finish"):
        time.sleep(0.2)


def ready() -> None:
    pass


def write(id: str) -> None:
    trivet.put(f"{APP}/items/{id}", id)
    trivet.add(f"{APP}/count")


def lock() -> None:
    with trivet.lock(APP, ttl=15) as held:
        trivet.put(f"{APP}/locked", 1, guard=held)
        await_finish()
        trivet.put(f"{APP}/guarded", 1, guard=held)
        assert not held.lost.is_set()


def watch() -> list[str]:
    keys: list[str] = []
    with trivet.watch(prefix=f"{APP}/items/") as updates:
        while f"{APP}/items/end" not in keys:
            if isinstance(update := next(updates), Snapshot):
                trivet.put(f"{APP}/watching", 1)
            else:
                keys += [event.key for event in update.events]
    return keys


def job() -> None:
    stop = threading.Event()

    def handle(job: Job) -> None:
        trivet.add(f"{APP}/runs")
        await_finish()
        job.done([{"op": "add", "key": f"{APP}/done", "delta": 1}])
        stop.set()

    trivet.enqueue(APP, 1)
    trivet.work(APP, handle, stop=stop, visibility=15)


def serve(path: str) -> object:
    name, *arguments = path.split("/")
    return {"ready": ready, "write": write, "lock": lock, "watch": watch, "job": job}[name](*arguments)
