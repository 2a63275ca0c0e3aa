"""The cache backend `trivet.django.cache.TrivetCache`."""

import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from time import monotonic
from typing import Any

from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.exceptions import ImproperlyConfigured

from .._calls import Calls
from .._errors import TrivetError, log
from .._runtime import run
from ._cache_keys import Key, as_listed, key_for
from ._cache_lock import CacheLock, LockError, LockNotOwnedError
from ._clients import async_client, blocking_client, checked_prefix
from ._entries import Entries, dumps
from ._pattern import Pattern, escape

__all__ = ["CacheLock", "LockError", "LockNotOwnedError", "TrivetCache"]

_LONGEST_KEY_BYTES = 1024
_CLEARED_AT_ONCE = 5000  # the cluster limits the keys that one request deletes
_WARNING_INTERVAL_SECONDS = 60


class TrivetCache(BaseCache):
    """Keeps its entries below `OPTIONS["prefix"]`, which is `cache/` by default. `LOCATION` replaces the endpoints.

    Values are pickled, so whoever can write below the prefix can run code in this process. The cluster evicts entries to
    make room, but no locks, and no sessions of Django's engine `cache`. A write that still finds none raises an error,
    unless Django can rebuild its value, as it can a page. Such a value, or one that is too large, is not stored, and the
    one that it was to replace is deleted. `add` and `incr` are atomic.

    `ttl`, `keys`, `delete_pattern`, `lock` and `set(nx=True)` work as in django-redis.
    """

    _warned = -math.inf

    def __init__(self, location: str | Sequence[str], params: Mapping[str, Any]) -> None:
        super().__init__(params)
        self._endpoints = location if isinstance(location, str) else ",".join(location)
        options = params.get("OPTIONS", {})
        if unknown := options.keys() - {"prefix", "MAX_ENTRIES", "CULL_FREQUENCY"}:
            raise ImproperlyConfigured(
                f"the cache has no option {min(unknown)}: its own option is prefix, and the client's go in TRIVET"
            )
        self._prefix = checked_prefix(options.get("prefix", "cache/"), "the cache's prefix")

    def get(self, key: object, default: object = None, version: int | None = None) -> Any:
        return run(self._blocking().get(self._key(key, version), default))

    async def aget(self, key: object, default: object = None, version: int | None = None) -> Any:
        return await self._async().get(self._key(key, version), default)

    def get_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        return run(self._blocking().get_many({key: self._key(key, version) for key in keys}))

    async def aget_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        return await self._async().get_many({key: self._key(key, version) for key in keys})

    def set(
        self,
        key: object,
        value: object,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
    ) -> bool | None:
        """Returns None, which views rely on when they call it in a post-render callback. With `nx`, it is `add`."""
        stored = run(self._blocking().set(self._key(key, version), value, self._seconds(timeout), only_if_missing=nx))
        return stored if nx else None

    async def aset(
        self,
        key: object,
        value: object,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
    ) -> bool | None:
        stored = await self._async().set(self._key(key, version), value, self._seconds(timeout), only_if_missing=nx)
        return stored if nx else None

    def set_many(
        self, data: Mapping[Any, object], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        return run(self._set_many(self._blocking(), data, timeout, version))

    async def aset_many(
        self, data: Mapping[Any, object], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        return await self._set_many(self._async(), data, timeout, version)

    def add(self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._blocking().set(self._key(key, version), value, self._seconds(timeout), only_if_missing=True))

    async def aadd(
        self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        return await self._async().set(self._key(key, version), value, self._seconds(timeout), only_if_missing=True)

    def touch(self, key: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._blocking().touch(self._key(key, version), self._seconds(timeout)))

    async def atouch(self, key: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return await self._async().touch(self._key(key, version), self._seconds(timeout))

    def incr(self, key: object, delta: int = 1, version: int | None = None) -> Any:
        return run(self._blocking().incr(self._name(key, version), delta, ValueError(f"Key '{key}' not found")))

    async def aincr(self, key: object, delta: int = 1, version: int | None = None) -> Any:
        return await self._async().incr(self._name(key, version), delta, ValueError(f"Key '{key}' not found"))

    def delete(self, key: object, version: int | None = None) -> bool:
        return run(self._blocking().delete(self._key(key, version)))

    async def adelete(self, key: object, version: int | None = None) -> bool:
        return await self._async().delete(self._key(key, version))

    def delete_many(self, keys: Iterable[object], version: int | None = None) -> int:
        """Returns the number of deleted entries."""
        return run(self._blocking().delete_many(list({self._key(key, version) for key in keys})))

    async def adelete_many(self, keys: Iterable[object], version: int | None = None) -> int:
        return await self._async().delete_many(list({self._key(key, version) for key in keys}))

    def clear(self) -> None:
        run(self._blocking().clear(_CLEARED_AT_ONCE))

    async def aclear(self) -> None:
        await self._async().clear(_CLEARED_AT_ONCE)

    def ttl(self, key: object, version: int | None = None) -> int | None:
        """Returns the seconds that an entry has left: 0 if it is missing, and None if it has no timeout."""
        seconds = run(self._blocking().remaining(self._key(key, version)))
        return None if seconds == math.inf else round(seconds)

    def keys(self, search: str, version: int | None = None) -> list[str]:
        """Returns the keys that match a glob pattern.

        A key whose full name, with `KEY_PREFIX` and `KEY_FUNCTION` applied, exceeds 1,024 bytes or begins with `#` is
        stored under a hash. Neither this method nor `delete_pattern` can find it by its name.
        """
        start = self._prefix + str(self.make_key("", version))
        pages = self._matching(search, version, self.key_prefix)
        return [as_listed(key.removeprefix(start)) for page in pages for key in page]

    def delete_pattern(
        self, pattern: str, version: int | None = None, prefix: str | None = None, *, itersize: int | None = None
    ) -> int:
        """Deletes the entries that match a glob pattern, and returns their number.

        `prefix` replaces `KEY_PREFIX`. `itersize` has no effect.
        """
        pages = self._matching(pattern, version, self.key_prefix if prefix is None else prefix)
        return sum(run(self._blocking().delete_many(list(map(Key, page)))) for page in pages)

    def lock(
        self,
        key: object,
        version: int | None = None,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        *,
        thread_local: bool = True,
    ) -> CacheLock:
        """Returns a lock that is not acquired yet. Without a timeout, it stays held if its holder crashes."""
        return CacheLock(
            self._blocking(),
            self._name(key, version),
            timeout=self._seconds(timeout),
            sleep=sleep,
            blocking=blocking,
            blocking_timeout=blocking_timeout,
            thread_local=thread_local,
        )

    def _blocking(self) -> Entries:
        return self._entries(blocking_client(self._endpoints))

    def _async(self) -> Entries:
        return self._entries(async_client(self._endpoints))

    def _entries(self, trivet: Calls) -> Entries:
        return Entries(trivet, self._prefix, self._warn_of_drop)

    def _key(self, key: object, version: int | None) -> Key:
        return key_for(key, lambda name: self._name(name, version))

    def _name(self, key: object, version: int | None) -> str:
        """Replaces a name that the cluster would refuse with its hash."""
        name = str(self.make_and_validate_key(key, version))
        data = name.encode(errors="surrogatepass")
        has_surrogates = data != name.encode(errors="ignore")
        if len(data) > _LONGEST_KEY_BYTES or has_surrogates or name.startswith("#"):
            name = f"#{hashlib.sha256(data).hexdigest()}"
        return self._prefix + name

    def _seconds(self, timeout: Any) -> float | None:
        """A timeout may be text, as from an environment variable."""
        if timeout is DEFAULT_TIMEOUT:
            timeout = self.default_timeout
        return None if timeout is None else float(timeout)

    def _warn_of_drop(self, error: TrivetError) -> None:
        if monotonic() - TrivetCache._warned > _WARNING_INTERVAL_SECONDS:
            TrivetCache._warned = monotonic()
            log.warning("the cache %s is dropping values: %s", self._prefix, error)

    async def _set_many(
        self, entries: Entries, data: Mapping[Any, object], timeout: Any, version: int | None
    ) -> list[Any]:
        names = {self._key(name, version): name for name in data}
        values = {key: dumps(data[name]) for key, name in names.items()}
        return [names[key] for key in await entries.set_many(values, self._seconds(timeout))]

    def _matching(self, glob: str, version: int | None, key_prefix: str) -> Iterator[list[str]]:
        """Yields pages of the cluster's keys."""
        version = self.version if version is None else version
        pattern = Pattern(self.key_func(glob, escape(str(key_prefix)), version))
        if pattern.start.startswith("#"):
            raise ValueError("no pattern finds keys that begin with #, which are stored as hashes: change KEY_PREFIX")
        after = None
        while page := run(self._blocking().list_keys(self._prefix + pattern.start, after)):
            yield [key for key in page if pattern.matches(key.removeprefix(self._prefix))]
            after = page[-1]
