"""The `tx` that the function of a transaction gets."""

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Concatenate

from ._arguments import patch_fields
from ._calls import Calls
from ._conditions import OMITTED
from ._json import decoder
from ._pages import Pages, of_index, of_prefix
from ._query import Reader
from ._runtime import P, T, blocking, like
from ._tx_state import TxState
from ._values import Duration, Item, Page, in_seconds, key_of
from ._where import Condition
from ._writes import add_operation, cancel_operation, enqueue_fields, key_field, put_fields

_decode_exactly = decoder(decimals=True)


class _CheckedReader(Reader):
    """Reads the pages of one query or listing, on which the commit then depends."""

    _checking = True

    def __init__(self, state: TxState, subject: str, query: Mapping[str, object], listing: bool = False) -> None:
        self._api, self._state, self._subject, self._query = state.api, state, subject, query
        self._listing = listing
        self._on_check: Callable[[str], None] | None = None

    async def _begin_page(self, timeout: Duration | None) -> dict[str, Any]:
        self._on_check = self._on_check or await self._state.begin_pages(self._subject, self._query, self._listing)
        limits = self._state.limits()
        return limits if timeout is None else limits | {"timeout": min(limits["timeout"], in_seconds(timeout))}

    def _checked(self, page: dict[str, Any]) -> dict[str, Any]:
        assert self._on_check
        self._on_check(page["check"])
        if not self._listing:
            self._state.seen.update(map(key_of, page["items"]))
        return page


def _guarded(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Lets a call that is refused prevent the commit, even if its arguments do not fit its signature."""

    @functools.wraps(method)
    def call(self: "BaseTx", /, *args: P.args, **options: P.kwargs) -> T:
        with self._state.guarded():
            return method(self, *args, **options)

    return call


def _tracked(
    read: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """Lets a read that is not awaited prevent the commit, because `if tx.get(key)` would always hold."""

    @functools.wraps(read)
    def call(self: "BaseTx", /, *args: P.args, **options: P.kwargs) -> Coroutine[Any, Any, T]:
        self._state.coroutines.append(coroutine := read(self, *args, **options))
        return coroutine

    return call


class BaseTx:
    def __init__(self, state: TxState) -> None:
        self._state = state

    @property
    def ops(self) -> list[Mapping[str, object]]:
        """Append any other operation of the API here, such as the deletion of a prefix.

        All writes apply in the order in which they were made.
        """
        if self._state.over:  # an operation that is added now would be lost
            raise AttributeError("a tx has no ops after its function has returned")
        return self._state.ops

    @ops.setter
    def ops(self, ops: list[Mapping[str, object]]) -> None:
        with self._state.guarded():
            self._state.ops = ops

    @_guarded
    def put(
        self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        ttl_pauses: bool = False,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
        evictable: bool = False,
    ) -> None:
        """The numbers that `get` has read keep their digits."""
        fields = put_fields(ttl, ttl_pauses, expires_at, keep_ttl, evictable)
        self._state.write({"op": "put", **key_field(key), "value64": self._state.encode(value), **fields}, key)

    @_guarded
    def insert(
        self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        ttl_pauses: bool = False,
        expires_at: datetime | None = None,
        evictable: bool = False,
    ) -> None:
        """Like `put`, but the transaction fails with `key_exists` if the key exists at its commit.

        It reads nothing, and causes no conflict.
        """
        fields = put_fields(ttl, ttl_pauses, expires_at, evictable=evictable) | {"if_none_match": True}
        self._state.write({"op": "put", **key_field(key), "value64": self._state.encode(value), **fields}, key)

    @_guarded
    def require(self, key: str) -> None:
        """Makes the transaction fail with `key_not_found` unless the key exists at its commit.

        It reads nothing, and does not conflict with writes to the key.
        """
        self._state.write({"op": "require", **key_field(key)}, key)

    @_guarded
    def delete(self, key: str) -> None:
        self._state.write({"op": "delete", **key_field(key)}, key)

    @_guarded
    def patch(self, key: str, patch: Mapping[str, object]) -> None:
        """If the key does not exist, the transaction fails with `key_not_found`."""
        copy = _decode_exactly(
            self._state.encoder.encode(patch_fields(patch))
        )  # the function may change it before the commit
        self._state.write({"op": "patch", **key_field(key), "json": copy}, key)

    @_guarded
    def add(
        self,
        key: str,
        delta: int = 1,
        *,
        min: int = OMITTED,
        max: int = OMITTED,
        ttl: Duration | None = None,
        field: str = OMITTED,
    ) -> None:
        """If the sum is out of bounds, the transaction fails with `out_of_bounds`."""
        self._state.write(add_operation(key, delta, min, max, ttl, field), key)

    @_guarded
    def enqueue(
        self,
        queue: str,
        value: object,
        *,
        delay: Duration | None = None,
        run_at: datetime | None = None,
        group: str | None = None,
        unique: str = OMITTED,
        replace: bool = False,
    ) -> None:
        fields = enqueue_fields(delay, run_at, group, unique, replace)
        self._state.write({"op": "enqueue", "queue": queue, "value64": self._state.encode(value), **fields})

    @_guarded
    def cancel_job(self, queue: str, *, id: str = OMITTED, unique: str = OMITTED) -> None:
        self._state.write(cancel_operation(queue, id, unique))

    async def _get(self, key: str) -> Item | None:
        """Sees the earlier writes of the key, after which its item has 0 as its version and revisions.

        After a `patch` or an `add`, it reads the key, unless the transaction has set its value. It raises the error of
        such a write that would fail. It is refused after a write of the key in `ops`.
        """
        return (await self._get_many([key]))[0]

    async def _get_many(self, keys: Iterable[str]) -> list[Item | None]:
        """Like `get`, for several keys in one request."""
        with self._state.guarded():
            if isinstance(keys, str):
                raise TypeError("get_many takes a list of keys, not one key")
            return await self._state.get_many(list(keys))

    @like(Calls.query_page)
    async def _query_page(self, index: str, **query: Any) -> Page:
        with self._state.guarded():
            return await Calls.query_page(_CheckedReader(self._state, index, query), index, **query)

    def _list(
        self,
        prefix: str,
        where: Sequence[Condition],
        after: str | None,
        reverse: bool,
        limit: int | None,
        timeout: Duration | None,
    ) -> Pages:
        reader = _CheckedReader(self._state, prefix, {"after": after, "reverse": reverse, "limit": limit}, listing=True)
        return of_prefix(reader, prefix, where, after, reverse, limit, None, None, timeout).within(self._state.guarded)

    def _query(self, index: str, after: str | None, limit: int | None, query: dict[str, Any]) -> Pages:
        with self._state.guarded():
            pages = of_index(
                _CheckedReader(self._state, index, query | {"after": after, "limit": limit}), index, after, limit, query
            )
        return pages.within(self._state.guarded)


class Tx(BaseTx):
    """The reads and writes of a transaction.

    Its calls work like the client's, but its writes are buffered until the commit, and so return nothing. If a call fails,
    the transaction does not commit, even if its function catches the error.

    A list or a query does not see the transaction's writes, so it is refused after a write to a key that it covers.
    It is also refused if its `where` has a condition that no index narrows.
    """

    get = blocking(BaseTx._get)
    get_many = blocking(BaseTx._get_many)
    query_page = blocking(BaseTx._query_page)

    @_guarded
    def list(
        self,
        prefix: str,
        *,
        where: Sequence[Condition] = OMITTED,
        after: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> Iterator[Item]:
        return iter(self._list(prefix, where, after, reverse, limit, timeout))

    def query(self, index: str, *, limit: int | None = None, after: str | None = None, **query: Any) -> Iterator[Item]:
        return iter(self._query(index, after, limit, query))


class AsyncTx(BaseTx):
    """The `Tx` of an `AsyncClient`. Await its reads, or the transaction fails, but not its writes."""

    get = _tracked(BaseTx._get)
    get_many = _tracked(BaseTx._get_many)
    query_page = _tracked(BaseTx._query_page)

    def _iterate(self, pages: Pages) -> AsyncIterator[Item]:
        """Lets an iterator that is never started prevent the commit, because `if tx.query(index)` would always hold."""

        async def items() -> AsyncIterator[Item]:
            self._state.unstarted -= 1
            async for item in pages:
                yield item

        self._state.unstarted += 1
        return items()

    @_guarded
    def list(
        self,
        prefix: str,
        *,
        where: Sequence[Condition] = OMITTED,
        after: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> AsyncIterator[Item]:
        return self._iterate(self._list(prefix, where, after, reverse, limit, timeout))

    def query(
        self, index: str, *, limit: int | None = None, after: str | None = None, **query: Any
    ) -> AsyncIterator[Item]:
        return self._iterate(self._query(index, after, limit, query))
