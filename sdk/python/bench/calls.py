"""Prints rows of further calls over TLS, beside redis-py. `make sdk-check ARGS=bench-calls` starts the servers."""

import json
import os
import random
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis

from trivet import Client

ROUNDS, ROUND_SECONDS, CALLERS, PAGE = 3, 0.3, 16, 20
Call = Callable[[int], object]


def rate(call: Call) -> float:
    def caller(number: int) -> int:
        calls = 0
        while time.monotonic() < began + ROUND_SECONDS:
            call(number)
            calls += 1
        return calls

    with ThreadPoolExecutor(CALLERS) as threads:
        began = time.monotonic()
        return sum(threads.map(caller, range(CALLERS))) / (time.monotonic() - began)


def keys_of(caller: int) -> list[str]:
    return [f"py/{caller}/{i}" for i in range(PAGE)]


def key(caller: int) -> str:
    return f"py/{caller}/0"


def calls_of(trivet: Client, peer: redis.Redis, size: int) -> dict[str, tuple[Call, Call]]:
    """Stores documents of that many bytes, and returns each call of Trivet with its equivalent."""
    documents = [{"name": "x" * (size - 25), "caller": caller} for caller in range(CALLERS)]
    for caller, document in enumerate(documents):
        for each in keys_of(caller):
            trivet.put(each, document, ttl=3600)
            peer.pipeline().set(each, json.dumps(document)).zadd(f"py-index/{caller}", {each: 0}).execute()

    def get_all(keys: list[Any]) -> object:
        return [json.loads(text) for text in peer.mget(keys)]

    def change(c: int) -> object:
        return trivet.transaction(lambda tx: tx.put(key(c), tx.get(key(c)).value | {"at": random.random()}))

    def change_in_peer(c: int) -> None:
        with peer.pipeline() as pipeline:
            pipeline.watch(key(c))
            document = json.loads(pipeline.get(key(c))) | {"at": random.random()}
            pipeline.multi()
            pipeline.set(key(c), json.dumps(document)).execute()

    small: dict[str, tuple[Call, Call]] = {
        "touch": (lambda c: trivet.touch(key(c)), lambda c: peer.expire(key(c), 3600)),
        "enqueue": (lambda c: trivet.enqueue("py", documents[c]), lambda c: peer.lpush("py", json.dumps(documents[c]))),
        "lock": (
            lambda c: trivet.lock(f"py-{c}").release(),
            lambda c: (peer.set(f"py-lock/{c}", 1, ex=10, nx=True), peer.delete(f"py-lock/{c}")),
        ),
    }
    return (small if size == 100 else {}) | {
        "get": (lambda c: trivet.get(key(c)), lambda c: json.loads(peer.get(key(c)))),
        "put": (lambda c: trivet.put(key(c), documents[c]), lambda c: peer.set(key(c), json.dumps(documents[c]))),
        "list": (lambda c: list(trivet.list(f"py/{c}/")), lambda c: get_all(keys_of(c))),
        "query": (lambda c: trivet.query_page("py", equal=[c]), lambda c: get_all(peer.zrange(f"py-index/{c}", 0, -1))),
        "transaction": (change, change_in_peer),
    }


def main() -> None:
    """The systems take turns, so that other load affects both alike. The median leaves out the warm-up."""
    url = f"rediss://127.0.0.1:{os.environ['REDIS_TLS_PORT']}"
    with Client() as trivet, redis.from_url(url, ssl_ca_certs=os.environ["REDIS_CA"]) as peer:
        trivet.create_index("py", prefix="py/", fields=[{"field": "/caller", "type": "decimal"}])
        for label, size in {"100 B": 100, "100 KB": 100_000}.items():
            for name, systems in calls_of(trivet, peer, size).items():
                rates = [rate(call) for call in systems * ROUNDS]
                ours, theirs = statistics.median(rates[::2]), statistics.median(rates[1::2])
                print(
                    f"| Python, threads | {name}, {label} | {CALLERS} | {ours:.0f} | {theirs:.0f} | {ours / theirs:.2f} |",
                    flush=True,
                )


main()
