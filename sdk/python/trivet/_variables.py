"""Refuses the near misses of environment variables."""

import os
from collections.abc import Mapping


def refuse_near_miss(environment: Mapping[str, str], name: str) -> None:
    """Refuses a variable that has nearly this name, unless the name itself is set."""
    if environment.get(name):
        return
    for other in list(environment):
        plain = other.strip("\ufeff \t").replace("-", "_").upper()
        if environment.get(other) and plain.startswith("TRIVET_") and (plain == name or _is_typo(plain, name)):
            raise ValueError(
                f"unknown environment variable {other!a}: did you mean {name}? Correct its name, or unset it"
            )


def _is_typo(a: str, b: str) -> bool:
    """Reports whether two words differ by one insertion, deletion, substitution or transposition of adjacent letters."""
    common = len(os.path.commonprefix([a, b]))
    a, b = a[common:], b[common:]
    return a == b[1:] or a[1:] in (b, b[1:]) or a == b[1::-1] + b[2:]
