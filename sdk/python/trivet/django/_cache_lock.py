"""The result of `cache.lock`, which has the methods of django-redis's locks."""

import json
import math
import os
import secrets
import threading
import time
from types import SimpleNamespace

from .._runtime import run
from ._cache_keys import Key
from ._clients import Operation, expiring, missing
from ._entries import Entries


class LockError(ValueError):
    """A lock was not acquired in time, or was used without being held."""


class LockNotOwnedError(LockError):
    """A lock has expired or was deleted while its holder was still working."""


class CacheLock:
    """A key of the cache that holds a random token. It is not renewed, and never evicted.

    Its timeout pauses during an outage, in which its holder can neither extend nor release it.

    Unlike the locks of `Client`, it needs no permission beyond the cache's prefix.
    """

    def __init__(
        self,
        entries: Entries,
        key: str,
        *,
        timeout: float | None,
        sleep: float,
        blocking: bool,
        blocking_timeout: float | None,
        thread_local: bool,
    ) -> None:
        self.timeout = timeout or None
        self.sleep = sleep
        self.blocking = blocking
        self.blocking_timeout = blocking_timeout
        self._entries = entries
        self._key = key
        self._holder = threading.local() if thread_local else SimpleNamespace()

    def acquire(
        self, sleep: float | None = None, blocking: bool | None = None, blocking_timeout: float | None = None
    ) -> bool:
        """Reports whether the lock was acquired. The arguments override those of `cache.lock`."""
        sleep = self.sleep if sleep is None else sleep
        blocking = self.blocking if blocking is None else blocking
        blocking_timeout = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        deadline = math.inf if blocking_timeout is None else time.monotonic() + blocking_timeout
        token = json.dumps(secrets.token_hex(16))
        put: Operation = {"op": "put", "key": self._key, "value": token, "ttl_pauses": self.timeout is not None}
        put = expiring(put, self.timeout)
        while not run(self._entries.trivet.txn(if_=[missing(self._key)], then=[put])).succeeded:
            if not blocking or time.monotonic() + sleep > deadline:
                return False
            time.sleep(sleep)
        self._holder.token, self._holder.pid = token, os.getpid()
        return True

    def release(self) -> None:
        self._apply_if_owned({"op": "delete", "key": self._key})

    def locked(self) -> bool:
        """Reports whether anyone holds the lock."""
        return run(self._entries.trivet.get_bytes(self._key)) is not None

    def owned(self) -> bool:
        """Reports whether the caller holds the lock."""
        token = self._token()
        return token is not None and run(self._entries.trivet.get_bytes(self._key)) == token.encode()

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Adds seconds to the time left, or replaces it."""
        if self.timeout is None:
            raise LockError("a lock without a timeout cannot be extended")
        left = 0 if replace_ttl else run(self._entries.remaining(Key(self._key)))
        self._apply_if_owned(expiring({"op": "touch", "key": self._key}, left + additional_time))
        return True

    def reacquire(self) -> bool:
        """Restarts the timeout."""
        return self.extend(self.timeout or 0, replace_ttl=True)

    def __enter__(self) -> "CacheLock":
        if not self.acquire():
            raise LockError("the lock is held, and was not released in time")
        return self

    def __exit__(self, *_: object) -> None:
        # A forked child leaves the block too, but does not hold the lock.
        if self._token() is None or self._holder.pid == os.getpid():
            self.release()

    def _token(self) -> str | None:
        return getattr(self._holder, "token", None)

    def _apply_if_owned(self, op: Operation) -> None:
        token = self._token()
        if token is None:
            raise LockError("the lock has not been acquired")
        owned = {"key": self._key, "target": "value", "op": "==", "value": token}
        if not run(self._entries.trivet.txn(if_=[owned], then=[op])).succeeded:
            raise LockNotOwnedError("the lock has expired or was deleted, so another process may have held it")
