import contextlib
import threading
import uuid
from time import monotonic

import httpx

from ._api import Api
from ._errors import TrivetError, has_code
from ._renewal import keep_alive
from ._values import duration, escape, present

# An idempotency key identifies a place in the lock's queue for ten minutes.
LONGEST_WAIT = 300.0


class Lock:
    """A held lock, which is renewed until it is released. As a context manager, it is released at the end of the block."""

    def __init__(self, api: Api, name: str) -> None:
        self.name = name
        self.token = 0
        """The fencing token, which is greater than that of every earlier holder."""
        self.lost = threading.Event()
        """Set when the lock is released, or may be lost."""
        self._api, self._path = api, f"/v1/locks/{escape(name)}"

    def _acquire(self, ttl: float, wait: float, owner: str | None, timeout: float | None) -> None:
        def unused(response: httpx.Response) -> None:  # the request keeps its place after the caller has given up
            if self.lost.is_set():
                self._free(response.json()["token"])

        def renew(timeout: float) -> None:
            self._api.send("PUT", self._path, None, {"token": self.token}, repeatable=True, timeout=timeout, stop=self.lost)

        since, headers = monotonic(), {"idempotency-key": str(uuid.uuid4())}
        body = present(ttl=duration(ttl), wait=duration(wait), owner=owner)
        self.token = self._api.send("POST", self._path, None, body, headers=headers, wait=wait, timeout=timeout, unused=unused).json()["token"]
        keep_alive(ttl, since, renew, self.lost, self.lost.set, self.lost.set)

    def _free(self, token: int) -> None:
        with contextlib.suppress(TrivetError):
            self._api.send("DELETE", self._path, {"token": token}, repeatable=True)

    def release(self) -> None:
        """Never raises: a lock that cannot be released expires."""
        self.lost.set()
        if self.token:
            self._free(self.token)

    def __enter__(self) -> "Lock":
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


def acquire(api: Api, name: str, ttl: float, wait: float, owner: str | None, timeout: float | None) -> Lock:
    if not (ttl >= 1 and wait >= 0):
        raise ValueError("the TTL must be at least a second, and the wait must not be negative")
    end = monotonic() + wait
    while True:
        lock = Lock(api, name)
        try:
            lock._acquire(ttl, min(max(end - monotonic(), 0), LONGEST_WAIT), owner, timeout)
            return lock
        except BaseException as error:
            lock.release()
            if not has_code(error, "locked") or monotonic() >= end:
                raise
