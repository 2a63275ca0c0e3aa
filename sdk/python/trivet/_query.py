"""The requests of an index query."""

from collections.abc import Sequence
from datetime import date
from decimal import Decimal
from time import monotonic
from typing import Any
from uuid import UUID

from ._api import Api, Parameters
from ._arguments import check_naturals, escape_name
from ._conditions import OMITTED, given
from ._values import Duration, Page, duration, item_of, present
from ._where import Condition, encode_where, time_positions

PAGE_SIZE = 1000
LARGEST_PAGE = 10_000
PAGE_BYTES = 4 << 20
LONGEST_SCAN = 60.0  # the longest timeout that a member accepts
Scalar = str | int | float | bool | Decimal | UUID | date


def scan_limits(api: Api, timeout: Duration | None) -> tuple[Parameters, dict[str, Any]]:
    """Returns the parameters and the options of a count with conditions, which may scan for its whole timeout.

    Another attempt would start the scan again and slow down the first, so half of that time counts as a wait. The rest
    leaves time for another member, because a client cannot tell that one behind a load balancer hangs.
    """
    total = api.timeout(timeout)
    scan = min(max(total, 0.001), LONGEST_SCAN)
    return {"timeout": duration(scan)}, {"wait": scan / 2, "timeout": total - scan / 2}


class Reader:
    """What listings and queries need: a client, or a read of a transaction."""

    _api: Api
    _checking = False  # if set, each page has a check

    async def _begin_page(self, timeout: Duration | None) -> dict[str, Any]:
        """Returns the options of a page's request."""
        return {"timeout": timeout}

    def _checked(self, page: dict[str, Any]) -> dict[str, Any]:
        return page


class Query:
    """Takes the options of `query_page`."""

    def __init__(
        self,
        reader: Reader,
        index: str,
        *,
        where: Sequence[Condition] = OMITTED,
        equal: list[Scalar] = OMITTED,
        in_: list[Scalar] = OMITTED,
        start: Scalar | None = None,
        start_after: Scalar | None = None,
        end: Scalar | None = None,
        end_at: Scalar | None = None,
        prefix: str = OMITTED,
        reverse: bool = False,
        offset: int | None = None,
        count: bool = False,
        max_staleness: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        check_naturals(offset=offset)
        if reader._checking and max_staleness is not None:
            raise TypeError("the reads of a transaction take no max_staleness")
        self._reader, self._index, self._max_staleness, self._timeout = reader, index, max_staleness, timeout
        self._path = f"/v1/indexes/{escape_name('index', index)}/query"
        bounds = present(start=start, start_after=start_after, end=end, end_at=end_at)
        times = time_positions(equal, in_, list(bounds.values()))
        self._body = given(equal=equal, prefix=prefix, **{"in": in_}) | bounds
        self._body |= present(where=encode_where(where) or None, times=times or None)
        self._body |= present(reverse=reverse, check=reader._checking or None)
        self._first_only = present(offset=offset, count=count or None)

    async def fetch(self, after: str | None, limit: int | None, timeout: Duration | None = None) -> dict[str, Any]:
        """Returns the member's page. With a filter, it may be short or empty, and still have a `next`."""
        reader, body = self._reader, self._body | self._first_only | present(after=after, limit=limit)
        options = await reader._begin_page(self._timeout if timeout is None else timeout)
        options |= {
            "operation": ("query", {"index": self._index}),
            "repeatable": True,
            "paged": True,
            "max_staleness": self._max_staleness,
        }
        scans = "where" in body and "count" in body
        scan, limits = scan_limits(reader._api, options.get("timeout")) if scans else ({}, {})
        page = await reader._api.json("POST", self._path, {"values": "json", **scan}, body, **options | limits)
        self._first_only = {}
        return reader._checked(page)

    async def page(self, after: str | None, limit: int | None) -> Page:
        """Returns a page that is full or the last. It has the revision of its first request."""
        check_naturals(limit=limit)
        limit = limit and min(int(limit), LARGEST_PAGE)
        deadline = monotonic() + self._reader._api.timeout(self._timeout)
        first = page = await self.fetch(after, limit)
        found, size, wanted = [*first["items"]], 0, PAGE_SIZE if limit is None else limit
        while "where" in self._body and page.get("next") and len(found) < wanted:
            size += len(str(page["items"]))  # an estimate, because a batch does not keep the size of each result
            if size >= PAGE_BYTES:
                break
            page = await self.fetch(page["next"], wanted - len(found), deadline - monotonic())
            found += page["items"]
        return Page([item_of(raw) for raw in found], first["revision"], page.get("next"), first.get("count"))
