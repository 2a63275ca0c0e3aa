"""Removes keys from errors. A key is secret if it contains a session ID."""

import re

from ._errors import TrivetError

# Members quote every key that they name. The closing quote is missing if a proxy's response was truncated.
_QUOTED = re.compile(r'"((?:[^"\\]|\\.)*)"?')


def conceal_keys(error: TrivetError) -> None:
    """Cuts each key after its last slash. It changes the error in place, because a new one would keep it as context."""
    error.problem.pop("key", None)
    error.problem.pop("key64", None)
    if detail := error.problem.get("detail"):
        error.problem["detail"] = _QUOTED.sub(_without_name, detail)


def _without_name(quoted: re.Match[str]) -> str:
    directory, slash, name = quoted[1].rpartition("/")
    return f'"{directory}/…"' if slash and name else quoted[0]
