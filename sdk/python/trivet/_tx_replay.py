"""Computes what a get finds after the buffered steps of its key, by the rules with which a member applies them."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from typing import Any

from ._errors import TrivetError
from ._json import Encoder
from ._values import BINARY, key_of, value_of
from ._writes import Fields

KEY_EXISTS = {"code": "key_exists", "detail": "the key already exists"}
_MISSING: Any = object()
_INT64 = range(-(2**63), 2**63)
_POINTER = re.compile(r"(?:/(?:[^/~]|~[01])*)+")
_STATUSES = {"bad_request": 400, "key_not_found": 404, "key_exists": 412}  # the other failures have 409


def sets_value(step: Fields) -> bool:
    """Reports whether the result of a step is independent of the key's earlier value."""
    return step["op"] in ("put", "delete")


def replay(
    steps: Sequence[Fields], read: Mapping[str, Fields | None], encoder: Encoder, decimals: bool
) -> Fields | None:
    """Returns the item of a key after its steps, with 0 as its version and revisions if one of them has written it.

    `read` has the items that the transaction has read. If it lacks the key, the replay starts at the first step that
    sets the value. The numbers that no step changes keep their text in `encoder`.
    """
    stored = read.get(key := key_of(steps[0]))
    start = 0 if key in read else next(i for i, step in enumerate(steps) if sets_value(step))
    value = value_of(stored) if stored else _MISSING
    for step in steps[start:]:
        try:
            value = _apply(step, value, encoder, decimals)
        except TrivetError as error:
            error.problem |= {"key": key, "detail": f"key {json.dumps(key)}: {error.problem['detail']}"}
            raise
    if value is _MISSING:
        return None
    if all(step["op"] == "require" for step in steps):
        return stored
    content = {"value64": b64encode(value).decode()} if isinstance(value, BINARY) else {"json": value}
    return {"key64": steps[0]["key64"], "version": 0, "create_revision": 0, "mod_revision": 0, **content}


def _failure(code: str, detail: str, **fields: object) -> TrivetError:
    return TrivetError({"code": code, "status": _STATUSES.get(code, 409), "detail": detail, **fields})


def _apply(step: Fields, value: Any, encoder: Encoder, decimals: bool) -> Any:
    """Returns the value after a step. It never changes the earlier value, which the transaction may read again."""
    match step["op"]:
        case "delete":
            return _MISSING
        case "put" if "if_none_match" in step and value is not _MISSING:
            raise _failure(**KEY_EXISTS)
        case "put":
            return _parse(b64decode(step["value64"]), encoder, decimals)
        case "add":
            return _sum(0 if value is _MISSING else value, step, "the key's value")
    if value is _MISSING:
        raise _failure("key_not_found", "the key does not exist")
    if step["op"] == "require":
        return value
    if isinstance(value, BINARY):
        raise _failure("not_a_document", "the key's value is not valid JSON")
    if "json" in step:
        if value is not None and not isinstance(value, dict):
            raise _failure("not_a_document", "the key's value is not a JSON object, so a patch would replace it")
        value = _merge(value, encoder.decode(encoder.encode(step["json"]), decimals))
    for increment in step.get("add", ()):
        value = _increment(value, _names(increment["field"]), increment)
    return value


def _parse(content: bytes, encoder: Encoder, decimals: bool) -> Any:
    try:
        json.loads(content.decode(), parse_int=str, parse_constant=int)  # refuses NaN and UTF-16
        return encoder.decode(content, decimals)
    except (ValueError, RecursionError):
        return content


def _merge(target: Any, patch: Any) -> Any:
    """Applies a merge patch (RFC 7396)."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(target) if isinstance(target, dict) else {}
    for name, change in patch.items():
        if change is None:
            merged.pop(name, None)
        else:
            merged[name] = _merge(merged.get(name), change)
    return merged


def _names(pointer: str) -> list[str]:
    if not _POINTER.fullmatch(pointer):
        raise _failure("bad_request", f'field {json.dumps(pointer)} is not a JSON Pointer such as "/price"')
    return [name.replace("~1", "/").replace("~0", "~") for name in pointer.split("/")[1:]]


def _increment(parent: Any, names: Sequence[str], increment: Fields) -> Any:
    subject, (name, *rest) = f"field {json.dumps(increment['field'])}", names
    if not isinstance(parent, dict):
        raise _failure("not_a_number", f"the parent of {subject} is missing or is not an object")
    child = parent.get(name)
    if rest:
        return parent | {name: _increment(child, rest, increment)}
    return parent | {name: _sum(0 if child is None else child, increment, subject)}


def _sum(number: object, amount: Fields, subject: str) -> int:
    """A bound restricts only a step toward it, so that a number outside its bounds can move back."""
    delta = int(amount["delta"])
    least, most = int(amount.get("min", _INT64[0])), int(amount.get("max", _INT64[-1]))
    if least > most:
        raise _failure("bad_request", f"min ({least}) is greater than max ({most})")
    if type(number) is not int or number not in _INT64:
        raise _failure("not_a_number", f"{subject} is not a 64-bit integer")
    total, text = number + delta, f"{number}{delta:+}"
    if total not in _INT64:
        raise _failure("overflow", f"{text} is out of the range of a 64-bit integer")
    if delta < 0 and total < least:
        raise _failure("out_of_bounds", f"{text} is below the minimum of {least}", value=number)
    if delta > 0 and total > most:
        raise _failure("out_of_bounds", f"{text} is above the maximum of {most}", value=number)
    return total
