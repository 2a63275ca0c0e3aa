"""The glob patterns of Redis: `*`, `?`, `[a-z]`, `[^a-z]`, and a backslash that escapes the next character."""

import re

_TOKEN = re.compile(r"\\.|\[(?:\\.|[^\]\\])+\]|.", re.DOTALL)
_CLASS_ITEM = re.compile(r"\\?(.)(?:-\\?(.))?", re.DOTALL)


def escape(text: str) -> str:
    return re.sub(r"[*?[\\]", r"\\\g<0>", text)


class Pattern:
    def __init__(self, glob: str) -> None:
        self.start = re.split(r"[*?[\\]", glob, maxsplit=1)[0]
        """Every match begins with this text."""
        parts = [r"\A"]
        for token in _TOKEN.findall(glob):
            if token == "*":
                parts.append("")
            else:
                parts[-1] += _translate(token)
        parts[-1] += r"\Z"
        self._parts = [re.compile(part, re.DOTALL) for part in parts]

    def matches(self, text: str) -> bool:
        """Finds the parts between the stars in turn. A single expression could take exponential time."""
        position = 0
        for part in self._parts:
            found = part.search(text, position)
            if not found:
                return False
            position = found.end()
        return True


def _translate(token: str) -> str:
    if token == "?":
        return "."
    if len(token) <= 2:
        return re.escape(token[-1])
    ranges = ""
    for first, last in _CLASS_ITEM.findall(token[1:-1].removeprefix("^")):
        low, high = sorted((first, last or first))
        ranges += f"{re.escape(low)}-{re.escape(high)}"
    if not ranges:  # [^] excludes nothing
        return "."
    return f"[^{ranges}]" if token[1] == "^" else f"[{ranges}]"
