"""Reads environment variables, and refuses their near misses."""

import os
from collections.abc import Mapping

KNOWN = "TRIVET_TOKENS"  # the CLI uses it, although it is one letter away from TRIVET_TOKEN
SHORTEST_TYPO = len("TRIVET_") + 4  # too many words are one letter away from a shorter name


def variable(environment: Mapping[str, str], name: str) -> str | None:
    """Returns a variable, or None if it is unset or empty.

    In that case, a variable with nearly its name is an error, as in the CLI: without the setting, the client could write to another cluster.
    """
    if value := environment.get(name):
        return value
    for other in list(environment):
        plain = other.strip("\ufeff \t").replace("-", "_").upper()
        if not plain.startswith("TRIVET_") or not environment.get(other):
            continue
        if plain == name or (plain != KNOWN and len(plain) >= SHORTEST_TYPO and _is_typo(plain, name)):
            raise ValueError(
                f"unknown environment variable {other!a}: did you mean {name}? Correct its name, or unset it"
            )
    return None


def _is_typo(a: str, b: str) -> bool:
    """Reports whether two words differ by one insertion, deletion, substitution or transposition of adjacent letters."""
    common = len(os.path.commonprefix([a, b]))
    a, b = a[common:], b[common:]
    return a == b[1:] or a[1:] in (b, b[1:]) or a == b[1::-1] + b[2:]
