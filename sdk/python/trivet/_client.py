import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from inspect import iscoroutinefunction
from typing import Any, cast

from ._calls import BaseClient, Calls, Guard
from ._conditions import OMITTED
from ._job import AsyncJob, Job
from ._lock import Acquisition, AsyncLock, Lock, PendingLock
from ._once import Once
from ._pages import of_index, of_prefix
from ._runtime import TASKS, THREADS, Flag, T, blocking, run
from ._schedule import Schedule
from ._tx import AsyncTx, Tx
from ._values import Duration, Item, in_seconds
from ._watch import AsyncWatch, Watch
from ._where import Condition
from ._worker import Worker

_WORK_TIMES = ("visibility", "job_timeout", "grace", "backoff", "max_backoff")


class Client(BaseClient):
    """A client of a Trivet cluster. Threads may share it, and it survives a fork.

    Reads are linearizable unless they have a `max_staleness`, and each write is applied at most once.

    Settings that are left out come from the environment variables of the CLI. `timeout` limits a call, including its retries.
    A write with a `guard` is applied only while that lock is held, and one with `if_revision` only if the key has that
    `mod_revision`. With `decimals`, fractions are read as `Decimal` instead of `float`.
    A `guard` may also be the value of a pool's `Trivet-Owner` header. For 10 minutes, a write that is repeated with the same
    `idempotency_key` returns its first result, in any process whose token has the same name. Calls raise `TrivetError`.

    Two hooks run in the caller's context. `on_call` gets a `CallInfo` after each request, except those of watches. `traceparent`
    returns the W3C header of that name for a request, or None.
    """

    _runtime = THREADS
    _tx_type = Tx

    get = blocking(Calls.get)
    get_many = blocking(Calls.get_many)
    get_bytes = blocking(Calls.get_bytes)
    count = blocking(Calls.count)
    put = blocking(Calls.put)
    update = blocking(Calls.update)
    update_many = blocking(Calls.update_many)
    update_once = blocking(Calls.update_once)
    patch = blocking(Calls.patch)
    patch_all = blocking(Calls.patch_all)
    delete = blocking(Calls.delete)
    delete_all = blocking(Calls.delete_all)
    add = blocking(Calls.add)
    touch = blocking(Calls.touch)
    txn = blocking(Calls.txn)
    create_index = blocking(Calls.create_index)
    query_page = blocking(Calls.query_page)
    enqueue = blocking(Calls.enqueue)
    cancel_job = blocking(Calls.cancel_job)
    request = blocking(Calls.request)
    close = blocking(Calls.close)

    def transaction(self, fn: Callable[[Tx], T], *, once: Once = OMITTED, guard: Guard = OMITTED, timeout: Duration | None = None) -> T:
        """Runs a function as a serializable transaction, and returns its result.

        The writes that it makes through its `Tx` commit together, and only if nothing that it has read through it has changed. Otherwise it
        runs again, so it must have no other effects. If it raises, nothing is written, and its error is passed on unless its reads were
        inconsistent. It must not write what it has read through the client. The timeout includes its time.

        With `once`, the result is recorded together with the writes, and returned as decoded from its JSON. While the record exists, any
        client returns that result without calling the function.
        """
        return cast(T, run(self._transaction(fn, once, guard, timeout)))

    def list(
        self,
        prefix: str,
        *,
        where: Sequence[Condition] = OMITTED,
        after: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        revision: int | None = None,
        max_staleness: Duration | None = None,
        timeout: Duration | None = None,
    ) -> Iterator[Item]:
        """Iterates over the keys with a prefix, in byte order. Each page reads the current state, or that of `revision`.

        With `where`, such as `[("/stock", ">", 0)]`, it yields only the documents that meet all the conditions.
        """
        return iter(of_prefix(self, prefix, where, after, reverse, limit, revision, max_staleness, timeout))

    def query(self, index: str, *, limit: int | None = None, after: str | None = None, **query: Any) -> Iterator[Item]:
        """Iterates over an index's matches, with the conditions of `query_page`. Each page reads the current state."""
        return iter(of_index(self, index, after, limit, query))

    def watch(self, *, key: str | None = None, prefix: str | None = None, after: int | None = None) -> Watch:
        """Yields a snapshot, and then every change once and in order, through any outage.

        If changes are no longer retained, it yields a new snapshot. With `after`, it starts with the changes after that
        revision, and fails with `compacted` instead.
        """
        return Watch(self._api, key, prefix, after)

    def lock(self, name: str, *, ttl: Duration = 10, wait: Duration = 0, owner: str | None = None, timeout: Duration | None = None) -> Lock:
        """Acquires a lock, or fails with `locked` after `wait`, which may be `math.inf`."""
        lock = Lock(self._api, name)
        run(Acquisition(lock, ttl, wait, owner, timeout).run())
        return lock

    def work(
        self,
        queue: str,
        handler: Callable[[Job], object],
        *,
        stop: threading.Event | None = None,
        concurrency: int = 1,
        max_attempts: int = 25,
        visibility: Duration = 30,
        job_timeout: Duration = 1800,
        grace: Duration = 20,
        backoff: Duration = 1,
        max_backoff: Duration = 3600,
        ordered: bool = False,
    ) -> None:
        """Calls the handler for each job, in a thread of its own, until `stop` is set.

        A job is acknowledged if the handler returns. It is retried if the handler raises, or if the job was canceled and the handler has
        not called `done`. Failures go to the logger `trivet`. This call fails if the client is closed, if its first receive is refused,
        or if its token is denied for a minute.
        """
        if iscoroutinefunction(handler):
            raise TypeError("the handler must be a plain function: use AsyncClient for a coroutine function")
        visibility, job_timeout, grace, backoff, max_backoff = map(in_seconds, (visibility, job_timeout, grace, backoff, max_backoff), _WORK_TIMES)
        work = Worker(self._api, Job, queue, handler, stop, concurrency, max_attempts, visibility, job_timeout, grace, backoff, max_backoff, ordered)
        run(work.run())

    def every(self, queue: str, period: Duration, *, stop: threading.Event | None = None) -> None:
        """Enqueues one job per period, however many processes call it, until `stop` is set.

        Periods are aligned to the Unix epoch, by the cluster's clock. A job's value is the start of its period, in Unix milliseconds.
        The current period is enqueued at once, and those that pass entirely in an outage are skipped. Failures go to the logger
        `trivet`. This call fails if the client is closed, or if its first round is refused.
        """
        run(Schedule(self._api, queue, period, stop).run())

    def __enter__(self) -> "Client":
        self._reopen()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(Calls):
    """A `Client` for asyncio. It can be created before the event loop, and used in several. A canceled write may still be applied."""

    _runtime = TASKS
    _tx_type = AsyncTx
    aclose = Calls.close

    async def transaction(
        self, fn: Callable[[AsyncTx], Awaitable[T] | T], *, once: Once = OMITTED, guard: Guard = OMITTED, timeout: Duration | None = None
    ) -> T:
        """Like `Client.transaction`. The function must await its reads, and is canceled at the timeout."""
        return cast(T, await self._transaction(fn, once, guard, timeout))

    def list(
        self,
        prefix: str,
        *,
        where: Sequence[Condition] = OMITTED,
        after: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        revision: int | None = None,
        max_staleness: Duration | None = None,
        timeout: Duration | None = None,
    ) -> AsyncIterator[Item]:
        """Like `Client.list`."""
        return aiter(of_prefix(self, prefix, where, after, reverse, limit, revision, max_staleness, timeout))

    def query(self, index: str, *, limit: int | None = None, after: str | None = None, **query: Any) -> AsyncIterator[Item]:
        """Like `Client.query`."""
        return aiter(of_index(self, index, after, limit, query))

    def watch(self, *, key: str | None = None, prefix: str | None = None, after: int | None = None) -> AsyncWatch:
        """Like `Client.watch`."""
        return AsyncWatch(self._api, key, prefix, after)

    def lock(self, name: str, *, ttl: Duration = 10, wait: Duration = 0, owner: str | None = None, timeout: Duration | None = None) -> PendingLock:
        """Like `Client.lock`, for `async with` or `await`. If it is canceled, it leaves the queue and holds nothing."""

        async def acquire() -> AsyncLock:
            lock = AsyncLock(self._api, name)
            await Acquisition(lock, ttl, wait, owner, timeout).run()
            return lock

        return PendingLock(acquire())

    async def work(
        self,
        queue: str,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        stop: Flag | None = None,
        concurrency: int = 1,
        max_attempts: int = 25,
        visibility: Duration = 30,
        job_timeout: Duration = 1800,
        grace: Duration = 20,
        backoff: Duration = 1,
        max_backoff: Duration = 3600,
        ordered: bool = False,
    ) -> None:
        """Like `Client.work`, with a task for each handler. Canceling it cancels the handlers at once, and returns their jobs."""
        visibility, job_timeout, grace, backoff, max_backoff = map(in_seconds, (visibility, job_timeout, grace, backoff, max_backoff), _WORK_TIMES)
        await Worker(
            self._api, AsyncJob, queue, handler, stop, concurrency, max_attempts, visibility, job_timeout, grace, backoff, max_backoff, ordered
        ).run()

    async def every(self, queue: str, period: Duration, *, stop: Flag | None = None) -> None:
        """Like `Client.every`. Canceling it also stops it."""
        await Schedule(self._api, queue, period, stop).run()

    async def __aenter__(self) -> "AsyncClient":
        self._reopen()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
