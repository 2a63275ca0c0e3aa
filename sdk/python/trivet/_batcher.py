"""Gathers concurrent calls into batches."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from time import monotonic
from typing import Any

from ._attempt import Call
from ._batch import Batch, Entry
from ._errors import TrivetError
from ._gate import Gate, Ticket
from ._http import Response
from ._runtime import Runtime

MAX_CALLS = 32  # larger batches save little, and the member would idle while the client prepares the next
MAX_BYTES = 128 * 1024  # keeps a request within the usual body limit of proxies
RESULT_BYTES = 64 * 1024  # the results of a batch arrive together, so a read with a larger one goes on alone
RESPONSE_BYTES = 256 * 1024  # batches shrink until their responses have about this size
LONGEST_BATCH = 0.75  # they also shrink if one takes longer than this, or than a third of its callers' time
LONGEST_RESUMPTION = 0.005  # the interpreter's switch interval: by then, a thread that has not run is held up

Send = Callable[[Call, float], Awaitable[Response]]


class Batcher:
    """Batches one kind of call: those of one turn of an event loop, and those that arrive before the batch gets a slot.

    No call waits for another to arrive, and one that stays alone uses its own route, which is cheaper. A batch has its own task or
    thread, because it outlives a caller that is canceled.
    """

    def __init__(self, runtime: Runtime[Any], decode: Callable[[bytes], Any], send: Send, pending: set[object]) -> None:
        self._runtime, self._decode, self._send, self._pending = runtime, decode, send, pending
        self._open: dict[tuple[Gate, int], _Sender] = {}  # by staleness too, which applies to a whole request
        self._limit = MAX_CALLS
        # These two are only for threads.
        self._callers: set[Entry] = set()  # those that are in a batch
        self._last = Batch(0, decode)  # the batch from which a caller has last returned

    def learn(self, calls: int, response: Response | None, sent: float, deadline: float) -> None:
        """Adapts the size of batches to a request that has ended.

        A slow cluster gets fewer calls at once, or they would all time out in flight.
        """
        size = sum(map(len, response.chunks)) if response else 0
        took = monotonic() - sent
        slow = took > LONGEST_BATCH or took > (deadline - sent) / 3
        fitting = min(calls // 2, self._limit) if slow else RESPONSE_BYTES * calls // (size + 1)
        if fitting < MAX_CALLS or self._limit < MAX_CALLS:
            # A batch would refuse results above RESULT_BYTES, so a series of them ends the batching.
            step = -1 if size > RESULT_BYTES * calls else 1
            self._limit = max(min(fitting, self._limit + step), 1)

    def gathers(self, gate: Gate) -> bool:
        """Reports whether a call may find others.

        Threads have no turns, so they do only while as many calls are in progress as there are slots. Calls in batches
        count too: otherwise, every slot that batching frees would go to a single call.
        """
        return (self._runtime.has_turns or not gate.has_room(len(self._callers))) and self._limit > 1

    async def send_now(self, entries: list[Entry], gate: Gate) -> None:
        """Sends the calls of one caller in a batch of their own. Those without a result or a problem must then be sent alone."""
        sender = _Sender(self, gate, 0, Batch(monotonic(), self._decode))
        for entry in entries:
            sender.batch.join(entry)
        try:
            await sender._run()
        finally:
            sender._end()

    async def submit(self, entry: Entry, gate: Gate) -> dict[str, Any] | None:
        """Returns the call's result, or None if it must be sent alone."""
        ticket, staleness_ms = entry.ticket, entry.call.staleness_ms
        sender = self._open.get((gate, staleness_ms))
        if sender and (sender.batch.places >= self._limit or sender.batch.bytes + len(entry.operation) > MAX_BYTES):
            sender = None
        bell, has_turns = None, self._runtime.has_turns
        try:
            if not has_turns:
                self._callers.add(entry)
            if sender:
                entry.bell = bell = self._runtime.bell(ticket.timeout)
            if not (sender and sender.batch.join(entry)):
                sender = _Sender(self, gate, staleness_ms, Batch(ticket.began, self._decode))
                sender.batch.join(entry)
                self._open[gate, staleness_ms] = sender
                try:
                    await self._runtime.end_turn()
                    if has_turns and gate.has_room() and sender.batch.dissolve_if_single():
                        return None
                    entry.bell = bell = bell or self._runtime.bell(ticket.left())
                except GeneratorExit:  # the garbage collector is ending the calls of a closed loop
                    sender.batch.disband()
                    raise
                finally:
                    sender.start()
            assert bell
            await bell.wait()
            if not has_turns:
                self._last = sender.batch
        except asyncio.CancelledError:
            if sender and sender.ticket.bell:
                gate.canceled(ticket)
            raise
        finally:
            self._callers.discard(entry)
            if sender and sender.batch.give_up(entry):
                with contextlib.suppress(RuntimeError):  # its loop is closed
                    sender.cancel()
            if bell:
                bell.close()
        if entry.problem:
            raise TrivetError(entry.problem)
        return entry.result


class _Sender:
    """Sends one batch, which takes one slot."""

    def __init__(self, batcher: Batcher, gate: Gate, staleness_ms: int, batch: Batch) -> None:
        self._batcher, self._gate, self._staleness_ms, self.batch = batcher, gate, staleness_ms, batch
        self.ticket = Ticket(batch.began, 0)
        self.cancel: Callable[[], object] = lambda: None

    def start(self) -> None:
        with contextlib.suppress(RuntimeError):  # without a thread, the calls go alone
            if self.batch.entries:
                self.cancel = self._batcher._runtime.spawn(self._run, self._end)
                return
        self._close()

    async def _run(self) -> None:
        batcher, batch, ticket = self._batcher, self.batch, self.ticket
        if (last := batcher._last).is_resuming():  # for threads, this is the end of a turn
            last.ring_when_resumed(resumed := batcher._runtime.bell(LONGEST_RESUMPTION))
            await resumed.wait()
        ticket.timeout = batch.deadline() - ticket.began
        if bell := self._gate.enter(ticket):
            await bell.wait()
        if (bell and not ticket.admitted) or not (entries := batch.admit()):
            return
        first = entries[0].call
        headers = {"content-type": "application/json"} | {
            name: value for name, value in first.headers.items() if name == "traceparent"
        }
        if not first.write and len(entries) > 1:
            headers["trivet-result-bytes"] = str(RESULT_BYTES)
        call = Call(
            "POST", "/v1/batch?values=json", headers, entries[0].operation, write=first.write, lasting=first.lasting
        )
        call.batch, call.stop, call.tick, call.staleness_ms = batch, batch.stopped, self._gate.admit, self._staleness_ms
        if call.lasting:
            batcher._pending.add(ticket)
        response, sent, deadline = None, monotonic(), batch.deadline()
        try:
            response = await batcher._send(call, deadline)
        except TrivetError as error:  # the calls meet it again on their own, if it concerns them
            if error.code == "session_expired":
                batch.disband(error.problem)
        finally:
            batcher.learn(len(entries), response, sent, deadline)

    def _end(self) -> None:
        self._batcher._pending.discard(self.ticket)
        self._gate.leave(self.ticket)
        self._close()

    def _close(self) -> None:
        if self._batcher._open.get(key := (self._gate, self._staleness_ms)) is self:
            self._batcher._open.pop(key, None)
        self.batch.disband()
