import asyncio
import math
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine
from time import monotonic
from typing import Any, ClassVar, Generic, overload

from ._api import Api
from ._arguments import escape_name
from ._errors import TrivetError, log
from ._operation import TXN
from ._runtime import E, Flag, T, run
from ._transaction import Transaction
from ._tx import AsyncTx, BaseTx, Tx
from ._tx_state import TxState
from ._values import Objects, TxnResult, escape, operations, present, value_of

EXIT_TIME = 3.0  # how long a canceled handler has to return, and its outcome then has to commit at shutdown


class Source:
    """The queue of a worker's jobs. `ending` is set when the worker stops waiting for their outcomes."""

    def __init__(self, api: Api, queue: str, ending: Flag) -> None:
        self.api, self.queue, self.ending, self.path = api, queue, ending, f"/v1/queues/{escape_name('queue', queue)}"
        self._pid = os.getpid()

    @property
    def inherited(self) -> bool:
        """Reports whether this is a forked child of the worker's process. Tasks and greenlets survive a fork, but the jobs stay the parent's."""
        return os.getpid() != self._pid

    def gives_up(self) -> Callable[[], bool]:
        """Returns when to stop a call that begins now. An event loop that ends cancels the job and the worker in any order."""
        earliest = monotonic() + EXIT_TIME
        return lambda: self.ending.is_set() and monotonic() > earliest


class BaseJob(Generic[E]):
    _tx_type: ClassVar[type[BaseTx]]

    def __init__(self, source: Source, raw: dict[str, Any]) -> None:
        self.id: str = raw["id"]
        self.value: Any = value_of(raw)
        self.attempt: int = raw["attempt"]
        self.group: str | None = raw.get("group")
        self.canceled: E = source.api.runtime.event()
        """Set at the job's timeout, at the end of the shutdown's grace period, or when the job is lost.

        From then on, only `done` acknowledges the job.
        """
        self._source, self._receipt, self._path = source, raw["receipt"], f"{source.path}/jobs/{escape(self.id)}"
        self._is_suspect: bool = raw.get("suspect", False)
        self._received, self._finished = monotonic(), source.api.runtime.event()
        self._ended = self._acknowledging = self._interrupted = self._delayed = self._unawaited = False

    async def _done(self, work: Objects | Callable[[Any], object]) -> Any:
        def body(state: TxState) -> Awaitable[object]:
            assert callable(work)
            return self._source.api.runtime.result(work(self._tx_type(state)))

        source = self._source
        try:
            self._unawaited = True  # a handler that returns before the commit has not waited for it
            if callable(work):
                return await Transaction(source.api, body, commit=self._commit, stop=source.ending.is_set).run(math.inf)
            result = await self._commit({"then": operations(work)})
            return TxnResult(True, result["revision"], result["results"][:-1])
        finally:
            self._unawaited = False

    async def _commit(self, txn: dict[str, Any]) -> Any:
        source = self._source
        body = txn | {"then": [*txn["then"], self._ack()]}
        try:
            self._acknowledging = True
            result = await source.api.json("POST", "/v1/txn", {"values": "json"}, body, operation=TXN, timeout=math.inf, stop=source.ending.is_set)
            if result["succeeded"]:
                self._ended = True
            elif self.canceled.is_set():  # nothing else limits the conflicts
                raise TrivetError({"code": "aborted", "detail": "the job was canceled, and its transaction has conflicted"})
            return result
        finally:
            self._acknowledging = self._ended

    def _ack(self) -> dict[str, str]:
        return {"op": "ack", "queue": self._source.queue, "id": self.id, "receipt": self._receipt}

    async def _done_and_receive(self, wanted: object) -> tuple[TrivetError | None, list[dict[str, Any]]]:
        """Acknowledges the job, and receives others in the same commit. Returns the error of the former, and the jobs of the latter.

        The cluster may have no room to cache the jobs. The receive then fails, and a poll takes over, which needs none.
        """
        source, self._acknowledging = self._source, True
        receive = (f"{source.path}/receive", wanted, ("receive", {"queue": source.queue}))
        acknowledged, received = await source.api.together([("/v1/txn", {"then": [self._ack()]}, TXN), receive], source.gives_up())
        error = acknowledged if isinstance(acknowledged, TrivetError) else None
        self._acknowledging = self._ended = error is None
        return error, [] if isinstance(received, TrivetError) else received["jobs"]  # the next poll reports an error, if it lasts

    def _interrupt(self) -> None:
        """Cancels the handler for a reason that is not the job's fault."""
        if not (self._acknowledging or self.canceled.is_set()):
            self._interrupted = True
            self.canceled.set()

    def _overdue(self, outage: bool) -> None:
        """Cancels a job that another worker may get. A handler that blocks the process would do so in every attempt, so that attempt counts."""
        if not self.canceled.is_set():
            self._delayed = not outage
            self._interrupt()

    async def _extend(self, timeout: float) -> None:
        path, body = f"{self._path}/extend", {"receipt": self._receipt}
        await self._source.api.send("POST", path, None, body, repeatable=True, timeout=timeout, urgent=True, stop=self._finished.is_set)

    async def _release(self, *, cleanup: bool = False, **how: object) -> None:
        if self._source.inherited:
            return
        ending, body = self._source.ending, present(receipt=self._receipt, **how)
        timeout, stop = EXIT_TIME if ending.is_set() else math.inf, self._source.gives_up()
        try:
            operation = ("nack", {"queue": self._source.queue, "id": self.id})
            await self._source.api.json("POST", f"{self._path}/nack", None, body, operation=operation, timeout=timeout, stop=stop, cleanup=cleanup)
        except TrivetError as error:
            if error.code != "job_lost":
                log.warning("queue %s: job %s was not released, and waits for its visibility timeout: %s", self._source.queue, self.id, error)


class Job(BaseJob[threading.Event]):
    """One delivery of a job. `attempt` counts from 1."""

    _tx_type = Tx

    @overload
    def done(self, ops: Callable[[Tx], T]) -> T: ...
    @overload
    def done(self, ops: Objects = ()) -> TxnResult: ...
    def done(self, ops: Objects | Callable[[Tx], object] = ()) -> Any:
        """Runs a function as `transaction` does, and acknowledges the job in its commit, so that its writes apply at most once per job.

        It also takes a list of the API's operations instead. It outlasts outages.
        """
        return run(self._done(ops))


class AsyncJob(BaseJob[asyncio.Event]):
    """A `Job` of an `AsyncClient`. When `canceled` is set, the handler's task is canceled too."""

    _tx_type = AsyncTx

    @overload
    def done(self, ops: Callable[[AsyncTx], Awaitable[T] | T]) -> Coroutine[Any, Any, T]: ...
    @overload
    def done(self, ops: Objects = ()) -> Coroutine[Any, Any, TxnResult]: ...
    def done(self, ops: Objects | Callable[[AsyncTx], object] = ()) -> Coroutine[Any, Any, Any]:
        """Like `Job.done`. If it is not awaited, the attempt fails, so that the job is not acknowledged without its operations."""
        self._unawaited = True
        return self._done(ops)
