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
from ._clients import Operation, exists, expiring, missing, read, unchanged
from ._cull import SESSION_NAME, Cull, charged_bytes, is_prefix_full

_MAX_REQUEST_BYTES = 4608 * 1024  # no member accepts a single value of that size
_LISTED_AT_ONCE = 5000


def dumps(value: object) -> bytes:
    """An integer is stored as a counter. No pickle is valid JSON."""
    return b"%d" % value if type(value) is int and abs(value) < 2**63 else pickle.dumps(value, 5)


def _loads(stored: object) -> Any:
    return pickle.loads(stored) if isinstance(stored, bytes) else stored


def _is_only_copy(key: str) -> bool:
    """Reports whether the key holds a session of Django's engine `cache`, as opposed to `cached_db`."""
    return SESSION_NAME in key and f"{SESSION_NAME}d_db" not in key


@dataclass(frozen=True)
class Entries:
    """The entries below a prefix. A timeout is in seconds, and None never expires."""

    trivet: Calls
    prefix: str
    key_for: Callable[[str], str]
    """Returns the cluster's key for the name of an entry."""
    has_standard_keys: bool
    """Is true if no key of this cache can have a slash before its first colon."""
    on_drop: Callable[[TrivetError], None]
    """Is told why a value was not stored."""

    async def get(self, key: str, default: object) -> Any:
        item = await self.trivet.get(key)
        return _loads(item.value) if item else default

    async def get_many(self, keys: Mapping[T, str]) -> dict[T, Any]:
        items = await self.trivet.get_many(keys.values())
        return {name: _loads(item.value) for name, item in zip(keys, items, strict=True) if item}

    async def put(
        self,
        values: Mapping[str, bytes],
        timeout: float | None,
        only_if: Sequence[Operation] = (),
        timed: Callable[[Operation, float | None], Operation] = expiring,
    ) -> bool:
        """Reports whether the comparisons held. It raises if the values do not fit, even after a cull."""
        if sum(map(len, values.values())) > _MAX_REQUEST_BYTES:  # the refusal of a huge request could be lost
            raise TrivetError({"code": "too_large", "detail": "the value exceeds the cluster's limit"})
        puts = [
            timed({"op": "put", "key": key, "value64": b64encode(value).decode()}, timeout)
            for key, value in values.items()
        ]
        result = await self._with_room(values, lambda: self.trivet.txn(if_=only_if, then=puts))
        return result.succeeded

    async def set(self, key: str, value: object, timeout: float | None, only_if_missing: bool) -> bool:
        """Reports whether the value was stored."""
        if not only_if_missing:
            dropped = await self.set_many({key: dumps(value)}, timeout)
            return not dropped
        try:
            return await self.put({key: dumps(value)}, timeout, only_if=[missing(key)])
        except TrivetError as error:
            self._drop_or_raise([key], error)
            return False

    async def set_many(self, values: Mapping[str, bytes], timeout: float | None) -> list[str]:
        """Returns the keys whose values did not fit. Their previous values are deleted, so none is served stale."""
        keys = list(values)
        if not keys:
            return []
        if len(keys) <= MAX_OPERATIONS:
            try:
                await self.put(values, timeout)
                return []
            except TrivetError as error:
                if error.code != "too_large" or len(keys) == 1:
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
            if await self.put({key: stored}, timeout, only_if=[unchanged(key, item.mod_revision)]):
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
        return await self._with_room({key: dumps(delta)}, lambda: self._incr(key, delta, if_missing))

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

    async def _with_room(self, values: Mapping[str, bytes], write: Callable[[], Awaitable[T]]) -> T:
        """Runs a write of these values, and culls other entries if the quota of a prefix refuses it."""
        try:
            return await write()
        except TrivetError as error:
            if not is_prefix_full(error):
                raise
            refusal = error
        needed_bytes = sum(charged_bytes(key, value) for key, value in values.items())
        cull = Cull(self.trivet, self.prefix, self.key_for, self.has_standard_keys, values.keys(), needed_bytes)
        try:
            return await cull.retry(write, refusal)
        except TrivetError as error:
            if error.code == "permission_denied":  # a token for a part of the prefix cannot list the cache
                raise refusal from None
            raise

    def _drop_or_raise(self, keys: Sequence[str], error: TrivetError) -> None:
        """A value that does not fit may be dropped, unless it is a session.

        Dropping a session would log its user out, or make Django try 10,000 other keys for a new one.
        """
        if error.code not in ("quota_exceeded", "too_large") or any(map(_is_only_copy, keys)):
            raise error
        self.on_drop(error)
