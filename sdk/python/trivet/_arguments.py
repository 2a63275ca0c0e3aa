"""Checks the types of arguments. A member would refuse most of these too, but under the names of the HTTP API.

The code stays `bad_request`, because services pass on their callers' numbers unchecked.
"""

import re
from collections.abc import Mapping
from typing import Any

from ._errors import TrivetError
from ._values import escape

_INTEGER = re.compile(r"[-+]?[0-9]{1,20}")


def _invalid(name: str, expected: str, value: object) -> TrivetError:
    return TrivetError({"code": "bad_request", "status": 400, "detail": f"{name} must be {expected}, not {value!r}"})


def _check(named: Mapping[str, Any], expected: str, least: int, most: int) -> None:
    for name, value in named.items():
        is_integer = type(value) is not bool and (isinstance(value, int) or _INTEGER.fullmatch(str(value)))
        if value is not None and not (is_integer and least <= int(value) <= most):
            raise _invalid(name, expected, value)


def check_integers(**named: object) -> None:
    """Checks the arguments that are not None."""
    _check(named, "an integer of at most 64 bits", -(2**63), 2**63 - 1)


def check_naturals(**named: object) -> None:
    """Checks the arguments that are not None."""
    _check(named, "an integer from 0 to 2**53 - 1", 0, 2**53 - 1)


def check_expiry(keep_ttl: bool, ttl: object, expires_at: object) -> None:
    if keep_ttl and not (ttl is None and expires_at is None):
        raise _invalid("keep_ttl", "False beside ttl or expires_at", keep_ttl)


def patch_fields(patch: Mapping[str, object]) -> dict[str, object]:
    try:
        return dict(patch)
    except (TypeError, ValueError):
        raise TypeError(f"the patch must be a mapping, not {type(patch).__name__}") from None


def require_existing_key(call: str, if_revision: object) -> None:
    """Refuses a condition that a patch or a delete can never meet."""
    if if_revision == 0:
        raise _invalid("if_revision", f"the revision of an existing key in a {call}", if_revision)


def escape_name(of: str, name: str) -> str:
    """Escapes a name for a path, in which an empty one would select another route."""
    if name == "":
        raise TrivetError({"code": "bad_request", "status": 400, "detail": f"the {of} name is empty"})
    return escape(name)
