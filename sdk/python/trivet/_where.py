"""Encodes the conditions of a query, a listing or a bulk change."""

from collections.abc import Sequence, Set
from datetime import datetime
from typing import Any, Literal

from ._conditions import OMITTED, given
from ._json import encode
from ._writes import Fields

Relation = Literal["==", "!=", "<", "<=", ">", ">=", "in", "prefix", "contains"]
Condition = tuple[str, Relation, object] | tuple[str, Literal["is_null", "is_not_null"]]
"""A field as a JSON pointer, an operator, and an operand unless the operator tests for null."""

_RELATIONS = ("==", "!=", "<", "<=", ">", ">=", "in", "prefix", "contains")
_NULL_TESTS = ("is_null", "is_not_null")


def encode_where(where: Sequence[Condition]) -> list[Fields]:
    """Returns the API's form of conditions, which is empty if they are omitted."""
    if not given(where=where):
        return []
    if not isinstance(where, list | tuple):  # an iterator would be exhausted after the first page
        raise TypeError(f"where must be a list of conditions, not {type(where).__name__}")
    return [_encode(condition) for condition in where]


def where_parameter(where: Sequence[Condition]) -> str | None:
    """Returns the parameter `where` of a listing."""
    return encode(conditions).decode() if (conditions := encode_where(where)) else None


def _encode(condition: Sequence[Any]) -> Fields:
    if not (isinstance(condition, list | tuple) and len(condition) in (2, 3) and isinstance(condition[0], str)):
        raise TypeError('where must be a list of conditions such as ("/stock", ">", 0) or ("/carrier", "is_null")')
    field, op, *operands = condition
    subject, encoded = f"the condition on {field!r} in where", {"field": field, "op": op}
    if op in _NULL_TESTS:
        if operands:
            raise TypeError(f"{subject} has an operand, but {op} takes none")
        return encoded
    if op not in _RELATIONS:
        raise ValueError(f"{subject} has the unknown operator {op!r}: use one of {' '.join(_RELATIONS + _NULL_TESTS)}")
    if not operands:
        raise TypeError(f"{subject} has no operand, which {op} needs")
    if op == "in" and operands[0] is not None:
        if not isinstance(operands[0], list | tuple | Set):
            raise TypeError(f"{subject} needs a list as the operand of in, not {type(operands[0]).__name__}")
        operands = list(operands[0])
    if any(operand is None for operand in operands):
        raise TypeError(f"{subject} has None as an operand: to match a null or missing field, use is_null")
    if any(times := [isinstance(operand, datetime) for operand in operands]):
        if not all(times):
            raise TypeError(f"{subject} mixes times and other values")
        encoded["target"] = "time"
    return encoded | {"json": operands if op == "in" else operands[0]}


def time_positions(equal: object, in_: object, bounds: Sequence[object]) -> list[int]:
    """Returns the positions of the index's fields that a positional query compares with a time.

    A time is sent as text, so without them the member would compare it with a text field.
    """
    fields = [[value] for value in equal] if isinstance(equal, list | tuple) else []
    if in_ is not OMITTED:
        fields.append(list(in_) if isinstance(in_, list | tuple) else [])
    return [i for i, values in enumerate([*fields, bounds]) if any(isinstance(value, datetime) for value in values)]
