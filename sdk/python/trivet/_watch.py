import collections
import contextlib
import math
import os
import random
import threading
from time import monotonic

from ._api import Api, Parameters, target
from ._arguments import check_naturals
from ._attempt import Attempt, Call
from ._errors import TrivetError, log
from ._http import Response
from ._runtime import TICK, run
from ._transport import Transport
from ._values import Change, Deleted, Item, Snapshot, item_of, key_of

# Members send progress every 3 s. The limit doubles each time that it is reached in a row, for slow links.
SILENCE = 4.0
LONGEST_SILENCE = 16.0


class _Stream:
    """The complete lines of a response. It is read only on demand, so a slow consumer buffers nothing."""

    def __init__(self, transport: Transport, response: Response, attempt: Attempt) -> None:
        self.transport, self.response, self.attempt = transport, response, attempt
        self.lines: collections.deque[bytes] = collections.deque()
        self._partial: list[bytes] = []

    def read(self) -> bool:
        """Reports whether anything has arrived. Raises OSError at the end."""
        if not self.response.chunks:
            if self.response.complete or not self.attempt.connection:
                raise ConnectionError("the response has ended")
            if (data := self.attempt.connection.receive()) is None:
                return False
            self.response.feed(data)
        *ends, rest = self.response.content.split(b"\n")
        self.response.chunks.clear()
        for end in ends:
            line, self._partial = b"".join([*self._partial, end]), []
            if line:
                self.lines.append(line)
        self._partial.append(rest)
        return True

    def __del__(self) -> None:
        self.attempt.close()


class _BaseWatch:
    """All state is in fields, so that a canceled read loses nothing."""

    def __init__(self, api: Api, key: str | None, prefix: str | None, after: int | None) -> None:
        if (key is None) == (prefix is None):
            raise ValueError("a watch needs either a key or a prefix")
        check_naturals(after=after)
        after = None if after is None else int(after)
        self._api, self._key, self._prefix, self._after = api, key, prefix, after
        self._closed = False
        self._reading = threading.Lock()  # guards the fields below; nobody waits for it
        self._position, self._not_before, self._silence = after, -math.inf, SILENCE
        self._stream: _Stream | None = None
        self._items: list[Item] = []

    async def _next(self) -> Snapshot | Change | None:
        """Returns None at the end."""
        if not self._reading.acquire(False):
            if self._closed:
                return None
            raise ValueError("another thread or task is reading this watch")
        try:
            while not (self._closed or self._api.closed):
                try:
                    if update := await self._step():
                        return update
                except TrivetError as error:
                    self._disconnect()
                    if self._after is None and error.code in ("compacted", "future_revision"):
                        self._position = None
                    elif error.code == "unavailable":
                        log.warning("watch %s: retrying: %s", self._key or self._prefix, error)
                    elif error.code not in ("aborted", "closed"):
                        self._closed = True
                        raise
            self._disconnect()
            return None
        finally:
            self._reading.release()

    async def _step(self) -> Snapshot | Change | None:
        if not (stream := self._stream):
            await self._connect()
        elif stream.lines:
            if update := self._apply(stream.lines.popleft()):
                self._api.config.timeline.saw(stream.response.headers.get(b"trivet-cluster"), update.revision)
            return update
        elif not await self._receive(stream):
            self._disconnect()
        return None

    async def _connect(self) -> None:
        await self._api.runtime.sleep(max(self._not_before - monotonic(), 0))
        start: Parameters = {"initial": True} if self._position is None else {"from_revision": self._position + 1}
        path = target("/v1/watch", {"key": self._key, "prefix": self._prefix, "values": "json", **start})
        transport, call = self._api.process.transport, Call("GET", path, stream=True, stop=lambda: self._closed)
        self._stream, self._items = _Stream(transport, *await transport.send(call, monotonic() + self._api.config.timeout)), []

    async def _receive(self, stream: _Stream) -> bool:
        """Waits for data, and reports whether the stream is still of use."""
        attempt = stream.attempt
        if not (stream.response.chunks or stream.response.complete):
            await stream.transport.streams.wait(attempt, self._silence - attempt.silence, lambda: self._closed or self._api.closed)
        if stream.transport.pid != os.getpid():
            return False
        with contextlib.suppress(OSError):
            if stream.read() or attempt.silence < self._silence:
                return not stream.transport.router.should_leave(attempt)
            self._silence = min(2 * self._silence, LONGEST_SILENCE)
        return False

    def _apply(self, line: bytes) -> Snapshot | Change | None:
        frame, position = self._api.decode(line), self._position
        kind = frame["type"]
        if kind in ("synced", "change") or (kind == "progress" and position is not None):
            self._position = max(position or 0, frame["revision"])
        if kind == "error":
            if frame["problem"]["code"] == "compacted":
                raise TrivetError(frame["problem"])
            self._disconnect()  # the next request shows whether any other error lasts
        elif kind == "progress":
            self._silence = SILENCE
        elif kind == "items":
            self._items.extend(map(item_of, frame["items"]))
        elif kind == "synced" and position is None:
            items, self._items = self._items, []
            return Snapshot(frame["revision"], items)
        elif kind == "change":
            self._silence = SILENCE
            return Change(frame["revision"], [item_of(e) if e["type"] == "put" else Deleted(key_of(e), e["reason"]) for e in frame["events"]])
        return None

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.attempt.close()
        self._stream, self._not_before = None, monotonic() + TICK * random.uniform(0.5, 1.5)

    def _close(self) -> None:
        self._closed = True
        if self._reading.acquire(False):
            self._disconnect()
            self._reading.release()
        elif stream := self._stream:  # the reader disconnects
            stream.transport.streams.interrupt(stream.attempt)


class Watch(_BaseWatch):
    """An iterator over a watch's updates. Any thread may close it, which ends the iteration."""

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Snapshot | Change:
        if update := run(self._next()):
            return update
        raise StopIteration

    def close(self) -> None:
        self._close()

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncWatch(_BaseWatch):
    """A `Watch` of an `AsyncClient`. It can be read again after a read was canceled, without a gap."""

    def __aiter__(self) -> "AsyncWatch":
        return self

    async def __anext__(self) -> Snapshot | Change:
        if update := await self._next():
            return update
        raise StopAsyncIteration

    async def close(self) -> None:
        self._close()

    aclose = close

    async def __aenter__(self) -> "AsyncWatch":
        return self

    async def __aexit__(self, *_: object) -> None:
        self._close()
