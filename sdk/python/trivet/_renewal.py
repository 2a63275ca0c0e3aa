import os
from collections.abc import Awaitable, Callable
from time import monotonic

from ._errors import TrivetError
from ._runtime import RENEWING, E, Runtime


async def keep_alive(
    runtime: Runtime[E],
    ttl: float,
    since: float,
    renew: Callable[[float], Awaitable[object]],
    stop: E,
    lost: Callable[[], None],
    overdue: Callable[[bool], None],
) -> Callable[[], bool]:
    """Starts to renew a lock or a job three times per TTL. One that may have been granted long ago is renewed first.

    `since` is when the request that acquired it was sent: it cannot expire earlier than a TTL after that. `renew` takes a timeout.
    `lost` is called if the renewals end for any reason but `stop`, and `overdue` while it may have expired, from a tenth of the TTL
    before that. `overdue` is told whether a renewal has failed that had enough time: if not, the delay was this process's own.
    The result reports whether a whole TTL has passed without a renewal.
    """
    pid = os.getpid()  # tasks and greenlets survive a fork, but the child holds nothing

    async def once(timeout: float) -> None:
        nonlocal since
        sent = monotonic()
        await renew(timeout)
        since = sent

    async def run(outage: bool) -> None:
        RENEWING.set(True)
        try:
            while not await runtime.wait(stop, since + ttl / 3 - monotonic()) and os.getpid() == pid:
                left = since + ttl * 0.9 - monotonic()
                if left <= 0:
                    overdue(outage)
                try:
                    await once(left if left > 0 else ttl / 2)
                    outage = False
                except TrivetError as error:
                    if error.code in ("guard_failed", "job_lost", "closed"):
                        return
                    outage |= left > ttl / 3
                    if error.code != "unavailable":
                        await runtime.wait(stop, min(ttl / 20, 0.5))
        finally:
            if not stop.is_set():
                lost()

    if monotonic() - since > ttl / 3:
        await once(ttl * 0.9)
    slow = monotonic() - since > ttl / 2  # a slow first renewal can leave too little time for the next one
    runtime.spawn(lambda: run(slow))
    return lambda: monotonic() - since >= ttl
