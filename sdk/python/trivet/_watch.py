import contextlib
import json
import queue
import random
import threading
from collections.abc import Generator, Iterator
from time import monotonic

import httpx

from ._api import Api, Parameters, target
from ._errors import TrivetError, log
from ._member import Call, Member, spawn
from ._transport import TICK
from ._values import Change, Deleted, Item, Snapshot, integer, item_of, key_of


class Watch:
    """An iterator over a watch's updates. Any thread may close it, which ends the iteration."""

    def __init__(self, api: Api, key: str | None, prefix: str | None, after: int | None) -> None:
        if (key is None) == (prefix is None):
            raise ValueError("a watch needs either a key or a prefix")
        self._closed = threading.Event()
        self._updates = _updates(api, key, prefix, after, self._closed)

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Snapshot | Change:
        return next(self._updates)

    def close(self) -> None:
        self._closed.set()

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _updates(api: Api, key: str | None, prefix: str | None, after: int | None, closed: threading.Event) -> Iterator[Snapshot | Change]:
    position = after
    while not api.transport.closed:
        items: list[Item] = []
        start: Parameters = {"initial": True} if position is None else {"from_revision": position + 1}
        path = target("/v1/watch", {"key": key, "prefix": prefix, "values": "json", **start})
        try:
            call = Call("GET", path, stream=True, stop=closed, unused=httpx.Response.close)
            with contextlib.closing(_lines(api, *api.transport.send(call, monotonic() + api.config.timeout), closed)) as lines:
                for line in lines:
                    frame = json.loads(line, parse_int=integer)
                    kind = frame["type"]
                    if kind == "error":
                        if frame["problem"]["code"] == "compacted":
                            raise TrivetError(frame["problem"])
                        break  # the next request shows whether any other error lasts
                    if kind == "items":
                        items.extend(map(item_of, frame["items"]))
                    elif kind == "synced" and position is None:
                        yield Snapshot(frame["revision"], items)
                    elif kind == "change":
                        events = [item_of(e) if e["type"] == "put" else Deleted(key_of(e), e["reason"]) for e in frame["events"]]
                        yield Change(frame["revision"], events)
                    if kind in ("synced", "change") or (kind == "progress" and position is not None):
                        position = max(position or 0, frame["revision"])
        except TrivetError as error:
            if after is None and error.code in ("compacted", "future_revision"):
                position = None
            elif error.code == "unavailable":
                log.warning("watch %s: retrying: %s", key or prefix, error)
            elif error.code not in ("aborted", "closed"):
                raise
        if closed.wait(TICK * random.uniform(0.5, 1.5)):
            return


def _lines(api: Api, response: httpx.Response, member: Member, closed: threading.Event) -> Generator[bytes, None, None]:
    """Yields the complete lines of a response until it breaks, falls silent, or its member should be left."""
    chunks: queue.Queue[bytes] = queue.Queue(16)
    left = threading.Event()

    def deliver(chunk: bytes) -> bool:
        while not (left.is_set() or closed.is_set() or api.transport.closed):
            with contextlib.suppress(queue.Full):
                chunks.put(chunk, timeout=TICK)
                return True
        return False

    def read() -> None:  # a read cannot be interrupted, so this thread outlives the watch until the next frame
        with contextlib.suppress(Exception), contextlib.closing(response):
            all(deliver(chunk) for chunk in response.iter_bytes() if chunk)
        deliver(b"")

    spawn(read)
    partial: list[bytes] = []
    try:
        while not (closed.is_set() or api.transport.closed or api.transport.should_leave(member)):
            try:
                chunk = chunks.get(timeout=TICK)
            except queue.Empty:
                continue
            if not chunk:
                return
            *ends, rest = chunk.split(b"\n")
            for end in ends:
                line, partial = b"".join([*partial, end]), []
                if line and not closed.is_set():
                    yield line
            partial.append(rest)
    finally:
        left.set()
