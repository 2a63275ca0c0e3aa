"""Runs a function as a serializable transaction, with optimistic concurrency control. Updates and jobs build on this."""

import json
import random
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from time import monotonic
from typing import Any

from ._api import Api
from ._errors import TrivetError
from ._once import Record
from ._operation import TXN
from ._read_turn import ReadTurn, is_key
from ._turns import Turn
from ._tx_state import TxState
from ._values import Duration, key_of
from ._writes import Fields, key_field

LONGEST_PAUSE = 1.0
_RUNNING = ContextVar("running", default=False)  # a nested transaction takes no turn, which its caller may hold
_CONFLICT = object()
_FAILED_WRITE = re.compile(r"then\[(\d+)\](?:: |\.)(.*)", re.DOTALL)


def name_subject(error: TrivetError, writes: Sequence[Any]) -> None:
    """Makes the error of a commit name the key or the queue of a write, instead of its position among the writes."""
    failed = _FAILED_WRITE.match(error.problem.get("detail") or "")
    write = writes[int(failed[1])] if failed and int(failed[1]) < len(writes) else None
    if failed and isinstance(write, dict) and write.keys() & {"key", "key64", "queue"}:
        kind, name = ("queue", str(write["queue"])) if "queue" in write else ("key", key_of(write))
        error.problem["detail"] = f"{kind} {json.dumps(name)}: {failed[2]}"


@dataclass
class Transaction:
    api: Api
    body: Callable[[TxState], Awaitable[object]]
    keys: Sequence[str] = ()
    """The keys that `body` is known to read. They are read together beforehand, and even the first attempt takes their turns."""
    record: Record | None = None
    guard: Mapping[str, str] = field(default_factory=dict)
    commit: Callable[[Fields], Awaitable[Fields]] | None = None
    """Sends the commit, even if `body` has written nothing."""
    stop: Callable[[], bool] | None = None

    async def run(self, timeout: Duration | None) -> Any:
        """Calls `body` until an attempt has no conflict or too little time is left, and returns its result."""
        runtime, turns, limit = self.api.runtime, self.api.process.turns, self.api.timeout(timeout)
        deadline, last_wait, nested = monotonic() + limit, monotonic() + 0.9 * limit, _RUNNING.get()
        keys = self.keys
        turn = Turn(runtime, () if nested else keys)
        read_turn = ReadTurn(self.api, bool(keys), 0 if nested else last_wait)
        conflicts, state = 0, None
        try:
            while True:
                if not turn.granted:
                    # The turns of the keys come first, or two transactions could wait for each other.
                    read_turn.end(wrote=True)
                    await turns.take(turn, conflicts, last_wait)
                began, state = monotonic() - read_turn.waited, TxState(self.api, read_turn, deadline, self.stop)
                if (result := await self._attempt(state, turn)) is not _CONFLICT:
                    return result
                took, conflicts = monotonic() - read_turn.waited - began, conflicts + 1
                others = (await self._changed_reads(state, {*keys, read_turn.name})).difference(keys)
                read_turn.conflicted(others)
                if turn.queues and (other_key := min(filter(is_key, others), default=None)):
                    turns.end(turn)
                    turn = Turn(runtime, keys := [*self.keys, other_key])
                # Without a margin, the last commit could time out in flight, which would leave its outcome unknown.
                if (spare := deadline - monotonic() - took - min(took, limit / 10)) <= 0:
                    detail = "other writes changed what the transaction had read until its timeout"
                    raise TrivetError({"code": "precondition_failed", "detail": detail})
                # The first pauses are short, because other transactions may be waiting for this one's turn.
                await runtime.sleep(random.uniform(0, min(took * 2 ** min(conflicts, 9) / 8, LONGEST_PAUSE, spare)))
        finally:
            read_turn.end(bool(turn.writes and state and read_turn.name and state.writes_to(read_turn.name)))
            turns.end(turn)

    async def _attempt(self, state: TxState, turn: Turn) -> object:
        """Calls `body` once, and returns its result or `_CONFLICT`."""
        record, turn.writes = self.record, False
        await state.load([*self.keys, record.key] if record and record.key else self.keys)
        if record and record.key and (stored := state.stored[record.key]):
            return record.replay(stored)
        try:
            result = await self._call(state)
        except Exception:
            # The reads may come from different revisions, and so show a state that never existed.
            if state.read_failed or await self._consistent(state):
                raise
            return _CONFLICT
        then = state.operations()
        turn.writes = bool(then)
        if record:
            value, result = record.encode(result, state.encoder)
            if record.key:
                put = {"op": "put", "value64": state.encode(value), "ttl": record.ttl, "ttl_pauses": True}
                then.append(put | key_field(record.key))
        if not (then or self.guard or self.commit):
            return result if await self._consistent(state) else _CONFLICT
        txn = {"if": [comparison for _, comparison in state.reads()], "then": then}
        try:
            committed = await (self.commit(txn) if self.commit else self._send(state, txn, headers=self.guard))
        except TrivetError as error:
            # A duplicate may have committed since the read, so the failure of this attempt is not yet the request's.
            if (
                record
                and record.key
                and error.code == "guard_failed"
                and (stored := (await state.fetch([record.key]))[0])
            ):
                return record.replay(stored)
            if not state.api.secret_keys:
                name_subject(error, then)
            raise
        return result if committed["succeeded"] else _CONFLICT

    async def _call(self, state: TxState) -> object:
        nested = _RUNNING.get()
        try:
            _RUNNING.set(True)
            result = await self.body(state)
        except Exception:
            await state.close()
            raise
        else:
            await state.close()
        finally:
            _RUNNING.set(nested)
            state.over = True
        if state.refused:
            raise state.refused
        return result

    async def _send(self, state: TxState, txn: Fields, **options: Any) -> Any:
        return await self.api.json("POST", "/v1/txn", None, txn, operation=TXN, **state.limits(), **options)

    async def _consistent(self, state: TxState) -> bool:
        """Reports whether the reads show one state."""
        if state.responses < 2:
            return True
        txn = {"if": [comparison for _, comparison in state.reads()]}
        return bool((await self._send(state, txn, repeatable=True))["succeeded"])

    async def _changed_reads(self, state: TxState, known: set[str | None]) -> set[str]:
        """Returns the keys, queries and listings that have caused a conflict, or none if it cannot tell or all are known.

        Taking turns at everything that was read would line up transactions that only share a setting.
        """
        reads = [read for read in state.reads() if not self.record or read[0] != self.record.key]
        if (names := {name for name, _ in reads}) <= known:
            return set()
        if len(names) == 1:
            return names
        try:
            txn = {"then": [{"op": "txn", "if": [comparison]} for _, comparison in reads]}
            results = (await self._send(state, txn, repeatable=True))["results"]
        except TrivetError:
            return set()
        return {name for (name, _), result in zip(reads, results, strict=True) if not result["succeeded"]}
