"""Converts between Python values and JSON. A value is stored faithfully or refused."""

import dataclasses
import json
import math
import os
from base64 import b64encode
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
_GAP = os.urandom(16).hex()  # two of these enclose the number of a text that is inserted afterwards
_dumps = json.JSONEncoder(ensure_ascii=False, allow_nan=False, check_circular=False, separators=(",", ":")).encode


class Base64(str):
    """Needs no escapes. The encoder copies it, which is many times faster than the json module's search for them."""

    __slots__ = ()

    @classmethod
    def of(cls, data: bytes | bytearray | memoryview) -> "Base64":
        return cls(b64encode(data), "ascii")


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
    fast = json.JSONDecoder(parse_float=parse_float).raw_decode

    def decode(data: bytes) -> Any:
        try:
            document, end = fast(text := data.decode())
            if text[end:] in ("", "\n"):
                return document
        except ValueError:
            pass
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
        verbatim: list[str] = []
        try:
            text = _dumps(self._plain(value, 1, verbatim))
        except RecursionError:
            raise ValueError("the value contains itself, or is nested too deeply") from None
        if verbatim:
            parts = text.replace(f'"{_MARK}', "").replace(f'{_MARK}"', "").split(_GAP)
            parts[1::2] = [verbatim[int(number)] for number in parts[1::2]]
            text = "".join(parts)
        return text.encode()

    def _plain(self, value: Any, depth: int, verbatim: list[str]) -> object:
        """Adds the texts for which it leaves a mark or a gap to `verbatim`. Without any, the JSON need not be searched."""
        scalars = self._scalars
        if isinstance(value, (dict, list, tuple)):
            if depth > MAX_DEPTH and self._document:
                raise ValueError(f"a document may be nested at most {MAX_DEPTH} levels deep")
            if not isinstance(value, dict):
                return [v if type(v) in scalars else self._plain(v, depth + 1, verbatim) for v in value]
            plain = {k if type(k) is str else _name(k): v if type(v) in scalars else self._plain(v, depth + 1, verbatim) for k, v in value.items()}
            if len(plain) == len(value):
                return plain
            if self._document:
                raise ValueError("two keys of a dict have the same name in JSON, as 7 and '7' do")
            return {k: self._plain(v, depth + 1, verbatim) for k, v in value.items()}  # the member refuses it
        if known := self._texts.get(id(value)):
            verbatim.append(known[1])
            return _MARK + known[1] + _MARK
        if type(value) is Base64:
            verbatim.append(value)
            return f"{_GAP}{len(verbatim) - 1}{_GAP}"
        if value is None or isinstance(value, (str, int, float)):
            return value
        if isinstance(value, Decimal):
            if not value.is_finite():
                raise ValueError(f"{value} has no JSON form")
            verbatim.append(text := str(value))
            return _MARK + text + _MARK
        return self._plain(_convert(value), depth, verbatim)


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
