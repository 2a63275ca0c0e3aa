"""Refuses a condition, bound, guard or filter that is named without a value. Dropping it would widen the request."""

from collections.abc import Mapping
from typing import Any, Literal

Kind = Literal["delete", "comparison"] | None

# These restrict when a write applies. They are arguments, JSON fields, parameters and headers.
_CONDITIONS = {
    "if",
    "if_revision",
    "if_match",
    "if_none_match",
    "guard",
    "token",
    "min",
    "max",
    "unique",
    "unchanged",
    "once",
}
_CONDITIONS |= {"if-match", "if-none-match", "trivet-guard", "trivet-owner"}
_FILTERS = {"prefix", "prefix64", "equal", "in", "where"}  # these select keys, and an empty one selects all
_BOUNDS = {"key", "key64", "prefix", "prefix64", "start", "start64", "end", "end64"}
_OPERANDS = {"key", "key64", "target", "op", "number", "field", "value", "value64"}


class _Omitted:
    def __repr__(self) -> str:
        return "..."


OMITTED: Any = _Omitted()
"""The default of the arguments that must not be None."""


def _lacks_value(name: str, value: object, kind: Kind, open_ended: bool) -> bool:
    if value is None:
        own = _BOUNDS if kind == "delete" else _OPERANDS if kind == "comparison" else ()
        return name in _CONDITIONS or name in _FILTERS or name in own
    if isinstance(value, str | bytes) and not value:
        return name in _CONDITIONS or (kind == "delete" and name in _BOUNDS and not open_ended)
    return name == "guard" and isinstance(value, list | tuple) and not value


def _advice(name: str, kind: Kind) -> str:
    what = "its comparison" if kind == "comparison" else "it"
    if name in ("if_revision", "number"):
        return f"{what} (to require a missing key, pass 0)"
    return f"{what} (an open-ended delete needs all=True)" if kind == "delete" and name in _BOUNDS else what


def require_values(fields: Mapping[str, object], kind: Kind = None) -> None:
    """Checks the fields of one mapping."""
    open_ended = fields.get("all") in (True, "true")
    for name, value in fields.items():
        if _lacks_value(name, value, kind, open_ended):
            state = "None" if value is None else "empty"
            raise TypeError(f"{name} is {state}: give it a value, or omit {_advice(name, kind)}")


def require_nested_values(part: object, kind: Kind = None) -> None:
    """Checks a document of the API, with its comparisons and operations."""
    if not isinstance(part, Mapping):
        return
    require_values(part, "delete" if part.get("op") == "delete" else kind)
    for name in ("if", "then", "else", "ops", "add"):
        if isinstance(parts := part.get(name), list | tuple):
            for each in parts:
                require_nested_values(each, "comparison" if name == "if" else None)


def given(**arguments: Any) -> dict[str, Any]:
    """Checks arguments whose default is `OMITTED`, and returns those that were passed."""
    passed = {name: value for name, value in arguments.items() if value is not OMITTED}
    if passed:
        require_values(passed)
    return passed
