import builtins
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import httpx

from ._api import NO_BODY, Api, Parameters
from ._config import Config, FilePath
from ._errors import TrivetError
from ._lock import Lock, acquire
from ._values import BINARY, Counter, Item, Page, TxnResult, Written, duration, escape, integer, item_of, present, seconds, timestamp
from ._watch import Watch
from ._worker import Job, Worker

PAGE_SIZE = 1000
Objects = Sequence[Mapping[str, object]]
Scalar = str | int | float | bool | datetime


def _key_path(key: str) -> str:
    return f"/v1/kv/{escape(key)}"


def _conditions(guard: Lock | None, if_revision: int | None = None) -> dict[str, str]:
    headers = {"trivet-guard": f"{escape(guard.name)}={guard.token}"} if guard else {}
    if if_revision is not None:
        headers |= {"if-match": f'"{if_revision}"'} if if_revision else {"if-none-match": "*"}
    return headers


class Client:
    """A client of a Trivet cluster. Threads may share it, and it survives a fork.

    Reads are linearizable, and each write is applied at most once. Settings that are left out come from the environment variables
    of the CLI. `timeout` limits a call, including its retries. A write with a `guard` is applied only while that lock is held, and
    one with `if_revision` only if the key has that `mod_revision`. Calls raise `TrivetError`.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        certs: FilePath | None = None,
        ca: FilePath | None = None,
        token: str | None = None,
        token_file: FilePath | None = None,
        client_cert: FilePath | None = None,
        client_key: FilePath | None = None,
        timeout: float = 10,
    ) -> None:
        self._api = Api(Config(endpoints, certs, ca, token, token_file, client_cert, client_key, timeout))

    def _find(self, method: str, key: str, query: Parameters, timeout: float | None, guard: Lock | None = None) -> httpx.Response | None:
        try:
            return self._api.send(method, _key_path(key), query, headers=_conditions(guard), timeout=timeout)
        except TrivetError as error:
            if error.code != "key_not_found":
                raise
            return None

    def get(self, key: str, *, timeout: float | None = None) -> Item | None:
        """Returns a key's item, or None if there is none."""
        found = self._find("GET", key, {"values": "json"}, timeout)
        return item_of(found.json(parse_int=integer), found.headers.get("trivet-remaining")) if found else None

    def get_bytes(self, key: str, *, timeout: float | None = None) -> bytes | None:
        """Returns a key's exact bytes, even if they are JSON."""
        found = self._find("GET", key, {"raw": True}, timeout)
        return found.content if found else None

    def put(
        self,
        key: str,
        value: object,
        *,
        ttl: float | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
        if_revision: int | None = None,
        guard: Lock | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Stores bytes as they are, and anything else as JSON. With `if_revision=0`, the key must not exist."""
        query: Parameters = {"ttl": duration(ttl), "expires_at": timestamp(expires_at) if expires_at else None, "keep_lease": keep_ttl or None}
        result = self._api.send("PUT", _key_path(key), query, value, headers=_conditions(guard, if_revision), timeout=timeout).json()
        return Written(result["revision"], result["version"])

    def patch(
        self, key: str, patch: Mapping[str, object], *, if_revision: int | None = None, guard: Lock | None = None, timeout: float | None = None
    ) -> Written:
        """Applies a JSON merge patch: it sets the given fields, and removes those that are None."""
        headers = {"content-type": "application/merge-patch+json", **_conditions(guard, if_revision)}
        result = self._api.send("PATCH", _key_path(key), None, dict(patch), headers=headers, timeout=timeout).json()
        return Written(result["revision"], result["version"])

    def delete(self, key: str, *, if_revision: int | None = None, guard: Lock | None = None, timeout: float | None = None) -> bool:
        """Deletes a key, and reports whether it existed."""
        return bool(self._api.send("DELETE", _key_path(key), headers=_conditions(guard, if_revision), timeout=timeout).json()["deleted"])

    def add(
        self,
        key: str,
        delta: int = 1,
        *,
        min: int | None = None,
        max: int | None = None,
        ttl: float | None = None,
        guard: Lock | None = None,
        timeout: float | None = None,
    ) -> Counter:
        """Adds to a counter, or fails with `out_of_bounds`. The TTL applies if this creates the key."""
        query: Parameters = {"add": delta, "min": min, "max": max, "ttl": duration(ttl)}
        result = self._api.send("POST", _key_path(key), query, headers=_conditions(guard), timeout=timeout).json()
        return Counter(result["value"], result["revision"], seconds(result.get("remaining_ms")))

    def touch(self, key: str, *, ttl: float | None = None, guard: Lock | None = None, timeout: float | None = None) -> Item | None:
        """Restarts or replaces a key's TTL, and returns its item, or None if there is none."""
        found = self._find("POST", key, {"touch": True, "ttl": duration(ttl), "values": "json"}, timeout, guard)
        return item_of((result := found.json(parse_int=integer))["item"], result.get("remaining_ms")) if found else None

    def txn(
        self, *, if_: Objects = (), then: Objects = (), else_: Objects = (), guard: Lock | None = None, timeout: float | None = None
    ) -> TxnResult:
        """Applies one branch atomically. Comparisons and operations are the API's JSON."""
        body = {"if": list(if_), "then": list(then), "else": list(else_)}
        result = self._api.send("POST", "/v1/txn", {"values": "json"}, body, headers=_conditions(guard), timeout=timeout).json(parse_int=integer)
        return TxnResult(result["succeeded"], result["revision"], result["results"])

    def list(
        self, prefix: str, *, after: str | None = None, reverse: bool = False, limit: int | None = None, timeout: float | None = None
    ) -> Iterator[Item]:
        """Iterates over the keys with a prefix, in byte order. Each page reads the current state."""
        while limit is None or limit > 0:
            size = min(limit or PAGE_SIZE, PAGE_SIZE)
            query: Parameters = {"prefix": prefix, "after": after, "values": "json", "reverse": reverse or None, "limit": size}
            page = self._api.send("GET", "/v1/kv", query, timeout=timeout).json(parse_int=integer)
            yield from (items := [item_of(raw) for raw in page["items"]])
            if not page.get("next"):
                return
            after, limit = items[-1].key, limit and limit - len(items)

    def create_index(
        self, name: str, *, prefix: str, fields: Objects, unique: bool = False, strict: bool = False, timeout: float | None = None
    ) -> None:
        """Creates an index unless it exists, and waits until it is ready. The fields are the API's JSON."""
        path, spec = f"/v1/indexes/{escape(name)}", present(prefix=prefix, fields=list(fields), unique=unique, strict=strict or None)
        index = self._api.send("PUT", path, None, spec, timeout=timeout).json()
        while index["state"] == "building":
            time.sleep(0.2)
            index = self._api.send("GET", path, timeout=timeout).json()
        if index["state"] != "ready":
            raise TrivetError({"code": "index_not_ready", "detail": f"the index {name} has failed: {index.get('error')}"})

    def query_page(
        self,
        index: str,
        *,
        equal: builtins.list[Scalar] | None = None,
        in_: builtins.list[Scalar] | None = None,
        start: Scalar | None = None,
        start_after: Scalar | None = None,
        end: Scalar | None = None,
        end_at: Scalar | None = None,
        prefix: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        after: str | None = None,
        offset: int | None = None,
        count: bool = False,
        timeout: float | None = None,
    ) -> Page:
        """Returns one page of an index's matches. `after` is the `next` of the previous page."""
        body = present(equal=equal, start=start, start_after=start_after, end=end, end_at=end_at, prefix=prefix, **{"in": in_})
        body |= present(reverse=reverse, limit=limit, after=after, offset=offset, count=count or None)
        path = f"/v1/indexes/{escape(index)}/query"
        page = self._api.send("POST", path, {"values": "json"}, body, repeatable=True, timeout=timeout).json(parse_int=integer)
        return Page([item_of(raw) for raw in page["items"]], page["revision"], page.get("next"), page.get("count"))

    def query(self, index: str, *, limit: int | None = None, after: str | None = None, **query: Any) -> Iterator[Item]:
        """Iterates over an index's matches, with the conditions of `query_page`. Each page reads the current state."""
        while limit is None or limit > 0:
            page = self.query_page(index, limit=min(limit or PAGE_SIZE, PAGE_SIZE), after=after, **query)
            yield from page.items
            if not page.next:
                return
            after, limit, query["offset"] = page.next, limit and limit - len(page.items), None

    def watch(self, *, key: str | None = None, prefix: str | None = None, after: int | None = None) -> Watch:
        """Yields a snapshot, and then every change once and in order, through any outage.

        If changes are no longer retained, it yields a new snapshot. With `after`, it starts with the changes after that
        revision, and fails with `compacted` instead.
        """
        return Watch(self._api, key, prefix, after)

    def lock(self, name: str, *, ttl: float = 10, wait: float = 0, owner: str | None = None, timeout: float | None = None) -> Lock:
        """Acquires a lock, or fails with `locked` after `wait`, which may be `math.inf`."""
        return acquire(self._api, name, ttl, wait, owner, timeout)

    def enqueue(
        self,
        queue: str,
        value: object,
        *,
        delay: float | None = None,
        run_at: datetime | None = None,
        group: str | None = None,
        unique: str | None = None,
        guard: Lock | None = None,
        timeout: float | None = None,
    ) -> str:
        """Adds a job to a queue, and returns its ID. Its value is stored as by `put`."""
        body = present(delay=duration(delay or None), run_at=run_at, group=group, unique=unique)
        field, payload = ("value64", b64encode(value).decode()) if isinstance(value, BINARY) else ("json", value)
        body[field] = payload
        path = f"/v1/queues/{escape(queue)}/jobs"
        return str(self._api.send("POST", path, None, body, headers=_conditions(guard), timeout=timeout).json()["id"])

    def work(
        self,
        queue: str,
        handler: Callable[[Job], object],
        *,
        stop: threading.Event | None = None,
        concurrency: int = 1,
        max_attempts: int = 25,
        visibility: float = 30,
        job_timeout: float = 1800,
        grace: float = 20,
        backoff: float = 1,
        max_backoff: float = 3600,
        ordered: bool = False,
    ) -> None:
        """Calls the handler for each job, in a thread of its own, until `stop` is set.

        A job is acknowledged if the handler returns, and retried if it raises. Failures go to the logger `trivet`. This call fails if
        the client is closed, if its first receive is refused, or if its token is denied for a minute.
        """
        stop = stop or threading.Event()
        Worker(self._api, queue, handler, stop, concurrency, max_attempts, visibility, job_timeout, grace, backoff, max_backoff, ordered).run()

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Parameters | None = None,
        body: object = NO_BODY,
        headers: Mapping[str, str] | None = None,
        wait: float = 0,
        repeatable: bool = False,
        guard: Lock | None = None,
        timeout: float | None = None,
    ) -> Any:
        """Calls any route, such as `/v1/leases`, with failover. It returns parsed JSON, or the bytes of any other response.

        Methods other than GET and HEAD get an identity, unless they are `repeatable`. `wait` is how long the request asks the
        member to wait, and is added to the timeout.
        """
        if not path.startswith("/"):
            raise ValueError("the path must start with a slash, as in /v1/status")
        headers, write = {**_conditions(guard), **(headers or {})}, method.upper() not in ("GET", "HEAD")
        response = self._api.send(method.upper(), path, query, body, headers=headers, wait=wait, repeatable=repeatable, write=write, timeout=timeout)
        is_json = response.content and response.headers.get("content-type", "").startswith("application/json")
        return response.json(parse_int=integer) if is_json else response.content

    def close(self) -> None:
        """Ends the session and all calls, watches and renewals. Stop workers and release locks first."""
        self._api.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
