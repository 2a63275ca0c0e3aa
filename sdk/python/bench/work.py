"""Prints the seconds that one work of tools/bench/clients takes. The arguments are the endpoints, the work and a number."""

import json
import random
import sys
import time
from collections.abc import Callable

from redis import Redis

from trivet import Client, Condition

START = "2026-03-01T00:00:00Z"
CHEAP: Condition = ("/cents", "<", 10_000)


def measure(warm_up: int, times: int, call: Callable[[], object]) -> None:
    for _ in range(warm_up):
        call()
    began = time.perf_counter()
    for _ in range(times):
        call()
    print(time.perf_counter() - began)


def main(endpoints: str, work: str, n: int) -> None:
    if work == "redis":
        redis = Redis.from_url(endpoints)
        measure(1000, n, lambda: json.loads(redis.execute_command("GET", "zones")))
        return

    def customer() -> str:
        return f"c{random.randrange(n)}"

    def where() -> list[Condition]:
        return [("/customer", "==", customer()), ("/created", ">=", START)]

    with Client(endpoints, timeout=60) as trivet:
        works: dict[str, tuple[int, int, Callable[[], object]]] = {
            "positional": (
                1000,
                2000,
                lambda: trivet.query_page("customer", equal=[customer()], start=START, limit=20),
            ),
            "where": (1000, 2000, lambda: trivet.query_page("customer", where=where(), limit=20)),
            "count": (0, n, lambda: trivet.count("orders/", where=[("/status", "==", "paid"), CHEAP])),
            "patch_all": (0, 1, lambda: trivet.patch_all("orders/", {"turn": n}, where=[CHEAP])),
            "get": (1000, n, lambda: trivet.get("zones")),
            "bounded": (1000, n, lambda: trivet.get("zones", max_staleness=0.1)),
        }
        measure(*works[work])


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
