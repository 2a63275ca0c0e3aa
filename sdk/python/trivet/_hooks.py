"""The hooks for metrics and traces. Their failures are logged, and change no call."""

import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from inspect import iscoroutinefunction

from ._attempt import Call
from ._errors import TrivetError, log

_TRACEPARENT = re.compile("(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}")
_INDEX = re.compile("/v1/indexes/([^/?]+)")


@dataclass(frozen=True)
class CallInfo:
    """A request to the cluster that has ended, with all its retries."""

    op: str
    """Such as `get`, `txn` or `POST /v1/locks`.

    It never contains a key, so it can be a metric label or a span's name.
    """
    start: float
    """In seconds since the Unix epoch."""
    duration: float
    failed_attempts: int
    """The attempts that were retried or left unanswered."""
    error: TrivetError | None
    """A missing key is no error, and a canceled call has the code `aborted`. The message may contain a key."""
    index: str | None = None
    """The name of the index that the call queries or manages, if any."""
    examined: int | None = None
    """The number of documents that the member has read for a query or a listing with `where`."""


def _operation(call: Call) -> str:
    route, _, query = call.target.partition("?")
    match call.method, route.split("/")[2:]:
        case "GET", ["kv"]:
            return "list"
        case "DELETE", ["kv"]:
            return "delete_range"
        case "POST", ["kv", _, *_]:
            return "add" if "&add=" in f"&{query}" else "touch"
        case method, ["kv", _, *_]:
            return method.lower()
        case _, ["txn"]:
            return "txn"
        case _, ["indexes", _, "query"]:
            return "query"
        case "POST", ["queues", _, "receive"]:
            return "receive"
        case "POST", ["queues", _, "jobs", *job]:
            return "job" if job else "enqueue"
    return f"{call.method} {'/'.join(route.split('/')[:3])}"


@dataclass(frozen=True)
class Hooks:
    on_call: Callable[[CallInfo], object] | None
    traceparent: Callable[[], str | None] | None

    def __post_init__(self) -> None:
        for name, hook in vars(self).items():
            if hook is not None and (not callable(hook) or iscoroutinefunction(hook)):
                raise TypeError(f"{name} must be a plain function")

    def trace(self, call: Call) -> None:
        if not self.traceparent:  # the handler below would swallow an exception from a signal handler
            return
        try:
            if isinstance(value := self.traceparent(), str) and _TRACEPARENT.fullmatch(value):
                call.headers.setdefault("traceparent", value)
        except Exception:
            log.exception("the hook traceparent has failed")

    def report(self, call: Call, began: float, failure: BaseException | None, examined: int | None = None) -> None:
        """`began` is on the monotonic clock."""
        if not self.on_call or isinstance(failure, GeneratorExit):  # the garbage collector is not the caller
            return
        if failure is None or isinstance(failure, TrivetError):
            error = failure
        else:
            error = TrivetError(
                {
                    "code": "aborted",
                    "detail": "the call was canceled",
                    "outcome": "unknown" if call.write else "not_applied",
                }
            )
        if error and error.code == "continued":  # the wait for a lock goes on
            return
        op, duration = call.label or _operation(call), time.monotonic() - began
        missed = error and error.code == "key_not_found" and op in ("get", "touch")
        index = found[1] if (found := _INDEX.match(call.target)) else None
        error = None if missed else error
        try:
            self.on_call(CallInfo(op, time.time() - duration, duration, call.failed_attempts, error, index, examined))
        except Exception:
            log.exception("the hook on_call has failed")
