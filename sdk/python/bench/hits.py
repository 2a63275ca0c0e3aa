"""Measures the hit rate of a full cache, on Trivet's backend and on django-redis with `allkeys-lru`.

`make sdk-check ARGS=bench-hits` runs it, in about three minutes. It needs `trivet` and `redis-server` in the PATH.
"""

import hashlib
import itertools
import multiprocessing
import random
import statistics
import time

import redis
from cache import redis_server, trivet_server
from django.conf import settings
from django_redis.cache import RedisCache

from trivet import Client
from trivet.django.cache import TrivetCache

RUNS, OBJECTS, ZIPF_EXPONENT = 3, 25_000, 0.9
BATCH, WARM_UP_BATCHES, MEASURED_BATCHES = 25, 2000, 1200
BATCH_SECONDS = 0.05  # Redis records the time of use in whole seconds, so the cache must not turn over faster
QUOTA_BYTES = 16 * 2**20


def value(number: int, draw: random.Random) -> dict[str, int]:
    """Returns the names and sizes of an object's entries."""
    return {f"value:{number}": min(int(draw.lognormvariate(7, 1.8)), 500_000)}


def page(number: int, draw: random.Random) -> dict[str, int]:
    """Django's cache_page stores a small entry for the headers that a page varies by, and needs both for a hit."""
    digest = hashlib.md5(b"%d" % number).hexdigest()
    return {
        f"views.decorators.cache.cache_header..{digest}.en-us.UTC": 0,
        f"views.decorators.cache.cache_page..GET.{digest}.{digest}.en-us.UTC": int(draw.lognormvariate(9.4, 0.7)),
    }


LOADS = {"values": value, "pages": page}


def measure(load: str, seed: int) -> list[tuple[float, float]]:
    """Returns the hit rates of Trivet and Redis, by reads and by bytes. Both get the same reads at the same time."""
    draw = random.Random(seed)
    objects = [LOADS[load](number, draw) for number in range(OBJECTS)]
    weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, OBJECTS + 1)))
    with trivet_server(load) as (endpoint, _), redis_server(load) as (url, _), Client(endpoint) as client:
        caches, server = [TrivetCache(endpoint, {}), RedisCache(url, {})], redis.Redis.from_url(url)
        client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": QUOTA_BYTES})
        empty_bytes = server.info("memory")["used_memory"]
        reads: list[list[tuple[bool, int]]] = [[], []]
        for batch in range(WARM_UP_BATCHES + MEASURED_BATCHES):
            end = time.monotonic() + BATCH_SECONDS
            if batch % 100 == 0:  # Redis also gets the memory that Trivet needs beyond the quota
                reserved_bytes = client.request("GET", "/v1/status")["reserved_bytes"]
                server.config_set("maxmemory", empty_bytes + QUOTA_BYTES + reserved_bytes)
            wanted = draw.choices(objects, cum_weights=weights, k=BATCH)
            for cache, outcomes in zip(caches, reads, strict=True):
                found = cache.get_many({name for entries in wanted for name in entries}).keys()
                missed = [entries for entries in wanted if not entries.keys() <= found]
                cache.set_many({name: bytes(size) for entries in missed for name, size in entries.items()}, None)
                if batch >= WARM_UP_BATCHES:
                    outcomes += [(entries not in missed, sum(entries.values())) for entries in wanted]
            time.sleep(max(0, end - time.monotonic()))
    return [hit_rates(outcomes) for outcomes in reads]


def hit_rates(reads: list[tuple[bool, int]]) -> tuple[float, float]:
    hits = [size for is_hit, size in reads if is_hit]
    return len(hits) / len(reads), sum(hits) / sum(size for _, size in reads)


def main() -> None:
    settings.configure(TRIVET={"timeout": 60})
    with multiprocessing.get_context("fork").Pool(RUNS * len(LOADS)) as pool:
        results = {load: pool.starmap_async(measure, [(load, seed) for seed in range(RUNS)], 1) for load in LOADS}
        pool.close()
        pool.join()  # even if a run fails, so that the others stop their servers
        for load, runs in results.items():
            for name, rates in zip(("Trivet", "Redis"), zip(*runs.get(), strict=True), strict=True):
                by_reads, by_bytes = (
                    f"{statistics.median(r):.0%} (worst {min(r):.0%})" for r in zip(*rates, strict=True)
                )
                print(f"{load}, {name}: {by_reads} of reads, {by_bytes} of bytes")


if __name__ == "__main__":
    main()
