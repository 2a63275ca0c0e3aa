"""Measures `cache.set` in a full cache of 64 MiB, on Trivet's backend and on django-redis.

`make sdk-check ARGS=bench-cache` runs it. Arguments name other commits, whose backends are measured too.
It needs `trivet` and `redis-server` in the PATH, and starts one of each.
"""

import contextlib
import json
import logging
import multiprocessing
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import redis
from django.conf import settings
from django.core.cache import cache

from trivet.django.cache import TrivetCache
from trivet.testing import start_server

ROOT = Path(__file__).resolve().parents[3]
RUNS, WORKERS, WRITES = 3, 50, 20
QUOTA_BYTES = 64 * 2**20
LOADS = {"60 B": ("profile:", 60), "100 KB": ("views.decorators.cache.cache_page.", 100_000)}
FORK = multiprocessing.get_context("fork")
BARRIER = FORK.Barrier(WORKERS)


def work(load: str) -> tuple[list[float], int]:
    """Returns the seconds that each write took, and how many writes raised an error."""
    name, size = LOADS[load]
    value, seconds, errors = os.urandom(size), [], 0
    cache.set("warm-up", 1, 1)
    BARRIER.wait(120)
    for _ in range(WRITES):
        began = time.perf_counter()
        try:
            cache.set(name + uuid.uuid4().hex, value, 3600)
        except Exception:
            errors += 1
        seconds.append(time.perf_counter() - began)
    return seconds, errors


def measure(backend: str, location: str, load: str) -> None:
    """Runs in a process of its own, whose PYTHONPATH selects the release of Trivet's backend."""
    logging.disable()
    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": location}})
    with FORK.Pool(WORKERS) as pool:
        results = pool.map(work, [load] * WORKERS, 1)
    percentiles = statistics.quantiles([s for seconds, _ in results for s in seconds], n=100)
    print(json.dumps([1000 * percentiles[49], 1000 * percentiles[98], sum(errors for _, errors in results)]))


def entries(load: str, count: int) -> dict[str, bytes]:
    name, size = LOADS[load]
    return {name + uuid.uuid4().hex: bytes(size) for _ in range(min(count, 500, 2**20 // size))}


@contextlib.contextmanager
def trivet_server(load: str) -> Iterator[tuple[str, Callable[[], None]]]:
    """Yields a location, and a function that fills the cache there."""

    def fill() -> None:
        def room_bytes() -> int:
            return QUOTA_BYTES - server.client.request("GET", "/v1/quotas")["quotas"][0]["used_bytes"]

        while count := room_bytes() // (LOADS[load][1] + 256):
            TrivetCache(server.endpoint, {}).set_many(entries(load, count), 3600)

    with start_server() as server:
        server.client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": QUOTA_BYTES})
        yield server.endpoint, fill


@contextlib.contextmanager
def redis_server(load: str) -> Iterator[tuple[str, Callable[[], None]]]:
    def fill() -> None:
        evicted = client.info("stats")["evicted_keys"]
        while client.info("stats")["evicted_keys"] == evicted:
            client.mset(entries(load, 500))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    options = f"--bind 127.0.0.1 --port {port} --maxmemory {QUOTA_BYTES} --maxmemory-policy allkeys-lru"
    with subprocess.Popen(["redis-server", *options.split(), "--save", ""], stdout=subprocess.PIPE) as server:
        try:
            next(line for line in server.stdout or () if b"Ready to accept connections" in line)
            client = redis.Redis(host="127.0.0.1", port=port)
            yield f"redis://127.0.0.1:{port}", fill
        finally:
            server.terminate()


def compare(load: str, sources: dict[str, Path]) -> None:
    """The systems take turns, so that other work on the machine affects them alike."""
    with trivet_server(load) as on_trivet, redis_server(load) as on_redis:
        systems = {name: ("trivet.django.cache.TrivetCache", *on_trivet, source) for name, source in sources.items()}
        systems["django-redis"] = ("django_redis.cache.RedisCache", *on_redis, ROOT)
        runs: dict[str, list[list[float]]] = {name: [] for name in systems}
        for _ in range(RUNS):
            for name, (backend, location, fill, source) in systems.items():
                fill()
                command = [sys.executable, __file__, "--measure", backend, location, load]
                environment = {**os.environ, "PYTHONPATH": str(source / "sdk/python")}
                runs[name].append(json.loads(subprocess.check_output(command, env=environment)))
    for name, results in runs.items():
        p50, p99, errors = zip(*results, strict=True)
        print(
            f"set of {load}, {name}: p50 {statistics.median(p50):.0f} ms (worst run {max(p50):.0f}), "
            f"p99 {statistics.median(p99):.0f} ms (worst run {max(p99):.0f}), {sum(errors)} errors",
            flush=True,
        )


def main(commits: list[str]) -> None:
    settings.configure(TRIVET={"timeout": 60})
    with tempfile.TemporaryDirectory() as directory:
        sources = {"Trivet": ROOT}
        for commit in commits:
            source = sources[f"Trivet at {commit}"] = Path(directory, str(len(sources)))
            source.mkdir()
            archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, "sdk/python/trivet"])
            subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        for load in LOADS:
            compare(load, sources)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        measure(*sys.argv[2:])
    else:
        main(sys.argv[1:])
