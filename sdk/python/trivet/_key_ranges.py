"""Finds the keys that an operation may write, and those that a page covers."""

from base64 import b64decode, urlsafe_b64decode
from collections.abc import Container, Iterable, Iterator, Mapping

KeyRange = tuple[str, str]
"""A start and an exclusive end. Each character is one byte, so that the bounds compare as keys do."""
_LAST = "\u0100"  # follows every byte


def overlap(a: KeyRange, b: KeyRange) -> bool:
    return a[0] < b[1] and b[0] < a[1]


def range_of(key: str) -> KeyRange:
    start = key.encode(errors="surrogateescape").decode("latin-1")
    return start, start + "\0"


def text_of(bound: str) -> str:
    return bound.encode("latin-1").decode(errors="replace")


def written_by(ops: Iterable[object], also: Container[str] = ("touch",)) -> Iterator[KeyRange]:
    """Yields the ranges that operations may write. The kinds of operations in `also` count as writes."""
    for op in ops:
        if not isinstance(op, Mapping):
            continue
        if op.get("op") == "txn":
            yield from written_by([*(op.get("then") or ()), *(op.get("else") or ())], also)
        elif "queue" in op:
            yield from written_by([{"op": "delete", "prefix": f"queues/{op['queue']}/"}])
        elif op.get("op") not in ("put", "delete", "patch", "add") and op.get("op") not in also:
            continue
        elif (key := _bound(op, "key")) is not None:
            yield key, key + "\0"
        elif (prefix := _bound(op, "prefix")) is not None:
            yield prefix, prefix + _LAST
        else:
            yield _bound(op, "start") or "", _bound(op, "end") or _LAST


def _bound(op: Mapping[str, object], name: str) -> str | None:
    if isinstance(text := op.get(name), str):
        return text.encode(errors="surrogateescape").decode("latin-1")
    return b64decode(encoded).decode("latin-1") if isinstance(encoded := op.get(f"{name}64"), str) else None


def covered_by(check: str) -> KeyRange:
    """Returns the range of a page's check, which for a query is the prefix of its index.

    A check is the protobuf message `Compare`, which starts with the range as its field 2.
    """
    keys, _ = _field(urlsafe_b64decode(check + "=="), 2)
    start, rest = _field(keys, 1)
    return start.decode("latin-1"), _field(rest, 2)[0].decode("latin-1") or _LAST


def _field(message: bytes, number: int) -> tuple[bytes, bytes]:
    """Returns the bytes of a message's first field if it has this number, and the rest of the message."""
    if not message or message[0] != number * 8 + 2:
        return b"", message
    at = next(i for i in range(1, len(message)) if message[i] < 128) + 1
    length = sum((byte & 127) << 7 * i for i, byte in enumerate(message[1:at]))
    return message[at : at + length], message[at + length :]
