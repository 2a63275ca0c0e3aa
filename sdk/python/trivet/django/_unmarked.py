"""Deals with entries that are not evictable, because release 0.9 wrote them or the cluster was not upgraded yet.

They could hold nearly all of the quota for good, and new entries, such as throttles, would evict each other in the rest.
So a process that finds any marks a few after each of its writes. It goes from the last key to the first, so that the
first keys tell a new process whether work is left. While the cluster cannot evict, a refused write deletes some instead.
"""

from base64 import b64encode
from dataclasses import dataclass
from typing import Any

from .._api import Parameters
from .._calls import MAX_OPERATIONS, Calls
from .._errors import TrivetError
from ._clients import Operation

_PROBED_KEYS = 16
_LISTED_KEYS = 1000
_CHANGED_KEYS = MAX_OPERATIONS // 8  # each takes two nested transactions
_MARKED_BYTES = 2**17  # marking many large values at once would evict all small ones
_FINISHED = ""

# For each client and prefix, the key before which entries remain to be marked. It is absent until the first probe.
_cursors: dict[tuple[Calls, str], str] = {}


def may_lack_eviction(error: TrivetError) -> bool:
    """A member of release 0.9 does not know the mark, and a newer one refuses it until all are upgraded."""
    return error.code in ("bad_request", "upgrading")


@dataclass
class Unmarked:
    """The unmarked entries below a prefix, as one write sees them."""

    trivet: Calls
    prefix: str
    _deleted: list[str] | None = None

    def forget(self) -> None:
        """Must follow a write of unmarked entries."""
        _cursors.pop((self.trivet, self.prefix), None)

    async def mark_if_needed(self) -> None:
        """Follows a write that has succeeded, so it raises no error."""
        cache = self.trivet, self.prefix
        try:
            if cache not in _cursors:
                first = await self._list(self._end(), _PROBED_KEYS, reverse=False)
                _cursors[cache] = self._end() if _unmarked(first) else _FINISHED
            if _cursors.get(cache):
                await self._mark()
        except TrivetError as error:
            if error.code == "permission_denied":  # a token for a part of the prefix cannot list the cache
                _cursors[cache] = _FINISHED

    async def make_room(self) -> bool:
        """Follows a write that a quota has refused, and reports whether another call could help."""
        try:
            return await self._mark()
        except TrivetError as error:
            if not may_lack_eviction(error):
                raise
        items = _unmarked(await self._list(self._end(), _LISTED_KEYS))  # Django's pages sort late
        largest = max((item["size"] for item in items), default=0)
        before, self._deleted = self._deleted, [i["key"] for i in items if i["size"] * 4 >= largest][:_CHANGED_KEYS]
        await self.trivet.txn(then=[_if_entry({"op": "delete", "key": key}) for key in self._deleted])
        return self._deleted != before

    async def _mark(self) -> bool:
        """Marks the next entries, and reports whether keys remain."""
        cache = self.trivet, self.prefix
        items = await self._list(_cursors.get(cache) or self._end(), _LISTED_KEYS)
        cursor = items[-1]["key"] if len(items) == _LISTED_KEYS else _FINISHED
        puts: list[Operation] = []
        marked_bytes = 0
        for item in _unmarked(items):
            put = {"op": "put", "key": item["key"], "keep_value": True, "keep_lease": True, "evictable": True}
            puts.append(_if_entry(put))
            marked_bytes += item["size"]
            if len(puts) == _CHANGED_KEYS or marked_bytes >= _MARKED_BYTES:
                cursor = item["key"]
                break
        try:
            if puts:
                await self.trivet.txn(then=puts)
        except TrivetError as error:
            if error.code != "quota_exceeded":  # an entry that exceeds the whole limit stays as it is
                raise
        _cursors[cache] = cursor
        return cursor != _FINISHED

    async def _list(self, end: str, limit: int, reverse: bool = True) -> list[dict[str, Any]]:
        query: Parameters = {"start": self.prefix, "end": end, "reverse": reverse, "limit": limit, "keys_only": True}
        items = (await self.trivet.request("GET", "/v1/kv", query=query))["items"]
        return [item for item in items if "key" in item]  # the cache writes no binary keys

    def _end(self) -> str:
        return self.prefix[:-1] + "0"  # the character after the slash


def _unmarked(items: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [item for item in items if not item.get("evictable")]


def _if_entry(op: Operation) -> Operation:
    """Applies an operation only to a pickle or a counter, and not to a lock or another program's document."""

    def if_between(low: bytes, high: bytes, otherwise: list[Operation]) -> Operation:
        bounds = [
            {"key": op["key"], "target": "value", "op": relation, "value64": b64encode(bound).decode()}
            for relation, bound in ((">=", low), ("<", high))
        ]
        return {"op": "txn", "if": bounds, "then": [op], "else": otherwise}

    return if_between(b"\x80", b"\x81", [if_between(b"-", b":", [])])
