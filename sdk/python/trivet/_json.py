"""Converts between Python values and JSON. A value is stored faithfully or refused."""

import dataclasses
import json
import math
import os
from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from ._values import timestamp

MAX_DEPTH = 32  # members treat anything deeper as bytes
_SCALARS = frozenset((str, int, float, bool, type(None)))
# The json module cannot write a given text as a number. So that is written as a string between two marks, which go with its quotes.
_MARK = os.urandom(16).hex()
_dumps = json.JSONEncoder(ensure_ascii=False, allow_nan=False, check_circular=False, separators=(",", ":")).encode


def _integer(text: str) -> int | Decimal:
    """Python limits the digits of an int, and one such value must not stop a worker or a watch."""
    try:
        return int(text)
    except ValueError:
        return Decimal(text)


def _decimal(text: str) -> Decimal | float:
    try:
        return Decimal(text)
    except ArithmeticError:  # the exponent is out of range
        return float(text)


def decoder(decimals: bool) -> Callable[[bytes], Any]:
    parse_float = _decimal if decimals else None
    fast = json.JSONDecoder(parse_float=parse_float).decode

    def decode(data: bytes) -> Any:
        try:
            return fast(data.decode())
        except ValueError:
            return json.loads(data, parse_float=parse_float, parse_int=_integer)

    return decode


class Encoder:
    """Encodes values. For a `document`, which members store unchecked, it refuses JSON that they would return as bytes."""

    def __init__(self, document: bool) -> None:
        self._document, self._scalars = document, _SCALARS
        self._texts: dict[int, tuple[object, str]] = {}  # by id, which the reference keeps unique

    def decode(self, data: bytes, decimals: bool) -> Any:
        """Parses JSON, and remembers the text of its fractions: `encode` restores it, wherever they have moved."""

        def fraction(text: str) -> object:
            number = _decimal(text) if decimals else float(text)
            self._texts[id(number)] = number, text
            return number

        self._scalars = _SCALARS - {float}
        return json.loads(data, parse_float=fraction, parse_int=lambda text: fraction(text) if text == "-0" else _integer(text))

    def encode(self, value: object) -> bytes:
        try:
            return _dumps(self._plain(value, 1)).replace(f'"{_MARK}', "").replace(f'{_MARK}"', "").encode()
        except RecursionError:
            raise ValueError("the value contains itself, or is nested too deeply") from None

    def _plain(self, value: Any, depth: int) -> object:
        scalars = self._scalars
        if isinstance(value, (dict, list, tuple)):
            if depth > MAX_DEPTH and self._document:
                raise ValueError(f"a document may be nested at most {MAX_DEPTH} levels deep")
            if not isinstance(value, dict):
                return [v if type(v) in scalars else self._plain(v, depth + 1) for v in value]
            plain = {k if type(k) is str else _name(k): v if type(v) in scalars else self._plain(v, depth + 1) for k, v in value.items()}
            if len(plain) == len(value):
                return plain
            if self._document:
                raise ValueError("two keys of a dict have the same name in JSON, as 7 and '7' do")
            return {k: self._plain(v, depth + 1) for k, v in value.items()}  # the member refuses it
        if known := self._texts.get(id(value)):
            return _MARK + known[1] + _MARK
        if value is None or isinstance(value, (str, int, float)):
            return value
        if isinstance(value, Decimal):
            if not value.is_finite():
                raise ValueError(f"{value} has no JSON form")
            return _MARK + str(value) + _MARK
        return self._plain(_convert(value), depth)


encode = Encoder(document=False).encode
encode_document = Encoder(document=True).encode


def _name(key: object) -> str:
    if isinstance(key, str):
        return key
    if key is None or isinstance(key, (int, float)):
        return _dumps(key)
    if isinstance(key, (UUID, date, Enum)):
        return _name(_convert(key))
    raise TypeError(f"a dict key of type {type(key).__name__} has no JSON form")


def _convert(value: Any) -> object:
    if isinstance(value, datetime):
        return timestamp(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if not isinstance(value, type):
        if hasattr(value, "model_dump"):
            return _reconcile(value.model_dump(mode="json", by_alias=True, round_trip=True), value.model_dump(by_alias=True, round_trip=True))
        if dataclasses.is_dataclass(value):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form")


def _reconcile(dumped: Any, original: Any) -> object:
    """Corrects the JSON of a pydantic model, which has decimals as strings, NaN as null, and secrets as asterisks."""
    if isinstance(dumped, dict) and isinstance(original, dict):
        if len(dumped) != len(original):
            return dumped if all(isinstance(key, str) for key in original) else original
        return {key: _reconcile(value, original.get(key, other)) for (key, value), other in zip(dumped.items(), original.values(), strict=True)}
    if isinstance(dumped, list) and isinstance(original, (list, tuple)) and len(dumped) == len(original):
        return list(map(_reconcile, dumped, original))
    if hasattr(original, "get_secret_value") and dumped and dumped == "*" * len(str(dumped)):
        raise TypeError(f"a {type(original).__name__} would be stored as asterisks: give its field a serializer")
    lost = dumped is None and isinstance(original, float) and not math.isfinite(original)
    return original if lost or (isinstance(original, Decimal) and dumped == str(original)) else dumped
