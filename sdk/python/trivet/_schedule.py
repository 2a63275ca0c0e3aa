"""Periodic jobs.

The clients of all languages follow this protocol, so that any mix of them enqueues one job per period.

The schedule's key has the start of the last period that was enqueued. It expires at a fixed time in the far future, so
its remaining time tells the member's clock. The clock of this process is never used.
"""

import math
from datetime import datetime, timezone
from time import monotonic
from typing import Any

from ._api import Api
from ._errors import CLOSED, TrivetError, log
from ._runtime import TICK, Flag
from ._values import Duration, escape, in_seconds

FAR = datetime(2200, 1, 1, tzinfo=timezone.utc)
FAR_MS = int(FAR.timestamp()) * 1000
MAX_SKEW_MS = 60_000  # a start that is further ahead than the next period was recorded by a wrong clock
LONGEST_SLEEP = 60.0
RETRY_AFTER = 1.0


def _last_start(item: dict[str, Any]) -> int:
    start = item.get("json")
    return start if type(start) is int else 0


class Schedule:
    """One call of `every`."""

    def __init__(self, api: Api, queue: str, period: Duration, stop: Flag | None) -> None:
        ms = in_seconds(period, "period") * 1000
        if not (1000 <= ms < math.inf and math.isclose(ms, round(ms), rel_tol=1e-12)):
            raise ValueError("the period must be a whole number of milliseconds, and at least a second")
        if not escape(queue) or "/" in queue:
            raise ValueError("the name of a queue must not be empty or have a slash")
        self._api, self._queue, self._key, self._period_ms = api, queue, f"schedules/{queue}", round(ms)
        self._stopped = stop.is_set if stop else lambda: False

    async def run(self) -> None:
        accepted = False
        while not self._stopped():
            try:
                due, accepted = await self._enqueue_if_due(), True
            except TrivetError as error:
                if self._stopped():
                    return
                if error.code == "closed" or (
                    not accepted and error.code in ("unauthenticated", "permission_denied", "bad_request", "bad_key")
                ):
                    raise
                log.warning("queue %s: scheduling failed; retrying: %s", self._queue, error)
                due = monotonic() + RETRY_AFTER
            while (left := due - monotonic()) > 0 and not self._stopped():
                if self._api.closed:
                    raise TrivetError(CLOSED.copy())
                await self._api.runtime.sleep(min(left, TICK))

    async def _enqueue_if_due(self) -> float:
        """Returns when to look again, on the monotonic clock."""
        item = await self._read()
        if "remaining_ms" not in item:
            await self._record(item, _last_start(item))
            item = await self._read()
        if "remaining_ms" not in item:
            raise TrivetError(
                {"code": "no_ttl", "detail": f"{self._key} has lost its expiry: another program may be writing it"}
            )
        read, now, last = monotonic(), FAR_MS - int(item["remaining_ms"]), _last_start(item)
        start = now - now % self._period_ms
        due = last < start or last > now + self._period_ms + MAX_SKEW_MS
        if due and not await self._record(item, start, {"op": "enqueue", "queue": self._queue, "json": start}):
            return read
        return read + min((start + self._period_ms - now) / 1000, LONGEST_SLEEP)

    async def _read(self) -> dict[str, Any]:
        body = {"then": [{"op": "get", "key": self._key}]}
        return dict(
            (await self._api.json("POST", "/v1/txn?values=json", None, body, repeatable=True, stop=self._stopped))[
                "results"
            ][0]
        )

    async def _record(self, item: dict[str, Any], start: int, *more: object) -> bool:
        unchanged = {"key": self._key, "target": "mod_revision", "op": "==", "number": item.get("mod_revision", 0)}
        body = {"if": [unchanged], "then": [{"op": "put", "key": self._key, "json": start, "expires_at": FAR}, *more]}
        return bool((await self._api.json("POST", "/v1/txn", None, body, stop=self._stopped))["succeeded"])
