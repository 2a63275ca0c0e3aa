import threading
from collections.abc import Callable
from time import monotonic

from ._errors import TrivetError
from ._member import spawn


def keep_alive(
    ttl: float, since: float, renew: Callable[[float], object], stop: threading.Event, lost: Callable[[], None], overdue: Callable[[], None]
) -> None:
    """Starts to renew a lock or a job three times per TTL. One that may have been granted long ago is renewed first.

    `since` is when the request that acquired it was sent: it cannot expire earlier than a TTL after that. `renew` takes a timeout.
    `lost` is called if the cluster says so, and `overdue` while it may have expired, from a tenth of the TTL before that.
    """

    def once(timeout: float) -> None:
        nonlocal since
        sent = monotonic()
        renew(timeout)
        since = sent

    def run() -> None:
        while not stop.wait(since + ttl / 3 - monotonic()):
            left = since + ttl * 0.9 - monotonic()
            if left <= 0:
                overdue()
            try:
                once(left if left > 0 else ttl / 2)
            except TrivetError as error:
                if error.code in ("guard_failed", "job_lost", "closed"):
                    lost()
                    return
                if error.code != "unavailable":
                    stop.wait(min(ttl / 20, 0.5))

    if monotonic() - since > ttl / 3:
        once(ttl * 0.9)
    spawn(run)
