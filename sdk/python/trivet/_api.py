"""Encodes requests, batches and queues them, and gives writes an identity."""

import asyncio
import contextlib
import math
import os
import time
from collections.abc import Callable, Mapping
from functools import partial
from time import monotonic
from typing import Any, cast

from . import _session
from ._attempt import Call
from ._batch import Entry
from ._batcher import Batcher
from ._conceal import conceal_keys
from ._config import Config
from ._errors import CLOSED, UNSENT, TrivetError
from ._gate import Gate, Gates, Ticket
from ._hooks import Hooks
from ._http import Response
from ._json import decoder, encode
from ._operation import Operation, encode_operation
from ._runtime import TICK, Runtime
from ._session import MAX_RETAINED_BYTES, Session, Sessions, ends_session
from ._transport import Transport
from ._turns import Turns
from ._values import BINARY, Duration, duration, escape, in_seconds, staleness_ms

Parameters = Mapping[str, str | int | bool | None]
NO_BODY = object()
CLOSE_TIME = 2.0  # `close` waits for the next pending write or cleanup for a third of the timeout, within these bounds
LONGEST_CLOSE_TIME = 20.0
LARGE_RESULT_BYTES = 65536


def target(path: str, query: Parameters | None) -> str:
    for name, value in query.items() if query else ():
        if value is not None:
            path += f"{'&' if '?' in path else '?'}{escape(name)}={str(value).lower() if isinstance(value, bool) else escape(str(value))}"
    return path


class Process:
    """What a forked process must not share with its parent: connections, sessions and mutexes."""

    def __init__(self, config: Config, runtime: Runtime[Any]) -> None:
        self.transport = Transport(config, runtime)
        self.reads, self.writes = Gates(runtime), Gates(runtime)
        self.sessions = Sessions()
        self.turns = Turns(runtime)
        self.pending: set[object] = set()  # what `close` waits for
        self.held: set[Any] = set()  # the event `lost` of each lock that is held
        self.batchers: dict[str, Batcher] = {}

    def leave(self, gate: Gate, ticket: Ticket, canceled: bool = False) -> None:
        """Frees what a call holds. It may be repeated."""
        self.pending.discard(ticket)
        if ticket.entered:
            gate.leave(ticket, canceled)


class Api:
    def __init__(self, config: Config, runtime: Runtime[Any], decimals: bool, hooks: Hooks) -> None:
        self.config, self.runtime, self.decimals, self.decode = config, runtime, decimals, decoder(decimals)
        self.hooks, self.closed = hooks, False
        self.secret_keys = False  # if set, errors do not name keys
        self._processes: dict[int, Process] = {}

    @property
    def process(self) -> Process:
        """Returns the state of this process. A fork hook would not do: servers such as uWSGI fork in C, and run none."""
        pid = os.getpid()
        if not (process := self._processes.get(pid)):
            # setdefault is atomic, so all threads get the same state. A lock could have been held during the fork.
            process = self._processes.setdefault(pid, Process(self.config, self.runtime))
            for inherited in self._processes.copy().keys() - {pid}:
                self._processes.pop(inherited, None)
        return process

    def timeout(self, given: Duration | None) -> float:
        return self.config.timeout if given is None else in_seconds(given)

    async def send(self, method: str, path: str, query: Parameters | None = None, body: object = NO_BODY, **options: Any) -> Response:
        """Like `json`, but sends a request of its own, and returns the response."""
        response: Response = await self.json(method, path, query, body, raw=True, **options)
        return response

    async def together(self, writes: list[tuple[str, object, Operation]], stop: Callable[[], bool]) -> list[dict[str, Any] | TrivetError]:
        """Posts writes, each given by its path, body and operation, in one batch. Returns the document or the error of each.

        It continues until their outcomes are known or `stop` is true, even if its task is canceled.
        Only the first write waits for the end of an overload.
        """
        if self.closed:
            return [TrivetError(CLOSED.copy()) for _ in writes]
        process, began = self.process, monotonic()
        entries: list[Entry] = []
        for path, body, operation in writes:
            call = Call("POST", f"{path}?values=json", {"content-type": "application/json"}, encode(body), write=True, lasting=True)
            call.stop, call.avoidable = stop, bool(entries)
            self.hooks.trace(call)
            entries.append(Entry(call, encode_operation(operation, None, call) or b"", Ticket(began, math.inf)))
        if all(entry.operation for entry in entries):
            with contextlib.suppress(asyncio.CancelledError):
                await self._batcher(process, "writes").send_now(entries, process.writes.current())
        outcomes: list[dict[str, Any] | TrivetError] = []
        for entry in entries:
            try:
                if entry.problem:
                    raise TrivetError(entry.problem)
                outcome = entry.result or self.decode((await self._transmit(process, not entry.call.doubt, entry.call, math.inf)).content)
            except TrivetError as error:
                outcome = error
            self.hooks.report(entry.call, began, outcome if isinstance(outcome, TrivetError) else None)
            outcomes.append(outcome)
        return outcomes

    async def json(
        self,
        method: str,
        path: str,
        query: Parameters | None = None,
        body: object = NO_BODY,
        *,
        headers: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
        wait: float = 0,
        repeatable: bool = False,
        write: bool = False,
        urgent: bool = False,
        cleanup: bool = False,
        continued_at: float = math.inf,
        stop: Callable[[], bool] | None = None,
        unused: Callable[[Response], object] | None = None,
        label: str = "",
        operation: Operation | None = None,
        paged: bool = False,
        max_staleness: Duration | None = None,
        raw: bool = False,
    ) -> Any:
        """Sends a `Call`, and returns the document of its response. Header names are in lower case.

        A request that names its `operation` shares a batch with concurrent ones. A `cleanup` is urgent, and may start while the client
        closes. The `examined` of a `paged` call goes to the hook.

        Every call runs this, and most find a free slot and an idle connection. So it skips the steps that would do nothing.
        """
        if self.closed and not cleanup:
            raise TrivetError(CLOSED.copy())
        once = not repeatable and method not in ("GET", "HEAD")
        write, urgent, lasting = write or once, urgent or cleanup, cleanup or (once and not wait)
        call = Call(method, target(path, query) if query else path, {**headers} if headers else {}, b"", wait, write, urgent, lasting)
        if body is not NO_BODY:
            binary = isinstance(body, BINARY)
            call.body = bytes(cast(bytes, body)) if binary else encode(body)  # the caller may change it later
            call.headers.setdefault("content-type", "application/octet-stream" if binary else "application/json")
        if max_staleness is not None:
            call.staleness_ms = staleness_ms(max_staleness)
        process, hooks, ticket = self.process, self.hooks, Ticket(monotonic(), self.timeout(timeout))
        gate, deadline = (process.writes if write else process.reads).current(), ticket.began + ticket.timeout
        call.continued_at, call.stop, call.unused, call.tick, call.label = continued_at, stop, unused, gate.admit, label
        if hooks.traceparent:
            hooks.trace(call)
        response, document, batcher = None, None, None
        try:
            try:
                if lasting:
                    process.pending.add(ticket)
                if operation:
                    kind = "writes" if write else "queries" if operation[0] in ("query", "range") else "reads"
                    batcher = process.batchers.get(kind) or self._batcher(process, kind)
                    if batcher.gathers(gate) and (encoded := encode_operation(operation, query, call)):
                        document = await batcher.submit(Entry(call, encoded, ticket), gate)
                if not document:
                    # A write that may have been applied must not be refused as unsent.
                    if not (wait or urgent or call.doubt) and (bell := gate.enter(ticket)):
                        await bell.wait()
                        if not ticket.may_send():
                            raise TrivetError(UNSENT.copy())
                    sent = monotonic()
                    try:
                        if once and not call.doubt and "idempotency-key" not in call.headers:
                            response = await self._transmit(process, True, call, deadline)
                        else:
                            response, _ = await process.transport.send(call, deadline)
                    finally:
                        if batcher:
                            batcher.learn(1, response, sent, math.inf)  # one impatient call must not shrink the batches of others
            finally:
                process.leave(gate, ticket)
        except BaseException as error:  # a signal handler may have raised it in the middle of leaving
            process.leave(gate, ticket, canceled=not wait and isinstance(error, asyncio.CancelledError))
            if self.secret_keys and isinstance(error, TrivetError):
                conceal_keys(error)
            hooks.report(call, ticket.began, error)
            raise
        if paged and response:
            document, response = self.decode(response.content), None
        if hooks.on_call:
            hooks.report(call, ticket.began, None, document.get("examined") if isinstance(document, dict) else None)
        if raw or not response:
            return response or document
        document = self.decode(response.content)
        if operation and (remaining := response.headers.get(b"trivet-remaining")):
            document["remaining_ms"] = int(remaining)
        return document

    def _batcher(self, process: Process, kind: str) -> Batcher:
        """Queries have their own, because one can take much longer than a get."""
        if not (batcher := process.batchers.get(kind)):
            send = partial(self._transmit, process, kind == "writes")
            batcher = process.batchers.setdefault(kind, Batcher(self.runtime, self.decode, send, process.pending))
        return batcher

    async def _transmit(self, process: Process, in_session: bool, call: Call, deadline: float) -> Response:
        if not in_session:
            return (await process.transport.send(call, deadline))[0]
        session = process.sessions.take(self.config) or await self._open(process, call, deadline)
        sent, keep, retained = (monotonic(), time.time()), True, session.retained_bytes
        try:
            session.retained_bytes = MAX_RETAINED_BYTES + 1  # until the result is known
            session.identify(call)
            response, _ = await process.transport.send(call, deadline)
            session.used, session.retained_bytes = sent, sum(map(len, response.chunks))
            if process.sessions and session.retained_bytes > LARGE_RESULT_BYTES:  # a burst of these must not wait to be trimmed
                keep = False
                await session.end(process.transport, min(monotonic() + 0.5, deadline))
            return response
        except TrivetError as error:
            if error.outcome == "not_applied" and not call.batch:  # a refusal replaces the last result only if the cluster remembers it
                session.retained_bytes = max(retained, len(str(error.problem)))
            if ends_session(error.problem):
                keep = False
                process.sessions.clear()
                if error.code != "session_expired":  # not resent: a member may have applied it, and been refused when it resent it to a new leader
                    detail = "a clone of this process used its session"
                    raise TrivetError({"code": "session_expired", "detail": detail, "outcome": "unknown"}) from error
            raise
        finally:
            # Another write in the session would acknowledge the seqs of a batch's calls that go on alone.
            if keep and not (call.batch and call.batch.in_doubt()):
                process.sessions.give_back(session, self.config)

    async def _open(self, process: Process, write: Call, deadline: float) -> Session:
        """Opens a session. If the cluster has no room for one, it takes one that becomes idle."""
        began, body = monotonic(), encode({"ttl": duration(_session.TTL)})

        def stop() -> bool:
            return bool((write.stop and write.stop()) or (process.sessions and monotonic() - began > 1))

        headers = {"content-type": "application/json"}
        call = Call("POST", "/v1/sessions", headers, body, urgent=write.urgent, lasting=write.lasting, stop=stop, tick=write.tick)
        while not (session := process.sessions.take(self.config)):
            try:
                response, attempt = await process.transport.send(call, deadline)
                return Session(self.decode(response.content)["session"], attempt.token, self.config.timeline.id)
            except TrivetError as error:
                if error.code != "aborted" or process.transport.interruption(write):
                    raise
            finally:
                write.failed_attempts = call.failed_attempts
                if write.batch:
                    write.batch.attempts = call.failed_attempts
        return session

    async def close(self) -> None:
        if self.closed:
            return
        process, self.closed = self.process, True
        patience, least = max(CLOSE_TIME, min(self.config.timeout / 3, LONGEST_CLOSE_TIME)), math.inf
        try:
            for lost in process.held.copy():
                lost.set()
            process.transport.streams.interrupt()
            while True:
                if len(process.pending) < least:
                    least, process.transport.closes_at = len(process.pending), monotonic() + patience
                if not process.pending or monotonic() >= process.transport.closes_at:
                    break
                await self.runtime.sleep(TICK / 10)
            deadline = monotonic() + 0.5
            while session := process.sessions.take(self.config):
                await session.end(process.transport, deadline)
        finally:
            process.transport.close()
