"""The paging of `list` and `query`. Asynchronous generators would not do: a running event loop adopts them, even in a blocking call."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from ._api import Parameters
from ._arguments import check_naturals
from ._query import PAGE_SIZE, Query, Reader
from ._runtime import run
from ._values import Duration, Item, item_of, last_examined
from ._where import Condition, where_parameter

Fetched = tuple[list[Item], str | None]  # a page, and where the next one starts


class Pages:
    def __init__(self, fetch: Callable[[str | None, int], Awaitable[Fetched]], after: str | None, limit: int | None) -> None:
        limit = None if isinstance(limit, int | float) and limit >= 2**53 else limit
        check_naturals(limit=limit)
        self._fetch, self._after, self._left = fetch, after, limit
        self._context: Callable[[], AbstractContextManager[None]] = nullcontext

    def within(self, context: Callable[[], AbstractContextManager[None]]) -> "Pages":
        """Fetches each page in a context."""
        self._context = context
        return self

    async def _next(self) -> list[Item] | None:
        if self._left is not None and self._left <= 0:
            return None
        with self._context():
            items, self._after = await self._fetch(self._after, min(self._left or PAGE_SIZE, PAGE_SIZE))
        self._left = (self._left and self._left - len(items)) if self._after else 0
        return items

    def __iter__(self) -> Iterator[Item]:
        while (items := run(self._next())) is not None:
            yield from items

    async def __aiter__(self) -> AsyncIterator[Item]:
        while (items := await self._next()) is not None:
            for item in items:
                yield item


def of_prefix(
    client: Reader,
    prefix: str,
    where: Sequence[Condition],
    after: str | None,
    reverse: bool,
    limit: int | None,
    revision: int | None,
    max_staleness: Duration | None,
    timeout: Duration | None,
) -> Pages:
    if prefix is None:
        raise TypeError('the prefix is None: to list every key, pass ""')
    check_naturals(revision=revision)
    conditions = where_parameter(where)

    async def fetch(after: str | None, size: int) -> Fetched:
        query: Parameters = {"prefix": prefix, "after": after, "values": "json", "reverse": reverse or None, "limit": size, "revision": revision}
        selection: Parameters = {"where": conditions, "check": client._checking or None}
        options = await client._begin_page(timeout)
        # A plain first page is also a range, which can share a batch.
        if prefix and after is None and revision is None and not (reverse or conditions or client._checking):
            options = {**options, "operation": ("range", {})}
        page = client._checked(await client._api.json("GET", "/v1/kv", {**query, **selection}, paged=True, max_staleness=max_staleness, **options))
        return [item_of(raw) for raw in page["items"]], last_examined(page)

    return Pages(fetch, after, limit)


def of_index(client: Reader, index: str, after: str | None, limit: int | None, options: dict[str, Any]) -> Pages:
    if options.get("count"):
        raise TypeError("query takes no count: use query_page")
    query = Query(client, index, **options)

    async def fetch(after: str | None, size: int) -> Fetched:
        page = await query.fetch(after, size)
        return [item_of(raw) for raw in page["items"]], page.get("next")

    return Pages(fetch, after, limit)
