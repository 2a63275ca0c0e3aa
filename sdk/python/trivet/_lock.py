"""Locks, and the wait for one.

A request keeps its place in the queue after its process is gone. So a wait consists of overlapping parts of about one TTL, each of
which `continues` the previous one: however many waiters crash, their places end together.
"""

import asyncio
import contextlib
import math
import os
import threading
from collections.abc import Callable, Coroutine, Generator
from time import monotonic
from typing import Any, Generic

from ._api import CLOSE_TIME, Api
from ._arguments import escape_name
from ._errors import CLOSED, TrivetError, has_code, log
from ._http import Response
from ._renewal import keep_alive
from ._runtime import E, run
from ._session import idempotency_key
from ._values import Duration, duration, in_seconds, present

SHORTEST_PART = 4.0
LONGEST_PART = 300.0  # an idempotency key identifies a place for ten minutes
BALANCED_PART = 10.0  # with one endpoint, only the next part reveals that a member hangs


class BaseLock(Generic[E]):
    def __init__(self, api: Api, name: str) -> None:
        self.name = name
        self.token = 0
        """The fencing token, which is greater than that of every earlier holder."""
        self.lost: E = api.runtime.event()
        """Set when the lock is released, or may be lost."""
        self._api, self._path, self._released = api, f"/v1/locks/{escape_name('lock', name)}", False
        self._expired: Callable[[], bool] = lambda: False
        self._pid = os.getpid()  # a forked child inherits this object, but not the lock or a place in its queue

    def _end(self) -> None:
        self.lost.set()
        self._api.process.held.discard(self.lost)

    async def _renew(self, timeout: float) -> None:
        await self._api.send("PUT", self._path, None, {"token": self.token}, repeatable=True, urgent=True, timeout=timeout, stop=self.lost.is_set)

    async def _free(self, token: int, timeout: float | None = None) -> bool | None:
        """Reports whether the token still held the lock, or None if that is unknown."""
        try:
            await self._api.send("DELETE", self._path, {"token": token}, repeatable=True, write=True, cleanup=True, timeout=timeout)
        except TrivetError as error:  # if the outcome is unknown, an earlier attempt of this call may have released it
            return False if (error.code, error.outcome) == ("guard_failed", "not_applied") else None
        return True

    async def _release(self, failed: bool = False) -> None:
        """If the block has `failed`, a loss is only logged, so that it does not replace the block's error."""
        if os.getpid() != self._pid:
            return
        # A process that was blocked or paused has not noticed its loss yet.
        first, noticed, was_held = not self._released, self.lost.is_set(), not self._expired()

        async def free() -> None:
            nonlocal was_held
            if (reported := await self._free(self.token)) is not None:
                was_held = reported

        self._released = True
        self._end()
        await self._api.runtime.finish(free)
        if first and (noticed or not was_held):
            detail = f"the lock {self.name} was lost, so another process may have held it"
            if not failed:
                raise TrivetError({"code": "lock_lost", "detail": detail})
            log.warning("%s", detail)


class Lock(BaseLock[threading.Event]):
    """A held lock, which is renewed until it is released. As a context manager, it is released at the end of the block.

    If the lock was lost, the block raises `lock_lost`, unless it has an error of its own.
    """

    def release(self) -> None:
        """Raises only `lock_lost`, if the lock was lost before this call. A lock that cannot be released expires.

        In a forked child, it does nothing.
        """
        run(self._release())

    def __enter__(self) -> "Lock":
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        run(self._release(failed=error_type is not None))


class AsyncLock(BaseLock[asyncio.Event]):
    """A `Lock` of an `AsyncClient`. A task renews it, so the event loop must keep running."""

    async def release(self) -> None:
        """Like `Lock.release`. It continues if its task is canceled."""
        await self._release()

    async def __aenter__(self) -> "AsyncLock":
        return self

    async def __aexit__(self, error_type: object, *_: object) -> None:
        await self._release(failed=error_type is not None)


class PendingLock(Coroutine[Any, Any, AsyncLock]):
    """A coroutine that acquires a lock, and that `async with` also accepts."""

    def __init__(self, coroutine: Coroutine[Any, Any, AsyncLock]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, AsyncLock]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> AsyncLock:
        self._lock = await self._coroutine
        return self._lock

    async def __aexit__(self, *error: object) -> None:
        await self._lock.__aexit__(*error)


class Acquisition:
    """One call of `lock`. If it fails or is canceled, it leaves the queue and releases what it was granted."""

    def __init__(self, lock: BaseLock[Any], ttl: Duration, wait: Duration, owner: str | None, timeout: Duration | None) -> None:
        self._lock, self._api, self._owner = lock, lock._api, owner
        self._ttl, self._timeout, self._end = in_seconds(ttl, "ttl"), self._api.timeout(timeout), monotonic() + in_seconds(wait, "wait")
        if not (1 <= self._ttl < math.inf and in_seconds(wait, "wait") >= 0):
            raise ValueError("ttl must be a finite number of seconds, at least 1, and wait must not be negative")
        self._part = min(max(self._ttl, SHORTEST_PART), LONGEST_PART if len(self._api.config.endpoints) > 1 else BALANCED_PART)
        self._keys: list[str] = []  # of the last two parts, which may have a place
        self._granted: list[int] = []  # tokens that abandoned attempts have returned
        self._over = False

    async def run(self) -> None:
        runtime, pending = self._api.runtime, self._api.process.pending
        try:
            pending.add(self)
            await self._acquire()
        except GeneratorExit:  # its event loop is gone
            raise
        except BaseException as error:
            self._lock.lost.set()
            if os.getpid() != self._lock._pid:
                raise
            if self._keys and has_code(error, "unavailable"):  # the caller's time is up
                runtime.spawn(self._leave)
            elif self._keys or self._lock.token:
                await runtime.finish(self._leave)
            raise
        finally:
            self._over = True
            self._free_strays()
            pending.discard(self)

    async def _acquire(self) -> None:
        lock, lost, since = self._lock, self._lock.lost, monotonic()
        while True:
            try:
                lock.token = await self._wait()
                if self._api.closed:
                    raise TrivetError(CLOSED.copy())
                lock._expired = await keep_alive(self._api.runtime, self._ttl, since, lock._renew, lost, lock._end, lambda _: lock._end())
                self._api.process.held.add(lost)
                return
            except TrivetError as error:
                if error.code in ("locked", "guard_failed"):  # the place has ended, or the lock expired before its grant was noticed
                    self._keys, lock.token = [], 0
                    if monotonic() >= self._end:
                        raise
                elif error.code != "continued":
                    raise

    async def _wait(self) -> int:
        """Sends the next part, and returns the token if the lock is granted."""
        previous, key = self._keys[-1] if self._keys else None, idempotency_key()
        left = max(self._end - monotonic(), 0.001 if previous else 0)
        wait, more = min(left, self._part), left > self._part
        self._keys = [*self._keys[-1:], key]
        try:
            return await self._request(
                key,
                previous,
                wait,
                timeout=self._timeout + min(left, LONGEST_PART) - wait,
                continued_at=monotonic() + wait / 2 if more else math.inf,
                stop=lambda: bool(self._granted),
            )
        except TrivetError as error:
            if error.code == "aborted":
                return self._granted.pop()
            if error.outcome == "not_applied":
                self._keys.pop()
            raise

    async def _request(self, key: str, continues: str | None, wait: float, **options: Any) -> int:
        body = present(ttl=duration(self._ttl), wait=duration(wait), owner=self._owner, continues=continues)
        options |= {"headers": {"idempotency-key": key}, "wait": wait, "unused": self._unused}
        return int((await self._api.json("POST", self._lock._path, None, body, **options))["token"])

    def _unused(self, response: Response) -> None:
        self._granted.append(self._api.decode(response.content)["token"])
        if self._over:
            self._free_strays()

    def _free_strays(self) -> None:
        async def free() -> None:
            for token in strays:
                await self._lock._free(token)

        if (strays := set(self._granted) - {self._lock.token}) and os.getpid() == self._lock._pid:
            with contextlib.suppress(RuntimeError):  # without a thread, it expires
                self._api.runtime.spawn(free)

    async def _leave(self) -> None:
        """Continues the wait for a millisecond, which ends it. That is repeated if it may have overtaken the part that it continues."""
        lock, deadline = self._lock, monotonic() + CLOSE_TIME
        if lock.token:
            await lock._free(lock.token, CLOSE_TIME)
            return
        settled = False
        while not settled and monotonic() < deadline:
            for key in reversed(self._keys):
                with contextlib.suppress(TrivetError):
                    token = await self._request(idempotency_key(), key, 0.001, cleanup=True, timeout=deadline - monotonic())
                    await lock._free(token, CLOSE_TIME)
            settled = await self._api.process.transport.settle(self._unused, 0.2)
            while self._granted:
                await lock._free(self._granted.pop(), deadline - monotonic())
