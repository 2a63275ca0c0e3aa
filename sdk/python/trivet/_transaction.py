"""Runs a function as a serializable transaction, with optimistic concurrency control. Updates and jobs build on this."""

import json
import random
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from time import monotonic
from typing import Any

from ._api import Api
from ._errors import TrivetError
from ._fairness import conflict_pause
from ._once import Record
from ._operation import TXN
from ._outside_writes import RUNNING, refuse_outside_writes
from ._read_turn import ReadTurn, is_key
from ._turns import Turn
from ._tx_limit import TxLimit
from ._tx_replay import KEY_EXISTS
from ._tx_state import TxState
from ._values import Duration, key_of
from ._writes import Fields, key_field

_CONFLICT = object()
_WRITE = re.compile(r"then\[(\d+)\]")
_POSITIONS = re.compile(r"^(?:(?:then|else)\[\d+\][:.] ?)+")


def failed_write(error: TrivetError, writes: Sequence[object]) -> Fields:
    """Returns the write of a commit that an error refers to, or an empty one."""
    failed = _WRITE.match(error.problem.get("operation") or "")
    write = writes[int(failed[1])] if failed and int(failed[1]) < len(writes) else None
    return write if isinstance(write, dict) else {}


def name_subject(error: TrivetError, write: Fields) -> None:
    """Makes the error of a commit name the key or the queue of a write, instead of its position among the writes."""
    if write.keys() & {"key", "key64", "queue"}:
        kind, name = ("queue", str(write["queue"])) if "queue" in write else ("key", key_of(write))
        detail = _POSITIONS.sub("", error.problem.get("detail") or error.problem.get("title") or "")
        error.problem["detail"] = f"{kind} {json.dumps(name)}: {detail}"
        if kind == "key":
            error.problem.setdefault("key", name)


def _report_existing_key(error: TrivetError, write: Fields) -> None:
    """Gives a failed insert a code of its own, because `precondition_failed` tells the caller to retry."""
    if error.code == "precondition_failed" and write.get("if_none_match"):
        error.code = KEY_EXISTS["code"]
        error.problem |= KEY_EXISTS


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
        runtime, turns, limit = self.api.runtime, self.api.process.turns, TxLimit(self.api.timeout(timeout), self.stop)
        last_wait = monotonic() + 0.9 * limit.timeout
        nested = bool(RUNNING.get())  # then it takes no turn, which its caller may hold
        keys = self.keys
        turn = Turn(runtime, () if nested else keys)
        read_turn = ReadTurn(self.api, bool(keys), 0 if nested else last_wait)
        state = None
        try:
            while True:
                if not turn.granted:
                    # The turns of the keys come first, or two transactions could wait for each other.
                    read_turn.end(wrote=True)
                    await turns.take(turn, limit.conflicts, last_wait)
                began, state = monotonic() - read_turn.waited, TxState(self.api, read_turn, limit)
                try:
                    result = await self._attempt(state, turn)
                finally:
                    state.settled = True
                took = monotonic() - read_turn.waited - began
                if result is not _CONFLICT:
                    for key, read in state.replaced() if state.revision else ():
                        turns.yields.committed(key, read, state.revision, took, limit.conflicts > 0)
                    return result
                if state.late_write:
                    raise state.late_write
                limit.conflicts += 1
                others = (await self._changed_reads(state, {*keys, read_turn.name})).difference(keys)
                read_turn.conflicted(others)
                if turn.queues and (other_key := min(filter(is_key, others), default=None)):
                    turns.end(turn)
                    turn = Turn(runtime, keys := [*self.keys, other_key])
                # Without a margin, the last commit could time out in flight, which would leave its outcome unknown.
                if (spare := limit.left() - took - min(took, limit.timeout / 10)) <= 0:
                    raise limit.conflicted()
                await runtime.sleep(random.uniform(0, min(conflict_pause(took, limit.conflicts), spare)))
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
            if state.cut_short or await self._consistent(state):
                raise
            return _CONFLICT
        then = state.operations()
        turn.writes = any(not isinstance(op, dict) or op.get("op") != "require" for op in then)
        if record:
            value, result = record.encode(result, state.encoder)
            if record.key:
                put = {"op": "put", "value64": state.encode(value), "ttl": record.ttl, "ttl_pauses": True}
                then.append(put | key_field(record.key))
        if not (then or self.guard or self.commit):
            return result if await self._consistent(state) else _CONFLICT
        txn = {"if": [comparison for _, comparison in state.reads()], "then": then}
        refuse_outside_writes(self.api, then)  # this transaction may be part of another one's function
        only_reads = not (turn.writes or self.guard or (record and record.key))
        try:
            if self.commit:
                committed = await self.commit(txn)
            else:
                committed = await self._send(state, txn, headers=self.guard, repeatable=only_reads)
        except TrivetError as error:
            # A duplicate may have committed since the read, so the failure of this attempt is not yet the request's.
            if (
                record
                and record.key
                and error.code == "guard_failed"
                and (stored := (await state.fetch([record.key]))[0])
            ):
                return record.replay(stored)
            _report_existing_key(error, write := failed_write(error, then))
            if not state.api.secret_keys:
                name_subject(error, write)
            raise
        state.revision = committed["revision"]
        return result if committed["succeeded"] else _CONFLICT

    async def _call(self, state: TxState) -> object:
        enclosing = RUNNING.get()
        try:
            RUNNING.set((*(each for each in enclosing if not each.over), state))
            with state.limit.running(self.api.runtime.loop(), state.abandon):
                result = await self.body(state)
        except Exception:
            await state.close()
            raise
        else:
            await state.close()
        finally:
            RUNNING.set(enclosing)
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
