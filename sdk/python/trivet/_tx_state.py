"""The reads and the buffered writes of one attempt of a transaction."""

from asyncio import CancelledError
from collections.abc import Callable, Container, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from inspect import CORO_CREATED, getcoroutinestate
from time import monotonic
from typing import Any

from ._api import Api
from ._errors import TrivetError
from ._json import Base64, Encoder
from ._key_ranges import KeyRange, covered_by, overlap, range_of, text_of, written_by
from ._read_turn import ReadTurn
from ._tx_limit import TxLimit
from ._tx_replay import replay, sets_value
from ._values import BINARY, Item, escape, item_of, operations
from ._writes import Fields, key_field

MAX_OPERATIONS = 512  # the limit on a transaction's comparisons, and on its operations
_TTL_FIELDS = ("ttl", "ttl_pauses", "expires_at", "keep_lease")


def _refusal(code: str, detail: str) -> TrivetError:
    return TrivetError({"code": code, "status": 413 if code == "too_large" else 400, "detail": detail})


def _check_size(count: int) -> None:
    if count > MAX_OPERATIONS:
        detail = f"a transaction may read at most {MAX_OPERATIONS} keys or pages, and make as many writes"
        raise _refusal("too_large", detail)


def _check_key(key: str) -> None:
    if not key_field(key)["key64"]:
        raise _refusal("bad_key", "the key is empty")


def _is_unconditional(op: Fields) -> bool:
    return sets_value(op) and "if_none_match" not in op


def _equalities(query: Mapping[str, Any]) -> object:
    """Returns what tells apart the queries of an index that cannot conflict, such as those for different rooms."""
    return query.get("equal") or [each[2] for each in query.get("where", ()) if each[1] in ("==", "contains")]


def _copy(value: Any) -> Any:
    """Copies parsed JSON. Its numbers keep their identity, by which the encoder finds their text."""
    if isinstance(value, dict):
        return {name: _copy(each) for name, each in value.items()}
    return [_copy(each) for each in value] if isinstance(value, list) else value


def _end_of(earlier: Sequence[object], ops: Sequence[object]) -> int:
    """Returns the index in `ops` after the last of the `earlier` ones.

    The function may have added, moved or removed operations since, and one may occur more than once.
    """
    left, end = [*earlier], 0
    for i, op in enumerate(ops):
        if op in left:
            left.remove(op)
            end = i + 1
    return end


class TxState:
    def __init__(self, api: Api, turn: ReadTurn, limit: TxLimit) -> None:
        self.api, self.encoder, self.limit = api, Encoder(document=True), limit
        self._turn = turn
        self.stored: dict[str, Fields | None] = {}  # what the cluster had for each key that was loaded
        self._pages: list[tuple[str, Fields]] = []  # the check of each page, with the name of its query or listing
        self.seen: set[str] = set()  # the keys that the function has asked for, or that a query has returned
        self._listed: list[KeyRange] = []  # the ranges that the function has listed
        self._writes: list[Fields] = []
        self._preceding: list[list[object]] = []  # for each of `_writes`, the `ops` as they were when it was made
        self._steps: dict[str, list[int]] = {}  # the indexes in `_writes` of each key's writes and requires
        self.ops: list[Mapping[str, object]] = []  # those of `tx.ops`, which the function may change until it returns
        self.over = False
        self.settled = False  # the attempt has ended too
        self.late_write: TypeError | None = None  # the error of a write through the client between those two moments
        self._abandoned: TrivetError | None = None  # the error of a timeout that has canceled the function
        self.revision = 0  # that of the commit
        self.coroutines: list[Coroutine[Any, Any, object]] = []  # the reads of an `AsyncTx`, which must be awaited
        self.unstarted = 0  # its queries and listings that the function has not begun to iterate
        self._calls = 0  # the calls of the `tx` that are in progress
        self._idle: Any = None  # an event that `close` waits for
        self.responses = 0  # only one response is sure to show a state that has existed
        self.refused: Exception | None = None  # the first error of a read or a write, which prevents the commit
        self.cut_short = False  # after a failure of the cluster or a timeout, validating the reads would fail too

    def limits(self) -> dict[str, Any]:
        return self.limit.of_request()

    def abandon(self, error: TrivetError) -> Exception:
        """Ends the function's use of the `tx` at the timeout, and returns the transaction's error."""
        self.refused, self._abandoned = self.refused or error, error
        self.over = self.cut_short = True
        return self.refused

    def refuse_outside(self, ranges: Iterable[KeyRange]) -> None:
        """Fails, and prevents the commit, if the function has read what it is about to write through the client.

        A task may write after the function has returned, when the commit may have been sent. That only prevents a retry.
        """
        read = [] if self.settled else [*map(range_of, self.seen.copy()), *self._listed]
        for written in ranges:
            if covered := next((each for each in read if overlap(each, written)), None):
                error = TypeError(
                    f"the function of a transaction has read {text_of(max(covered[0], written[0]))!r} through its tx, and "
                    "must not write it through the client, which each retry would repeat: write it through the tx"
                )
                if self.over:
                    self.late_write = error
                    return
                self.refused = self.refused or error
                raise error

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """Runs a call of the `tx`. If it fails, the transaction does not commit, even if its function catches the error."""
        self._calls += 1
        self.limit.charge(False)
        try:
            if self.over:
                raise self._abandoned or TypeError(
                    "a tx was used after its function had returned: await each of its calls"
                )
            yield
        except Exception as error:
            self.refused = self.refused or error
            self.cut_short |= isinstance(error, TrivetError) and error.problem.get("status", 500) >= 500
            raise
        except CancelledError:
            if not self.over:  # the function may go on, as after `asyncio.wait_for`
                self.refused = self.refused or TrivetError({"code": "aborted", "detail": "a read of a tx was canceled"})
            raise
        finally:
            self._calls -= 1
            self.limit.charge(not (self._calls or self.over))
            if self._idle and not self._calls:
                self._idle.set()

    async def close(self) -> None:
        """Ends the function's use of the `tx`, and waits for its reads.

        Such a read may hold a turn, or be followed by a write that comes too late, which must prevent the commit of the
        others.
        """
        self.over = True
        if self.unstarted or any(getcoroutinestate(read) == CORO_CREATED for read in self.coroutines):
            self.refused = self.refused or TypeError(
                "a read of a tx was not awaited, so nothing was committed: await each of its reads, and iterate each list "
                "and query"
            )
        await self.api.runtime.end_turn()  # the tasks that it has not awaited may not have started yet
        if self._calls:
            self._idle = self.api.runtime.event()
            if self._calls:  # another thread may have ended the last one meanwhile
                await self.api.runtime.wait(self._idle, self.limit.left())

    async def get_many(self, keys: Sequence[str]) -> list[Item | None]:
        """Returns the items of keys, as the earlier steps have left them."""
        own = [self._readable_steps(key) for key in keys]
        needed = [key for key, steps in zip(keys, own, strict=True) if not any(map(sets_value, steps))]
        self.seen.update(needed)
        for key in (unread := [key for key in needed if key not in self.stored]):
            await self._turn.before(key, key)
        await self.load(unread)
        found = [
            replay(steps, self.stored, self.encoder, self.api.decimals) if steps else self.stored[key]
            for key, steps in zip(keys, own, strict=True)
        ]
        # The function may change a value in place, and then read its key again.
        return [item_of(_copy(raw), raw.get("remaining_ms")) if raw else None for raw in found]

    def _readable_steps(self, key: str) -> list[Fields]:
        _check_key(key)
        if self.in_ops(key):
            detail = f"cannot read {key!r}: the result of its earlier write in tx.ops is not known until the commit"
            raise _refusal("bad_request", detail)
        return [self._writes[i] for i in self._steps.get(key, ())]

    def buffered(self, key: str) -> Fields | None:
        """Returns the last write that a call of the `tx` has buffered for a key."""
        steps = (self._writes[i] for i in reversed(self._steps.get(key, ())))
        return next((step for step in steps if step["op"] != "require"), None)

    def in_ops(self, key: str, also: Container[str] = ("touch",)) -> bool:
        """Reports whether one of the `ops` may write the key. The kinds of operations in `also` count as writes."""
        return any(overlap(range_of(key), written) for written in written_by(self.ops, also))

    def writes(self, key: str) -> bool:
        """Reports whether an operation may write the key."""
        return bool(self.buffered(key)) or self.in_ops(key)

    def writes_to(self, name: str) -> bool:
        """Reports whether an operation may write to what a read has covered."""
        if not (checks := [covered_by(check["unchanged"]) for own, check in self._pages if own == name]):
            return self.writes(name)
        return any(
            overlap(written, covered) for written in written_by([*self._writes, *self.ops]) for covered in checks
        )

    async def load(self, keys: Iterable[str]) -> None:
        """Reads the keys that were not read yet. The commit requires that they stay as they are."""
        if unread := [key for key in dict.fromkeys(keys) if key not in self.stored]:
            _check_size(len(self.stored) + len(self._pages) + len(unread))
            wait = min(self.api.process.turns.yields.before(unread), self.limit.left() / 4)
            # A transaction that has lost has waited already, and a pause would expose earlier reads to conflicts.
            if wait > 0 and not (self.limit.conflicts or self.responses):
                began = monotonic()
                await self.api.runtime.sleep(wait)
                self._turn.waited += monotonic() - began
            for key, raw in zip(unread, await self.fetch(unread), strict=True):
                self.stored.setdefault(key, raw)  # if concurrent gets have read the same key, the first one counts

    async def fetch(self, keys: list[str]) -> list[Fields | None]:
        """Reads keys in a request of their own, because a batch would lose the text of numbers."""
        api = self.api
        try:
            if len(keys) == 1:
                path = f"/v1/kv/{escape(keys[0])}?values=json"
                response = await api.send("GET", path, repeatable=True, **self.limits())
                remaining = {"remaining_ms": response.headers.get(b"trivet-remaining")}
                found = [self.encoder.decode(response.content, api.decimals) | remaining]
            else:
                body = {"then": [{"op": "get", **key_field(key)} for key in keys]}
                response = await api.send("POST", "/v1/txn?values=json", None, body, repeatable=True, **self.limits())
                results = self.encoder.decode(response.content, api.decimals)["results"]
                found = [None if raw["status"] == 404 else raw for raw in results]
        except TrivetError as error:
            if error.code == "too_large" and (half := len(keys) // 2):
                return await self.fetch(keys[:half]) + await self.fetch(keys[half:])
            if error.code != "key_not_found":
                raise
            found = [None]
        self.responses += 1
        return found

    async def begin_pages(self, subject: str, query: Mapping[str, object], listing: bool) -> Callable[[str], None]:
        """Begins a query or a listing, and returns the function that takes the check of each of its pages.

        Its results do not reflect the writes of this transaction, so it is refused if it covers one that was made before
        it began.
        """
        earlier, name = list(written_by([*self._writes, *self.ops])), f"\0{subject}\0{_equalities(query)}"
        await self._turn.before(name, str({**query, "timeout": None}))

        def add(check: str) -> None:
            covered = covered_by(check)
            _check_size(len(self.stored) + len(self._pages) + 1)
            if any(overlap(written, covered) for written in earlier):
                start = text_of(covered[0])
                detail = f"a query or list would not see the earlier writes of this tx to keys from {start!r}"
                raise _refusal("bad_request", f"{detail}: make it before those writes")
            self._pages.append((name, {"unchanged": check}))
            if listing:  # the range of a query includes documents that do not match
                self._listed.append(covered)
            self.responses += 1

        return add

    def encode(self, value: object) -> str:
        """Returns a value in base64. The numbers that were read by key keep their text."""
        return Base64.of(value if isinstance(value, BINARY) else self.encoder.encode(value))

    def write(self, op: Fields, key: str | None = None) -> None:
        """Buffers an operation, which is a step of the key if there is one."""
        if key is not None:
            _check_key(key)
            if key in self._steps and self._replace(self._steps[key][-1], op, key):
                return
        _check_size(len(self._writes) + 1)
        if key is not None:
            self._steps.setdefault(key, []).append(len(self._writes))
        self._writes.append(op)
        self._preceding.append([*self.ops])

    def _replace(self, at: int, op: Fields, key: str) -> bool:
        """Lets a put or delete take the place of the preceding one, because a member below level 14 would refuse both.

        It reports whether it has done so. It must not move ahead of one of the `ops` that uses the key.
        """
        earlier = self._writes[at]
        if not (_is_unconditional(earlier) and _is_unconditional(op)) or self.in_ops(key, also=("require", "touch")):
            return False
        if earlier["op"] == "put" and op.pop("keep_lease", None):  # the TTL to keep is that of the earlier put
            op |= {name: earlier[name] for name in _TTL_FIELDS if name in earlier}
        self._writes[at] = op
        return True

    def operations(self) -> list[object]:
        """Returns the writes and the `ops` in the order in which the function has made them."""
        merged: list[object] = [*operations(self.ops)]
        at = 0
        for i, (op, preceding) in enumerate(zip(self._writes, self._preceding, strict=True)):
            at = max(at, _end_of(preceding, self.ops))
            merged.insert(i + at, op)
        return merged

    def replaced(self) -> list[tuple[str, int]]:
        """Returns the keys that were both read and written, with the revisions that were read."""
        return [(key, raw["mod_revision"] if raw else 0) for key, raw in self.stored.items() if self.buffered(key)]

    def reads(self) -> list[tuple[str, Fields]]:
        """Returns a comparison for each read, with its key or the name of its query or listing."""
        return [
            (key, key_field(key) | {"target": "mod_revision", "op": "==", "number": raw["mod_revision"] if raw else 0})
            for key, raw in self.stored.items()
        ] + self._pages
