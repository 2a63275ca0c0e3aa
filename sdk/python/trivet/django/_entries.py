"""The operations of the cache, on keys of the cluster. They are written once, for both kinds of client."""

import math
import pickle
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from time import monotonic
from typing import Any

from .._api import Parameters
from .._calls import MAX_OPERATIONS, Calls
from .._errors import TrivetError
from .._json import Base64, encode
from .._runtime import TICK, T
from .._values import Item, key_of
from ._cache_keys import Key
from ._clients import LONGEST_TTL, exists, expiring, read, unchanged

_MAX_REQUEST_BYTES = 4608 * 1024  # no member accepts a single value of that size
_LISTED_AT_ONCE = 5000
_RAW_BYTES = 4096  # from this size, a single value travels as it is, rather than as Base64 in JSON


def dumps(value: object) -> bytes:
    """An integer is stored as a counter. No pickle is valid JSON."""
    return b"%d" % value if type(value) is int and abs(value) < 2**63 else pickle.dumps(value, 5)


def _loads(stored: object) -> Any:
    return pickle.loads(stored) if isinstance(stored, bytes) else stored


def _is_evictable(key: Key, value: bytes) -> bool:
    is_lock = value.startswith(b'"')  # a touch can rewrite one
    return not (is_lock or key.is_only_copy)


@dataclass(frozen=True)
class Entries:
    """The entries below a prefix. A timeout is in seconds, and None never expires."""

    trivet: Calls
    prefix: str
    on_drop: Callable[[TrivetError], None]
    """Is told why a value was not stored."""

    async def get(self, key: Key, default: object) -> Any:
        if key.reads_old_name:
            return (await self.get_many({key: key})).get(key, default)
        data = await self.trivet.get_bytes(key.name)
        if data is None:
            return default
        return pickle.loads(data) if data.startswith(pickle.PROTO) else self.trivet._api.decode(data)

    async def get_many(self, keys: Mapping[T, Key]) -> dict[T, Any]:
        items = await self._find([name for key in keys.values() for name in key.candidates])
        found = {given: [items[name] for name in key.candidates if name in items] for given, key in keys.items()}
        return {given: _loads(copies[0].value) for given, copies in found.items() if copies}

    async def _find(self, names: Sequence[str]) -> dict[str, Item]:
        """Returns the items that exist. No URL contains their names, because proxies log URLs."""
        return {name: item for name, item in zip(names, await self.trivet.get_many(names), strict=True) if item}

    async def _locate(self, key: Key) -> str:
        """Returns the key to write. A session that has an old key keeps it, so that older instances find it.

        No write names an old key that does not exist, because that would put a cookie into the members' logs.
        """
        return next(iter(await self._find(key.candidates)), key.name) if key.reads_old_name else key.name

    async def put(self, values: Mapping[Key, bytes], timeout: float | None, if_revision: int | None = None) -> bool:
        """Reports whether the values were stored. A condition applies to a single value. It raises if they do not fit."""
        if sum(map(len, values.values())) > _MAX_REQUEST_BYTES:  # the refusal of a huge request could be lost
            raise TrivetError({"code": "too_large", "detail": "the value exceeds the cluster's limit"})
        entries = [(await self._locate(k), v, _is_evictable(k, v)) for k, v in values.items()]
        key, value, evictable = entries[0]
        if len(values) > 1 or len(value) < _RAW_BYTES or (timeout is not None and timeout <= 0):
            puts = [
                expiring({"op": "put", "key": k, "value64": Base64.of(v), "evictable": mark}, timeout)
                for k, v, mark in entries
            ]
            only_if = [] if if_revision is None else [unchanged(key, if_revision)]
            return (await self.trivet.txn(if_=only_if, then=puts)).succeeded
        condition: dict[str, Any] = {} if if_revision is None else {"if_revision": if_revision}
        ttl = None if timeout is None else min(timeout, LONGEST_TTL)
        try:
            await self.trivet.put(key, value, ttl=ttl, evictable=evictable, **condition)
        except TrivetError as error:
            if error.code != "precondition_failed":
                raise
            return False
        return True

    async def set(self, key: Key, value: object, timeout: float | None, only_if_missing: bool) -> bool:
        """Reports whether the value was stored."""
        if not only_if_missing:
            dropped = await self.set_many({key: dumps(value)}, timeout)
            return not dropped
        try:
            return await self.put({key: dumps(value)}, timeout, if_revision=0)
        except TrivetError as error:
            self._drop_or_raise(key, error)
            return False

    async def set_many(self, values: Mapping[Key, bytes], timeout: float | None) -> list[Key]:
        """Returns the keys whose values were dropped. Their previous values are deleted, so none is served stale."""
        keys = list(values)
        if not keys:
            return []
        if len(keys) <= MAX_OPERATIONS:
            try:
                await self.put(values, timeout)
                return []
            except TrivetError as error:
                if error.code not in ("too_large", "quota_exceeded"):
                    raise
                if len(keys) == 1:
                    self._drop_or_raise(keys[0], error)
                    await self.delete_many(keys)
                    return keys
        dropped = []
        for half in (keys[: len(keys) // 2], keys[len(keys) // 2 :]):
            dropped += await self.set_many({key: values[key] for key in half}, timeout)
        return dropped

    async def touch(self, key: Key, timeout: float | None) -> bool:
        """Only a put removes a timeout. Its condition keeps it from undoing a concurrent write or delete."""
        deadline = monotonic() + self.trivet._api.timeout(None)
        name = await self._locate(key)
        if timeout is not None:
            touch = expiring({"op": "touch", "key": name}, timeout)
            return (await self.trivet.txn(if_=[exists(name)], then=[touch])).succeeded
        while item := await self.trivet.get(name):
            stored = item.value if isinstance(item.value, bytes) else encode(item.value)
            if await self.put({key: stored}, timeout, if_revision=item.mod_revision):
                return True
            if monotonic() > deadline:
                raise TrivetError({"code": "unavailable", "detail": "the entry changes too often to be touched"})
        return False

    async def remaining(self, key: Key) -> float:
        """Returns the seconds until a key expires: 0 if it is missing, and infinity if it has no timeout."""
        deadline = monotonic() + self.trivet._api.timeout(None)
        name = await self._locate(key)
        while monotonic() < deadline:
            (item,) = (await read(self.trivet, [{"op": "get", "key": name}]))["results"]
            if item["status"] == 404:
                return 0
            if not item.get("lease"):
                return math.inf
            if "remaining_ms" in item:  # a follower omits it while it is behind
                return int(item["remaining_ms"]) / 1000
            await self.trivet._runtime.sleep(TICK)
        raise TrivetError({"code": "unavailable", "detail": "the member is too far behind to know the time left"})

    async def incr(self, key: str, delta: int, if_missing: Exception) -> Any:
        def increase(stored: object) -> bytes:
            if stored is None:
                raise if_missing
            return dumps(_loads(stored) + delta)

        if type(delta) is int and abs(delta) < 2**63:
            try:
                result = await self.trivet.txn(if_=[exists(key)], then=[{"op": "add", "key": key, "delta": delta}])
                if not result.succeeded:
                    raise if_missing
                return result.results[0]["value"]
            except TrivetError as error:
                if error.code not in ("not_a_number", "overflow"):
                    raise
        stored = await self.trivet.update(key, increase)  # such as a float, or an integer beyond 64 bits
        return pickle.loads(stored) if stored.startswith(pickle.PROTO) else int(stored)

    async def delete(self, key: Key) -> bool:
        return await self.delete_many([key]) > 0 if key.old_name else await self.trivet.delete(key.name)

    async def delete_many(self, keys: Sequence[Key]) -> int:
        """Returns how many of the entries, which must be distinct, existed."""
        old = await self._find([key.old_name for key in keys if key.old_name])
        names = list(dict.fromkeys([*(key.name for key in keys), *old]))
        deleted = set[str]()
        for start in range(0, len(names), MAX_OPERATIONS):
            part = names[start : start + MAX_OPERATIONS]
            results = (await self.trivet.txn(then=[{"op": "delete", "key": name} for name in part])).results
            deleted.update(name for name, result in zip(part, results, strict=True) if result["deleted"])
        return sum(key.name in deleted or key.old_name in deleted for key in keys)

    async def list_keys(self, prefix: str, after: str | None) -> list[str]:
        """Returns the next page of keys, which is empty at the end."""
        query: Parameters = {"prefix": prefix, "after": after, "keys_only": True, "limit": _LISTED_AT_ONCE}
        return [key_of(item) for item in (await self.trivet.request("GET", "/v1/kv", query=query))["items"]]

    async def clear(self, keys_at_once: int) -> None:
        query: Parameters = {"prefix": self.prefix, "keys_only": True, "limit": keys_at_once}
        while (page := await self.trivet.request("GET", "/v1/kv", query=query)).get("next"):
            await self.trivet.txn(then=[{"op": "delete", "start": self.prefix, "end": key_of(page["items"][-1])}])
        await self.trivet.txn(then=[{"op": "delete", "prefix": self.prefix}])

    def _drop_or_raise(self, key: Key, error: TrivetError) -> None:
        """A value that finds no room is dropped only if Django rebuilds it. Dropping a throttle would turn it off.

        Dropping a session would log its user out, or make Django try 10,000 other keys for a new one.
        """
        if key.is_only_copy or not (error.code == "too_large" or (error.code == "quota_exceeded" and key.is_rebuilt)):
            raise error
        self.on_drop(error)
