"""The cache backend `trivet.django.cache.TrivetCache`."""

import hashlib
import math
import pickle
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from time import monotonic
from typing import Any

from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.exceptions import ImproperlyConfigured

from .._api import Parameters
from .._calls import MAX_OPERATIONS, Calls
from .._errors import TrivetError, log
from .._runtime import run
from .._values import key_of
from ._clients import async_client, blocking_client, checked_prefix, exists, expiring

__all__ = ["TrivetCache"]

_LONGEST_KEY_BYTES = 1024
_LARGEST_BATCH_BYTES = 6 * 2**20  # in Base64; no member accepts a single value of that size
_CLEARED_AT_ONCE = 5000
_REFUSALS = ("quota_exceeded", "too_large")
_Operation = dict[str, object]


def _dumps(value: object) -> bytes:
    """An integer is stored as a counter. No pickle is valid JSON."""
    return b"%d" % value if type(value) is int and abs(value) < 2**63 else pickle.dumps(value, 5)


def _loads(stored: object) -> Any:
    return pickle.loads(stored) if isinstance(stored, bytes) else stored


class TrivetCache(BaseCache):
    """Keeps its entries below `OPTIONS["prefix"]`, which is `cache/` by default. `LOCATION` replaces the client's endpoints.

    Values are pickled, so whoever can write below the prefix can run code in this process. Nothing is evicted: give the prefix a
    quota. A value that does not fit is not stored, and the one that it was to replace is deleted. `add` and `incr` are atomic.
    """

    _warned = -math.inf

    def __init__(self, location: str | Sequence[str], params: Mapping[str, Any]) -> None:
        super().__init__(params)
        self._endpoints = location if isinstance(location, str) else ",".join(location)
        if unknown := params.get("OPTIONS", {}).keys() - {"prefix", "MAX_ENTRIES", "CULL_FREQUENCY"}:
            raise ImproperlyConfigured(
                f"the cache has no option {min(unknown)}: its own option is prefix, and the client's go in TRIVET"
            )
        self._prefix = checked_prefix(params.get("OPTIONS", {}).get("prefix", "cache/"), "the cache's prefix")

    def get(self, key: object, default: object = None, version: int | None = None) -> Any:
        return run(self._get(blocking_client(self._endpoints), key, default, version))

    async def aget(self, key: object, default: object = None, version: int | None = None) -> Any:
        return await self._get(async_client(self._endpoints), key, default, version)

    def get_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        return run(self._get_many(blocking_client(self._endpoints), keys, version))

    async def aget_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        return await self._get_many(async_client(self._endpoints), keys, version)

    def set(self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        run(self._store(blocking_client(self._endpoints), [self._put(self._key(key, version), value, timeout)]))

    async def aset(
        self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> None:
        await self._store(async_client(self._endpoints), [self._put(self._key(key, version), value, timeout)])

    def set_many(
        self, data: Mapping[Any, object], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        return run(self._set_many(blocking_client(self._endpoints), data, timeout, version))

    async def aset_many(
        self, data: Mapping[Any, object], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        return await self._set_many(async_client(self._endpoints), data, timeout, version)

    def add(self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._add(blocking_client(self._endpoints), key, value, timeout, version))

    async def aadd(
        self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        return await self._add(async_client(self._endpoints), key, value, timeout, version)

    def touch(self, key: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._touch(blocking_client(self._endpoints), key, timeout, version))

    async def atouch(self, key: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return await self._touch(async_client(self._endpoints), key, timeout, version)

    def incr(self, key: object, delta: int = 1, version: int | None = None) -> Any:
        return run(self._incr(blocking_client(self._endpoints), key, delta, version))

    async def aincr(self, key: object, delta: int = 1, version: int | None = None) -> Any:
        return await self._incr(async_client(self._endpoints), key, delta, version)

    def delete(self, key: object, version: int | None = None) -> bool:
        return run(blocking_client(self._endpoints).delete(self._key(key, version)))

    async def adelete(self, key: object, version: int | None = None) -> bool:
        return await async_client(self._endpoints).delete(self._key(key, version))

    def delete_many(self, keys: Iterable[object], version: int | None = None) -> None:
        run(self._delete(blocking_client(self._endpoints), list({self._key(key, version) for key in keys})))

    async def adelete_many(self, keys: Iterable[object], version: int | None = None) -> None:
        await self._delete(async_client(self._endpoints), list({self._key(key, version) for key in keys}))

    def clear(self) -> None:
        run(self._clear(blocking_client(self._endpoints)))

    async def aclear(self) -> None:
        await self._clear(async_client(self._endpoints))

    def _key(self, key: object, version: int | None) -> str:
        """Replaces a name that the cluster would refuse with its hash."""
        name = str(self.make_and_validate_key(key, version))
        data = name.encode(errors="surrogatepass")
        usable = len(data) <= _LONGEST_KEY_BYTES and data == name.encode(errors="ignore") and not name.startswith("#")
        return self._prefix + (name if usable else f"#{hashlib.sha256(data).hexdigest()}")

    def _expiring(self, op: _Operation, timeout: Any) -> _Operation:
        return expiring(op, self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout)

    def _put(self, key: str, value: object, timeout: Any) -> _Operation:
        return self._expiring({"op": "put", "key": key, "value64": b64encode(_dumps(value)).decode()}, timeout)

    async def _write(self, trivet: Calls, ops: Sequence[_Operation], unless: Sequence[_Operation] = ()) -> bool:
        """Reports whether the operations were applied. A huge request is not sent, because its refusal could be lost."""
        if sum(len(str(op.get("value64"))) for op in ops) > _LARGEST_BATCH_BYTES:
            raise TrivetError({"code": "too_large"})
        return not await trivet.txn(if_=unless, else_=ops) if unless else bool(await trivet.txn(then=ops))

    def _refused(self, error: TrivetError) -> None:
        """Raises the error, unless it says that a value does not fit."""
        if error.code not in _REFUSALS:
            raise error
        if monotonic() - TrivetCache._warned > 60:
            TrivetCache._warned = monotonic()
            log.warning("the cache %s is dropping values: %s", self._prefix, error.code)

    async def _store(self, trivet: Calls, ops: Sequence[_Operation]) -> list[str]:
        """Returns the keys whose values did not fit."""
        if len(ops) <= MAX_OPERATIONS:
            try:
                await self._write(trivet, ops)
                return []
            except TrivetError as error:
                if error.code != "too_large" or len(ops) == 1:
                    self._refused(error)
                    keys = [str(op["key"]) for op in ops]
                    await self._delete(trivet, keys)
                    return keys
        half = len(ops) // 2
        return await self._store(trivet, ops[:half]) + await self._store(trivet, ops[half:])

    async def _delete(self, trivet: Calls, keys: Sequence[str]) -> None:
        for start in range(0, len(keys), MAX_OPERATIONS):
            await trivet.txn(then=[{"op": "delete", "key": key} for key in keys[start : start + MAX_OPERATIONS]])

    async def _get(self, trivet: Calls, key: object, default: object, version: int | None) -> Any:
        item = await trivet.get(self._key(key, version))
        return _loads(item.value) if item else default

    async def _get_many(self, trivet: Calls, keys: Iterable[object], version: int | None) -> dict[Any, Any]:
        names = list(keys)
        items = await trivet.get_many([self._key(name, version) for name in names])
        return {name: _loads(item.value) for name, item in zip(names, items, strict=True) if item}

    async def _set_many(
        self, trivet: Calls, data: Mapping[Any, object], timeout: Any, version: int | None
    ) -> list[Any]:
        names = {self._key(name, version): name for name in data}
        ops = [self._put(key, data[name], timeout) for key, name in names.items()]
        return [names[key] for key in await self._store(trivet, ops)] if ops else []

    async def _add(self, trivet: Calls, key: object, value: object, timeout: Any, version: int | None) -> bool:
        key = self._key(key, version)
        try:
            return await self._write(trivet, [self._put(key, value, timeout)], unless=[exists(key)])
        except TrivetError as error:
            self._refused(error)
            return False

    async def _touch(self, trivet: Calls, key: object, timeout: Any, version: int | None) -> bool:
        key = self._key(key, version)
        touch: _Operation = {"op": "touch", "key": key}
        if (op := self._expiring(touch, timeout)) is not touch:
            return bool(await trivet.txn(if_=[exists(key)], then=[op]))
        while item := await trivet.get(key):  # only a put removes a TTL
            try:
                await trivet.put(key, item.value, if_revision=item.mod_revision)
                return True
            except TrivetError as error:
                if error.code != "precondition_failed":
                    raise
        return False

    async def _incr(self, trivet: Calls, name: object, delta: int, version: int | None) -> Any:
        key, missing = self._key(name, version), ValueError(f"Key '{name}' not found")

        def increase(stored: object) -> bytes:
            if stored is None:
                raise missing
            return _dumps(_loads(stored) + delta)

        if type(delta) is int and abs(delta) < 2**63:
            try:
                if result := await trivet.txn(if_=[exists(key)], then=[{"op": "add", "key": key, "delta": delta}]):
                    return result.results[0]["value"]
                raise missing
            except TrivetError as error:
                if error.code not in ("not_a_number", "overflow"):
                    raise
        stored = await trivet.update(key, increase)  # such as a float, or an integer beyond 64 bits
        return pickle.loads(stored) if stored.startswith(pickle.PROTO) else int(stored)

    async def _clear(self, trivet: Calls) -> None:
        """The cluster limits the keys that one request deletes."""
        query: Parameters = {"prefix": self._prefix, "keys_only": True, "limit": _CLEARED_AT_ONCE}
        while (page := await trivet.request("GET", "/v1/kv", query=query)).get("next"):
            await trivet.txn(then=[{"op": "delete", "start": self._prefix, "end": key_of(page["items"][-1])}])
        await trivet.txn(then=[{"op": "delete", "prefix": self._prefix}])
