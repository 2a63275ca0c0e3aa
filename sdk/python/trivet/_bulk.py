"""Patches or deletes the documents under a prefix that meet conditions, in groups that each commit atomically.

Each key has a nested transaction that checks the conditions again, so a concurrent write causes no conflict.
"""

from collections.abc import Sequence
from functools import partial
from json.encoder import encode_basestring
from typing import Any

from ._api import Api
from ._conditions import OMITTED
from ._errors import TrivetError
from ._json import encode
from ._key_ranges import range_of
from ._outside_writes import refuse_outside_writes
from ._runtime import Background
from ._transaction import failed_write, name_subject
from ._tx_state import MAX_OPERATIONS
from ._values import Duration, key_of, last_examined
from ._where import Condition, where_parameter
from ._writes import Fields, key_field

GROUP_KEYS = MAX_OPERATIONS // 3  # a key takes a nested transaction, a comparison and a write
GROUP_BYTES = 512 * 1024  # a larger commit would delay the writes of others
GROUPS_IN_FLIGHT = 4
_RESERVED = ("queues/", "pools/")
_EXISTS = {"target": "version", "op": ">", "number": 0}


def _check_prefix(prefix: str) -> None:
    if not isinstance(prefix, str):
        raise TypeError(f"the prefix must be a str, not {prefix!r}")
    if not prefix:
        raise TypeError("the prefix is empty: a bulk change must not cover every key")
    for reserved in _RESERVED:
        if prefix.startswith(reserved) or reserved.startswith(prefix):
            raise ValueError(f"the prefix {prefix!r} overlaps {reserved}, whose keys the cluster manages")


def _encode_key(key: str) -> bytes:
    try:
        return b'"key":%b' % encode_basestring(key).encode()
    except UnicodeEncodeError:
        return encode(key_field(key))[1:-1]


class Bulk:
    """One call of `patch_all` or `delete_all`. `write` is the operation for each document, without its key."""

    def __init__(
        self, api: Api, prefix: str, write: Fields, where: Sequence[Condition], timeout: Duration | None
    ) -> None:
        _check_prefix(prefix)
        self._where = where_parameter(where)
        if where is not OMITTED and not self._where:
            raise TypeError("where is empty: give it a condition, or omit it to change every key under the prefix")
        self._api, self._prefix, self._timeout = api, prefix, timeout
        # These are the same for every key, so they are encoded once, without their opening braces.
        self._check = b'"where":%b}' % self._where.encode() if self._where else encode(_EXISTS)[1:]
        self._write, self._patches = encode(write)[1:], write["op"] == "patch"
        self._final = range_of("")  # the key that was last at the start, so that new keys cannot prolong the call
        self._after: str | None = None
        self._more = True  # the listing has not reached `_final`
        self._pending: list[str] = []  # the keys that were listed and are not yet changed, in order
        self._group_keys = GROUP_KEYS
        self._counts: list[int] = []  # the documents that each group has changed; threads append to it

    async def run(self) -> int:
        """Returns the number of documents that it has changed."""
        refuse_outside_writes(self._api, [{"op": "delete", "prefix": self._prefix}])
        try:
            if last := (await self._page(reverse=True, limit=1))["items"]:
                self._final = range_of(key_of(last[0]))
                while self._pending or self._more:
                    await self._round()
        except TrivetError as error:
            raise self._with_progress(error) from error.__cause__
        return sum(self._counts)

    def _with_progress(self, error: TrivetError) -> TrivetError:
        """The outcome stays `not_applied` only if the call has changed nothing."""
        detail, changed = error.problem.get("detail") or error.problem.get("title"), sum(self._counts)
        progress = {"detail": f"{detail}; documents changed so far: {changed}", "changed": changed}
        return TrivetError(error.problem | progress | {"outcome": "unknown" if changed else error.outcome})

    async def _round(self) -> None:
        """Commits some groups, and meanwhile lists the keys for the next round."""
        steps: list[Background] = []
        while self._pending and len(steps) < GROUPS_IN_FLIGHT:
            steps.append(partial(self._commit, self._take_group()))
        if self._more and not self._pending:
            steps.append(self._list)
        if errors := await self._api.runtime.gather(steps):
            # A group that may have been applied matters most, because the count of changed documents omits it.
            raise next((each for each in errors if getattr(each, "outcome", None) == "unknown"), errors[0])

    def _take_group(self) -> list[str]:
        longest = max(len(key.encode(errors="surrogateescape")) for key in self._pending[: self._group_keys])
        each = 3 * longest + len(self._check) + len(self._write)  # the key appears twice, at worst in base64
        size = max(1, min(self._group_keys, GROUP_BYTES // each))
        group, self._pending = self._pending[:size], self._pending[size:]
        return group

    async def _page(self, **parameters: str | int | None) -> Any:
        query = {"prefix": self._prefix, "keys_only": True, **parameters}
        return await self._api.json("GET", "/v1/kv", query, paged=True, timeout=self._timeout)

    async def _list(self) -> None:
        """Continues after a key, because a cursor would expire when its revision is compacted."""
        page = await self._page(where=self._where, after=self._after, limit=GROUPS_IN_FLIGHT * GROUP_KEYS)
        self._pending = [key for key in map(key_of, page["items"]) if range_of(key) <= self._final]
        self._after = last_examined(page)
        self._more = self._after is not None and range_of(self._after) < self._final

    async def _commit(self, keys: list[str]) -> None:
        template = b'{"op":"txn","if":[{%b,%b],"then":[{%b,%b]}'
        nested = [template % (key, self._check, key, self._write) for key in map(_encode_key, keys)]
        # This never runs, but needs feature level 14. Below it, a patch would replace a value that is not an object.
        otherwise = b'{"op":"require",%b}' % _encode_key(keys[0]) if self._patches else b""
        body = b'{"then":[%b],"else":[%b]}' % (b",".join(nested), otherwise)
        try:
            headers = {"content-type": "application/json"}
            result = await self._api.json("POST", "/v1/txn", None, body, headers=headers, timeout=self._timeout)
        except TrivetError as error:
            if error.code != "too_large" or len(keys) == 1:
                named = [key_field(key) for key in keys]
                name_subject(error, named[0] if error.code == "too_large" else failed_write(error, named))
                raise
        else:
            self._counts.append(sum(each["succeeded"] for each in result["results"]))
            return
        half = len(keys) // 2
        self._group_keys = min(self._group_keys, len(keys) - half)
        await self._commit(keys[:half])
        await self._commit(keys[half:])
