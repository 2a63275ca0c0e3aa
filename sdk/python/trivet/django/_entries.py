"""The operations of the cache, on keys of the cluster. They are written once, for both kinds of client."""

import math
import pickle
from base64 import b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from time import monotonic
from typing import Any

from .._api import Parameters
from .._calls import MAX_OPERATIONS, Calls
from .._errors import TrivetError
from .._json import encode
from .._runtime import TICK, T
from .._values import key_of
from ._clients import Operation, end_after, exists, expiring, read, unchanged
from ._unmarked import Unmarked, may_lack_eviction

_MAX_REQUEST_BYTES = 4608 * 1024  # no member accepts a single value of that size
_LISTED_AT_ONCE = 5000
_RAW_BYTES = 4096  # from this size, a single value travels as it is, rather than as Base64 in JSON
_PAGE_NAME = "views.decorators.cache."  # begins the keys of cache_page and of the cache middleware
_PAGE_BYTES = 1024
_SESSION_NAME = "django.contrib.sessions.cache"  # begins the keys of Django's engines cache and cached_db


def dumps(value: object) -> bytes:
    """An integer is stored as a counter. No pickle is valid JSON."""
    return b"%d" % value if type(value) is int and abs(value) < 2**63 else pickle.dumps(value, 5)


def _loads(stored: object) -> Any:
    return pickle.loads(stored) if isinstance(stored, bytes) else stored


def _padded(key: str, value: bytes) -> bytes:
    """Keeps pages and their small entries for headers, which any visitor can add, out of the size classes of throttles.

    Unpickling ignores trailing bytes.
    """
    return value.ljust(_PAGE_BYTES, b"\0") if _PAGE_NAME in key and value.startswith(pickle.PROTO) else value


def _is_only_copy(key: str) -> bool:
    """Reports whether the key holds a session of Django's engine `cache`, as opposed to `cached_db`."""
    return _SESSION_NAME in key and f"{_SESSION_NAME}d_db" not in key


@dataclass(frozen=True)
class Entries:
    """The entries below a prefix. A timeout is in seconds, and None never expires."""

    trivet: Calls
    prefix: str
    on_drop: Callable[[TrivetError], None]
    """Is told why a value was not stored."""

    async def get(self, key: str, default: object) -> Any:
        data = await self.trivet.get_bytes(key)
        if data is None:
            return default
        return pickle.loads(data) if data.startswith(pickle.PROTO) else self.trivet._api.decode(data)

    async def get_many(self, keys: Mapping[T, str]) -> dict[T, Any]:
        items = await self.trivet.get_many(keys.values())
        return {name: _loads(item.value) for name, item in zip(keys, items, strict=True) if item}

    async def put(self, values: Mapping[str, bytes], timeout: float | None, if_revision: int | None = None) -> bool:
        """Reports whether the values were stored. A condition applies to a single value. It raises if they do not fit."""
        if sum(map(len, values.values())) > _MAX_REQUEST_BYTES:  # the refusal of a huge request could be lost
            raise TrivetError({"code": "too_large", "detail": "the value exceeds the cluster's limit"})
        padded = {key: _padded(key, value) for key, value in values.items()}
        return await self.with_room(lambda: self._put_marked(padded, timeout, if_revision))

    async def _put_marked(self, values: Mapping[str, bytes], timeout: float | None, if_revision: int | None) -> bool:
        unmarked = Unmarked(self.trivet, self.prefix)
        is_lock = next(iter(values.values())).startswith(b'"')  # a touch can rewrite one
        try:
            stored = await self._put(values, timeout, if_revision, evictable=not is_lock)
        except TrivetError as error:
            if not may_lack_eviction(error):
                raise
            unmarked.forget()
            return await self._put(values, timeout, if_revision, evictable=False)
        await unmarked.mark_if_needed()
        return stored

    async def _put(
        self, values: Mapping[str, bytes], timeout: float | None, if_revision: int | None, evictable: bool
    ) -> bool:
        key, value = next(iter(values.items()))
        if len(values) > 1 or len(value) < _RAW_BYTES or (timeout is not None and timeout <= 0):
            put: Operation = {"op": "put", "evictable": True} if evictable else {"op": "put"}
            puts = [expiring({**put, "key": k, "value64": b64encode(v).decode()}, timeout) for k, v in values.items()]
            only_if = [] if if_revision is None else [unchanged(key, if_revision)]
            return (await self.trivet.txn(if_=only_if, then=puts)).succeeded
        condition: dict[str, Any] = {} if if_revision is None else {"if_revision": if_revision}
        end = None if timeout is None else end_after(timeout)
        try:
            await self.trivet.put(key, value, expires_at=end, evictable=evictable, **condition)
        except TrivetError as error:
            if error.code != "precondition_failed":
                raise
            return False
        return True

    async def set(self, key: str, value: object, timeout: float | None, only_if_missing: bool) -> bool:
        """Reports whether the value was stored."""
        if not only_if_missing:
            dropped = await self.set_many({key: dumps(value)}, timeout)
            return not dropped
        try:
            return await self.put({key: dumps(value)}, timeout, if_revision=0)
        except TrivetError as error:
            self._drop_or_raise([key], error)
            return False

    async def set_many(self, values: Mapping[str, bytes], timeout: float | None) -> list[str]:
        """Returns the keys whose values are too large. Their previous values are deleted, so none is served stale."""
        keys = list(values)
        if not keys:
            return []
        if len(keys) <= MAX_OPERATIONS:
            try:
                await self.put(values, timeout)
                return []
            except TrivetError as error:
                if error.code not in ("too_large", "quota_exceeded") or len(keys) == 1:
                    self._drop_or_raise(keys, error)
                    await self.delete_many(keys)
                    return keys
        dropped = []
        for half in (keys[: len(keys) // 2], keys[len(keys) // 2 :]):
            dropped += await self.set_many({key: values[key] for key in half}, timeout)
        return dropped

    async def touch(self, key: str, timeout: float | None) -> bool:
        """Only a put changes an expiry time. Its condition keeps it from undoing a concurrent write or delete."""
        deadline = monotonic() + self.trivet._api.timeout(None)
        item = await self.trivet.get(key)
        while item:
            stored = item.value if isinstance(item.value, bytes) else encode(item.value)
            if await self.put({key: stored}, timeout, if_revision=item.mod_revision):
                return True
            if monotonic() > deadline:
                raise TrivetError({"code": "unavailable", "detail": "the entry changes too often to be touched"})
            item = await self.trivet.get(key)
            if item and timeout and item.remaining and abs(item.remaining - timeout) < min(1, timeout / 20):
                return True  # a concurrent call has set the same timeout, as is usual for a busy counter
        return False

    async def remaining(self, key: str) -> float:
        """Returns the seconds until a key expires: 0 if it is missing, and infinity if it has no timeout."""
        deadline = monotonic() + self.trivet._api.timeout(None)
        while monotonic() < deadline:
            (item,) = (await read(self.trivet, [{"op": "get", "key": key}]))["results"]
            if item["status"] == 404:
                return 0
            if not item.get("lease"):
                return math.inf
            if "remaining_ms" in item:  # a follower omits it while it is behind
                return int(item["remaining_ms"]) / 1000
            await self.trivet._runtime.sleep(TICK)
        raise TrivetError({"code": "unavailable", "detail": "the member is too far behind to know the time left"})

    async def incr(self, key: str, delta: int, if_missing: Exception) -> Any:
        return await self.with_room(lambda: self._incr(key, delta, if_missing))

    async def _incr(self, key: str, delta: int, if_missing: Exception) -> Any:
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

    async def delete_many(self, keys: Sequence[str]) -> int:
        """Returns how many of the keys, which must be distinct, existed."""
        deleted = 0
        for start in range(0, len(keys), MAX_OPERATIONS):
            deletes = [{"op": "delete", "key": key} for key in keys[start : start + MAX_OPERATIONS]]
            deleted += sum(result["deleted"] for result in (await self.trivet.txn(then=deletes)).results)
        return deleted

    async def list_keys(self, prefix: str, after: str | None) -> list[str]:
        """Returns the next page of keys, which is empty at the end."""
        query: Parameters = {"prefix": prefix, "after": after, "keys_only": True, "limit": _LISTED_AT_ONCE}
        return [key_of(item) for item in (await self.trivet.request("GET", "/v1/kv", query=query))["items"]]

    async def clear(self, keys_at_once: int) -> None:
        query: Parameters = {"prefix": self.prefix, "keys_only": True, "limit": keys_at_once}
        while (page := await self.trivet.request("GET", "/v1/kv", query=query)).get("next"):
            await self.trivet.txn(then=[{"op": "delete", "start": self.prefix, "end": key_of(page["items"][-1])}])
        await self.trivet.txn(then=[{"op": "delete", "prefix": self.prefix}])

    async def with_room(self, write: Callable[[], Awaitable[T]]) -> T:
        """Runs a write. The cluster evicts entries before it refuses one, so only unmarked ones can be in the way."""
        unmarked, more = Unmarked(self.trivet, self.prefix), True
        deadline = monotonic() + self.trivet._api.timeout(None)
        while True:
            try:
                return await write()
            except TrivetError as error:
                if error.code != "quota_exceeded" or not more or monotonic() > deadline:
                    raise
                try:
                    more = await unmarked.make_room()
                except TrivetError:
                    raise error from None

    def _drop_or_raise(self, keys: Sequence[str], error: TrivetError) -> None:
        """Only a value that is too large for any cache may be dropped. Dropping a throttle would turn it off.

        Dropping a session would log its user out, or make Django try 10,000 other keys for a new one.
        """
        if error.code != "too_large" or any(map(_is_only_copy, keys)):
            raise error
        self.on_drop(error)
