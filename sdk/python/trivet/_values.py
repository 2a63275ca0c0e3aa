"""Results, and the encoding of keys and durations."""

import math
import re
from base64 import b64decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal
from urllib.parse import quote

from ._conditions import require_nested_values

BINARY = (bytes, bytearray, memoryview)
Duration = float | timedelta
Objects = Sequence[Mapping[str, object]]
_is_plain = re.compile("[-/.0-9A-Z_a-z~]*").fullmatch  # quote is several times slower


@dataclass(frozen=True)
class Item:
    key: str
    """Bytes that are not UTF-8 appear as in file names, with `surrogateescape`."""
    value: Any
    """The parsed document, or bytes if the value is not JSON."""
    version: int
    create_revision: int
    mod_revision: int
    remaining: float | None = None
    """The time until the key expires. Only `get` and `touch` set it."""
    evictable: bool = False


@dataclass(frozen=True)
class Written:
    revision: int
    version: int


@dataclass(frozen=True)
class Counter:
    value: int
    revision: int
    remaining: float | None


@dataclass(frozen=True)
class TxnResult:
    succeeded: bool
    revision: int
    results: list[dict[str, Any]]
    """The API's JSON for each operation of the branch that ran."""

    def __bool__(self) -> bool:
        return self.succeeded


@dataclass(frozen=True)
class Page:
    items: list[Item]
    revision: int
    next: str | None
    count: int | None


@dataclass(frozen=True)
class Deleted:
    key: str
    reason: Literal["delete", "expired", "evicted"]


@dataclass(frozen=True)
class Snapshot:
    """All watched items. It replaces whatever the watch delivered before."""

    revision: int
    items: list[Item]


@dataclass(frozen=True)
class Change:
    """The writes of one revision."""

    revision: int
    events: list[Item | Deleted]


def key_of(raw: dict[str, Any]) -> str:
    return b64decode(raw["key64"]).decode(errors="surrogateescape") if "key64" in raw else str(raw["key"])


def last_examined(page: dict[str, Any]) -> str | None:
    """Returns the key after which a listing continues, or None at its end. In a batch, a page has `more` instead of `next`."""
    if not (page.get("next") or page.get("more")):
        return None
    if "last64" in page:
        return key_of({"key64": page["last64"]})
    return page.get("last") or key_of(page["items"][-1])


def value_of(raw: dict[str, Any]) -> Any:
    if "json" in raw:
        return raw["json"]
    return b64decode(raw["value64"]) if "value64" in raw else raw.get("value", "").encode()


def item_of(raw: dict[str, Any], remaining_ms: int | bytes | None = None) -> Item:
    """Sets the fields directly, because the constructor of a frozen class takes longer than parsing a small document."""
    fields = (item := object.__new__(Item)).__dict__
    fields["key"], fields["value"], fields["version"] = key_of(raw), value_of(raw), raw["version"]
    fields["create_revision"], fields["mod_revision"] = raw["create_revision"], raw["mod_revision"]
    fields["remaining"], fields["evictable"] = None if remaining_ms is None else seconds(remaining_ms), "evictable" in raw
    return item


def seconds(ms: int | bytes | None) -> float | None:
    return None if ms is None else int(ms) / 1000


def in_seconds(time: Duration, name: str = "timeout") -> float:
    """Errors name the caller's argument."""
    if isinstance(time, timedelta):
        return time.total_seconds()
    if not hasattr(time, "__float__"):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {time!r}")
    if math.isnan(time):
        raise ValueError(f"{name} must be a number of seconds or a timedelta, not NaN")
    return time


def duration(time: Duration | None, name: str = "ttl") -> str | None:
    if time is None:
        return None
    if math.isinf(length := in_seconds(time, name)):
        raise ValueError(f"{name} must be a finite number of seconds")
    return f"{math.ceil(length * 1000)}ms"


def staleness_ms(max_staleness: Duration) -> int:
    """Rounds down, so that a read is never staler than its caller allows. Less than a millisecond makes it linearizable."""
    if not 0 < (length := in_seconds(max_staleness, "max_staleness")) < math.inf:
        raise ValueError("max_staleness must be positive and finite: for a linearizable read, omit it")
    return int(length * 1000)


def operations(ops: Objects) -> list[object]:
    """Checks the conditions in a transaction's operations, and converts their durations. The member checks everything else."""
    require_nested_values({"then": (ops := list(ops))})
    return _with_durations(ops)


def _with_durations(ops: Objects) -> list[object]:
    def convert(name: str, value: Any) -> object:
        if name in ("then", "else") and isinstance(value, list | tuple):
            return _with_durations(value)
        return duration(value) if name in ("ttl", "delay") and isinstance(value, timedelta) else value

    return [{name: convert(name, value) for name, value in op.items()} if isinstance(op, Mapping) else op for op in ops]


def timestamp(value: object, name: str = "a time") -> str:
    if not isinstance(value, datetime):
        raise TypeError(f"{name} must be a datetime, not {type(value).__name__}")
    if value.utcoffset() is None:
        raise ValueError(f"{name} is a datetime that needs a time zone")
    return value.isoformat()


def escape(text: str) -> str:
    """Escapes a path segment or a parameter, so that no proxy resolves its dots."""
    if not isinstance(text, str):
        raise TypeError(f"a key or name must be a str, not {type(text).__name__}")
    if text in (".", ".."):
        return text.replace(".", "%2E")
    return text.replace("/", "%2F") if _is_plain(text) else quote(text, safe="", errors="surrogateescape")


def escape_path(path: str) -> str:
    """Escapes what a request line cannot contain, and keeps existing escapes."""
    return quote(path, safe="/?%:@!$&'()*+,;=[]", errors="surrogateescape")


def present(**fields: object) -> dict[str, object]:
    """Leaves out the fields that are None."""
    return {name: value for name, value in fields.items() if value is not None}
