"""The keys of sessions, and the migration of the keys that releases before 0.10 wrote.

A key contains a hash of the session's ID, because the ID is the whole cookie. An old key contains the ID itself.
"""

import hashlib
import re
from typing import Any

from .._calls import Calls
from .._errors import TrivetError
from .._runtime import TICK
from .._values import key_of
from ._clients import Operation, expiring, missing, read, unchanged

SESSION_ID = re.compile("[0-9A-Za-z_-]{8,256}")
HASH_MARK = "sha256;"  # no ID contains a semicolon, so no listed name is a valid cookie
_AFTER_HASHES = "sha256<"
_LISTED_AT_ONCE = 1000
_MOVE_ATTEMPTS = 100


def hashed_name(session_id: str) -> str:
    return HASH_MARK + hashlib.sha256(session_id.encode(errors="surrogatepass")).hexdigest()


def signed_data(document: object) -> str | None:
    """Returns None unless the document is a session of Django. That of an Express session has JSON as its data."""
    data = document.get("data") if isinstance(document, dict) else None
    return data if isinstance(data, str) and not data.startswith("{") else None


async def migrate(trivet: Calls, prefix: str) -> None:
    """Moves every session that has an old key. It is safe while the sessions are in use."""
    for start, end in ((prefix, prefix + HASH_MARK), (prefix + _AFTER_HASHES, prefix[:-1] + "0")):
        for name in await _names(trivet, prefix, start, end):
            if SESSION_ID.fullmatch(name):
                await _move(trivet, prefix + name, prefix + hashed_name(name))


async def _names(trivet: Calls, prefix: str, start: str, end: str) -> list[str]:
    """Returns the keys of a range, without the prefix. It skips those of an application with a longer prefix."""
    found = []
    page: dict[str, Any] = {"more": True}
    while page["more"]:
        listing = {"op": "range", "start": start, "end": end, "keys_only": True, "limit": _LISTED_AT_ONCE}
        (page,) = (await read(trivet, [listing]))["results"]
        for item in page["items"]:
            start = key_of(item) + "\0"
            if "/" not in (name := key_of(item).removeprefix(prefix)):
                found.append(name)
    return found


async def _move(trivet: Calls, old_key: str, key: str) -> None:
    """Keeps the session's data and its time left, and loses to any concurrent save or logout."""
    for _ in range(_MOVE_ATTEMPTS):
        (item,) = (await read(trivet, [{"op": "get", "key": old_key}]))["results"]
        if signed_data(item.get("json")) is None or not item.get("lease"):
            return
        if "remaining_ms" in item:  # a follower omits it while it is behind
            put = expiring({"op": "put", "key": key, "json": item["json"]}, int(item["remaining_ms"]) / 1000)
            ops: list[Operation] = [
                {"op": "txn", "if": [missing(key)], "then": [put]},
                {"op": "delete", "key": old_key},
            ]
            if (await trivet.txn(if_=[unchanged(old_key, item["mod_revision"])], then=ops)).succeeded:
                return
        await trivet._runtime.sleep(TICK)
    raise TrivetError({"code": "unavailable", "detail": "a session kept changing, or its member is behind: try again"})
