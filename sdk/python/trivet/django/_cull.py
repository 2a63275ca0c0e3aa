"""Makes room in a cache whose quota is full.

The cluster records neither reads nor the sizes of values. So a cull lists a few windows of keys, reads a sample of
their values, and deletes the part of the sample that ranks worst by size and age.

Workers do not coordinate, because a full prefix has no room for a lock. Instead, each ranks the cache as it was at one
revision, and only if its write was refused after that revision. Workers that cull at once therefore choose among the
same entries, rather than each taking a share of what the others have left.
"""

import pickle
import random
import re
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from string import ascii_letters, digits
from time import monotonic
from typing import Any

from .._calls import MAX_OPERATIONS, Calls
from .._errors import TrivetError
from .._runtime import T
from .._values import value_of
from ._clients import Operation, read

PAGE_NAME = "views.decorators.cache."  # begins the keys of cache_page and of the cache middleware
SESSION_NAME = "django.contrib.sessions.cache"  # begins the keys of Django's engines cache and cached_db

_MAX_CULLS = 8  # for one write; other workers may take the room that a cull has made
_SAMPLE_KEYS = MAX_OPERATIONS
_SAMPLE_BYTES = 2**20  # reading stops once a sample has this size
_WINDOW_KEYS = 80
_INITIAL_KEYS = 2
_SWEPT_KEYS = _SAMPLE_KEYS - 3 * _WINDOW_KEYS - len(digits + ascii_letters) * _INITIAL_KEYS
_MISSED_RATIO = 4  # a sample has missed the large entries if the average entry is this much larger than its worst
_MAX_SORTED_KEYS = 16_384  # dozens of processes that sort a larger cache at once overload a member
_SORTED_KEYS_PER_SECOND = 2000  # limits how often a process has the cluster sort a cache by age
_CULLED_SHARE = 1 / 4  # of the sample's bytes
_RANK_SPREAD = 100
_DELETED_AT_ONCE = MAX_OPERATIONS // 4  # each takes a nested transaction, a comparison and a delete
_OVERHEAD_BYTES = 128  # what a quota charges for a key, beside its name and value
_PAGE_RANK_BYTES = 32 * 1024

# For each prefix, the key at which this process continues its sweep through the cache.
_sweeps: dict[str, str] = {}
# For each prefix, the key that ranked worst in the last cull of this process.
_last_victims: dict[str, str] = {}
# For each prefix, when this process may next have the cluster sort the cache.
_next_sorts: dict[str, float] = {}


@dataclass(frozen=True)
class _Entry:
    key: str
    mod_revision: int
    size_bytes: int

    def rank(self, revision: int) -> int:
        """Entries with a higher rank are culled first. Size counts more than age, because throttles are small."""
        size = self.size_bytes
        if PAGE_NAME in self.key:  # any visitor can add pages, and each has a small second entry for its headers
            size = max(size, _PAGE_RANK_BYTES)
        elif SESSION_NAME in self.key:
            size = _OVERHEAD_BYTES
        return size**2 * (revision - self.mod_revision + 1)


@dataclass(frozen=True)
class Cull:
    """The culls for one write."""

    trivet: Calls
    prefix: str
    key_for: Callable[[str], str]
    """Returns the cluster's key for the name of an entry."""
    has_standard_keys: bool
    written_keys: Collection[str]
    needed_bytes: int

    async def retry(self, write: Callable[[], Awaitable[T]], refusal: TrivetError) -> T:
        """Repeats a write that a quota has refused, and culls in between. It raises if that has not made room."""
        quota = re.search(r"its quota is (\d+)", str(refusal))  # only admins may read the quotas themselves
        quota_bytes = int(quota[1]) if quota else 0
        if quota and self.needed_bytes > quota_bytes / 2:
            raise refusal  # one write is not worth most of the cache
        for _ in range(_MAX_CULLS):
            count = (await read(self.trivet, [_listing(prefix=self.prefix, limit=1)]))["results"][0]["count"]
            keys, revision, last_swept = await self._candidates(count)
            try:
                return await write()
            except TrivetError as error:
                if not is_prefix_full(error):
                    raise
            _sweeps[self.prefix] = last_swept
            if not await self._cull(keys, revision, count, quota_bytes):
                break
            try:
                return await write()
            except TrivetError as error:
                if not is_prefix_full(error):
                    raise
        return await write()

    async def _cull(self, keys: set[str], revision: int, count: int, quota_bytes: int) -> bool:
        """Reports whether another cull could help."""
        try:
            sample = await self._sample(keys.difference(self.written_keys), revision)
            if sample and _SAMPLE_KEYS < count <= _MAX_SORTED_KEYS:
                worst = max(sample, key=lambda entry: entry.rank(revision))
                if worst.size_bytes * _MISSED_RATIO < quota_bytes / count:
                    sample += await self._sample_by_age(keys.union(self.written_keys), revision, count)
        except TrivetError as error:
            if error.code != "compacted":
                raise
            return True
        victims = self._choose(sample, revision)
        if not victims:
            return False
        _last_victims[self.prefix] = victims[0].key
        for start in range(0, len(victims), _DELETED_AT_ONCE):
            await self.trivet.txn(then=[_delete_if_unchanged(v) for v in victims[start : start + _DELETED_AT_ONCE]])
        return True

    async def _candidates(self, count: int) -> tuple[set[str], int, str]:
        """Returns keys, the revision at which they were listed, and the key after which the sweep continues.

        Adjacent keys tend to hold the same kind of entry. So in a large cache, windows surround the first cached page,
        the written key, the worst entry of the previous cull, and the initials. The other keys continue a sweep in key
        order, which each process begins at a key of its own. Finding the oldest keys would take a scan of the cache.
        """
        listings = [_listing(prefix=self.prefix, limit=_SAMPLE_KEYS)]
        if count > _SAMPLE_KEYS:
            pages, written = self.key_for(f"{PAGE_NAME}cache_page"), min(self.written_keys)
            listings = [self._after(_sweeps.get(self.prefix, written), _SWEPT_KEYS)]
            for center in (pages, written, _last_victims.get(self.prefix, pages)):
                listings += self._window(center, _WINDOW_KEYS)
            for initial in digits + ascii_letters:
                listings += self._window(self.key_for(initial), _INITIAL_KEYS)
        response = await read(self.trivet, listings)
        swept = response["results"][0]
        last = swept["items"][-1].get("key", self.prefix) if swept.get("more") else self.prefix
        return {key for key in _listed_keys(response) if not self._is_nested(key)}, response["revision"], last

    def _is_nested(self, key: str) -> bool:
        """Reports whether a key lies below a longer prefix. Only a cache with Django's own form of keys can tell."""
        name = key.removeprefix(self.prefix)
        return self.has_standard_keys and "/" in name.partition(":")[0]

    def _window(self, center: str, keys: int) -> list[Operation]:
        half = keys // 2
        return [_listing(start=self.prefix, end=center + "\0", order="desc", limit=half), self._after(center, half)]

    def _after(self, key: str, limit: int) -> Operation:
        return _listing(start=key + "\0", end=self.prefix[:-1] + "0", limit=limit)  # 0 is the character after the slash

    async def _sample(self, candidates: set[str], revision: int) -> list[_Entry]:
        """Reads the candidates in random order, until the sample is large enough."""
        keys = random.sample(list(candidates), len(candidates))
        sample = []
        unread_bytes = max(_SAMPLE_BYTES, 2 * self.needed_bytes)
        at_once = 2  # the values may be large
        while keys and unread_bytes > 0:
            # Unlike a get, a range can read a past revision.
            ranges = [{"op": "range", "start": key, "end": key + "\0", "revision": revision} for key in keys[:at_once]]
            try:
                response = await read(self.trivet, ranges)
            except TrivetError as error:
                if error.code != "too_large" or at_once == 1:
                    raise
                at_once //= 2
                continue
            del keys[:at_once]
            at_once *= 2
            for item in _items(response):
                entry = _entry_of(item)
                unread_bytes -= entry.size_bytes if entry else len(str(item))
                if entry:
                    sample.append(entry)
        return sample

    async def _sample_by_age(self, known: set[str], revision: int, count: int) -> list[_Entry]:
        """Samples the oldest and the newest entries, which finds those of a previous `VERSION` or `KEY_PREFIX`.

        That takes a scan of the cache, so it is the last resort.
        """
        if monotonic() < _next_sorts.get(self.prefix, 0):
            return []
        sample = []
        for order in ("asc", "desc"):
            listing = _listing(prefix=self.prefix, sort="mod_revision", order=order, limit=_SAMPLE_KEYS)
            try:
                keys = _listed_keys(await read(self.trivet, [listing])) - known
            except TrivetError as error:
                if error.code != "too_large":  # the cluster limits the keys that it sorts
                    raise
                break
            sample += await self._sample({key for key in keys if not self._is_nested(key)}, revision)
            known = known | keys
        _next_sorts[self.prefix] = monotonic() + count / _SORTED_KEYS_PER_SECOND
        return sample

    def _choose(self, sample: list[_Entry], revision: int) -> list[_Entry]:
        """Frees the needed bytes, and then a share of the sample, as long as the entries rank near the worst."""
        share_bytes = _CULLED_SHARE * sum(entry.size_bytes for entry in sample)
        ranked = sorted(sample, key=lambda entry: entry.rank(revision), reverse=True)
        has_pages = any(PAGE_NAME in entry.key for entry in sample)
        victims = []
        freed_bytes = 0
        for entry in ranked[: (len(ranked) + 1) // 2]:  # a new sample has better victims than the other half
            near_worst = entry.rank(revision) * _RANK_SPREAD >= ranked[0].rank(revision)
            if freed_bytes >= self.needed_bytes and (freed_bytes >= share_bytes or not near_worst):
                break
            if has_pages and not near_worst:  # the next sample has more pages, so no throttle need make room
                break
            victims.append(entry)
            freed_bytes += entry.size_bytes
        return victims


def is_prefix_full(error: TrivetError) -> bool:
    """A full store has the same code. Culling for it would hand the whole cache, throttles included, to other data."""
    return error.code == "quota_exceeded" and "the store would hold" not in str(error)


def _listing(**options: object) -> Operation:
    return {"op": "range", "keys_only": True, **options}


def _items(response: dict[str, Any]) -> list[dict[str, Any]]:
    return [item for result in response["results"] for item in result["items"]]


def _listed_keys(response: dict[str, Any]) -> set[str]:
    return {item["key"] for item in _items(response) if "key" in item}  # the cache writes no binary keys


def _entry_of(item: dict[str, Any]) -> _Entry | None:
    """Returns None for anything but a pickle or a counter, such as a lock or another program's document."""
    value = value_of(item)
    if type(value) is int:
        value = b"%d" % value
    elif not (isinstance(value, bytes) and value.startswith(pickle.PROTO)):
        return None
    return _Entry(item["key"], item["mod_revision"], charged_bytes(item["key"], value))


def charged_bytes(key: str, value: bytes) -> int:
    """Returns what a quota charges for an entry."""
    return len(key.encode()) + len(value) + _OVERHEAD_BYTES


def _delete_if_unchanged(entry: _Entry) -> Operation:
    unchanged = {"key": entry.key, "target": "mod_revision", "op": "==", "number": entry.mod_revision}
    return {"op": "txn", "if": [unchanged], "then": [{"op": "delete", "key": entry.key}]}
