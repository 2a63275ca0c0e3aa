"""A service written against the Python client of release 0.11. If its output changes, correct the client or the server."""

import logging
import threading
from collections.abc import Callable
from datetime import datetime, timezone

from trivet import Client, Job, PermanentError, TrivetError


def refused(call: Callable[[], object]) -> None:
    try:
        call()
    except TrivetError as error:
        print(error.code, error.outcome)
    else:
        raise AssertionError("the call succeeded")


def read(client: Client, key: str) -> None:
    item = client.get(key)
    print(key, item and (item.value, item.version), client.get_bytes(key))


def use_keys(client: Client) -> None:
    past = datetime(2001, 1, 1, tzinfo=timezone.utc)
    for value in [None, True, 1.5, 2**64, "é", b"\xff", [1, {"at": past}]]:
        client.put("py/a?b c", value)
        read(client, "py/a?b c")
    written = client.put("py/doc", {"a": 1, "b": 2}, if_revision=0, ttl=3600)
    refused(lambda: client.put("py/doc", 1, if_revision=0))
    client.patch("py/doc", {"b": None, "c": 3}, if_revision=written.revision)
    print(client.touch("py/doc") is not None, client.add("py/n", 2).value)
    refused(lambda: client.add("py/n", max=2))
    result = client.txn(
        if_=[{"key": "py/doc", "target": "field", "field": "/a", "op": ">", "json": 1}],
        else_=[{"op": "patch", "key": "py/doc", "add": [{"field": "/a", "delta": 2}]}],
    )
    print(result.succeeded, result.results[0]["sums"], client.delete("py/n"), client.delete("py/n"))
    read(client, "py/doc")
    client.put("py/doc", 1, expires_at=past)
    read(client, "py/doc")


def use_index(client: Client) -> None:
    client.create_index("py", prefix="py/rows/", fields=[{"field": "/n", "type": "decimal"}], unique=True, strict=True)
    for n in range(4):
        client.put(f"py/rows/{n}", {"n": n})
    refused(lambda: client.put("py/rows/x", {"n": 1}))
    print([item.key for item in client.list("py/rows/", reverse=True, limit=3)])
    print([item.value for item in client.query("py", start_after=0, end_at=2)], client.query_page("py", count=True).count)


def use_watch_and_lock(client: Client) -> None:
    with client.watch(prefix="py/rows/") as updates, client.lock("py", ttl=600) as lock:
        print([item.key for item in next(updates).items])
        refused(lambda: client.lock("py"))
        client.txn(then=[{"op": "put", "key": "py/rows/9", "json": {"n": 9}}, {"op": "delete", "key": "py/rows/0"}], guard=lock)
        print([(type(event).__name__, event.key) for event in next(updates).events], lock.lost.is_set())
    refused(lambda: client.put("py/late", 1, guard=lock))


def use_queue(client: Client) -> None:
    stop = threading.Event()

    def handle(job: Job) -> None:
        print(job.value)
        if job.value == "bad":
            raise PermanentError("an expected failure")
        job.done([{"op": "add", "key": "py/done", "delta": 1}])
        if job.value == "last":
            stop.set()

    for value in ["first", "bad", "last"]:
        client.enqueue("py", value, group="g", unique=value)
    client.work("py", handle, stop=stop, concurrency=2)
    read(client, "py/done")
    print(client.request("GET", "/v1/queues/py")["dead"])


logging.getLogger("trivet").disabled = True
with Client(timeout=60) as shared:
    for use in [use_keys, use_index, use_watch_and_lock, use_queue]:
        use(shared)
