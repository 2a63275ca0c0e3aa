"""The session engine `trivet.django.sessions`.

Its keys are below the setting `TRIVET_SESSION_PREFIX`, which is `sessions/` by default. They contain session IDs, so
they appear in no URL and in no error.
"""

import hashlib
import re
from typing import Any

from django.conf import settings
from django.contrib.sessions.backends.base import VALID_KEY_CHARS, CreateError, SessionBase, UpdateError
from django.utils.crypto import get_random_string

from .._calls import Calls
from .._conceal import conceal_keys
from .._errors import TrivetError
from .._runtime import run
from ._clients import Operation, async_client, blocking_client, checked_prefix, exists, expiring, missing, read

__all__ = ["SessionStore"]

_SESSION_KEY = re.compile("[0-9A-Za-z_-]{8,256}")
_USER = "_auth_user_id"  # django.contrib.auth.SESSION_KEY; that package need not be installed
_DELETED_AT_ONCE = 100
# For this long after a login, the old key with this suffix names the new key. No session key contains a dot.
_SUCCESSOR_SUFFIX = ".next"
_SUCCESSOR_SECONDS = 60


def _prefix() -> str:
    return checked_prefix(getattr(settings, "TRIVET_SESSION_PREFIX", "sessions/"), "TRIVET_SESSION_PREFIX")


def _owner(user_id: object) -> str | None:
    """Returns a hash, which fits the index whatever the ID is."""
    return None if user_id is None else hashlib.sha256(str(user_id).encode(errors="surrogatepass")).hexdigest()


async def _get(trivet: Calls, name: str) -> Any:
    """Returns a document below the prefix, or None."""
    response = await read(trivet, [{"op": "get", "key": _prefix() + name}], label="get")
    return response["results"][0].get("json")


class SessionStore(SessionBase):
    """A session ends with its cookie or its logout, and a request that is still running cannot bring it back.

    An unavailable cluster raises `TrivetError`, and logs nobody out. The data is signed
    as in Django's database backend.
    """

    _session_key: str | None
    _session_cache: dict[str, Any]

    def load(self) -> dict[str, Any]:
        return run(self._load(blocking_client()))

    async def aload(self) -> dict[str, Any]:
        return await self._load(async_client())

    def exists(self, session_key: str | None) -> bool:
        return run(self._read(blocking_client(), session_key)) is not None

    async def aexists(self, session_key: str | None) -> bool:
        return await self._read(async_client(), session_key) is not None

    def create(self) -> None:
        run(self._create(blocking_client()))

    async def acreate(self) -> None:
        await self._create(async_client())

    def save(self, must_create: bool = False) -> None:
        run(self._save(blocking_client(), must_create))

    async def asave(self, must_create: bool = False) -> None:
        await self._save(async_client(), must_create)

    def cycle_key(self) -> None:
        run(self._cycle_key(blocking_client()))

    async def acycle_key(self) -> None:
        await self._cycle_key(async_client())

    def delete(self, session_key: str | None = None) -> None:
        run(self._delete(blocking_client(), session_key))

    async def adelete(self, session_key: str | None = None) -> None:
        await self._delete(async_client(), session_key)

    @classmethod
    def delete_all_of(cls, user_id: object) -> None:
        """Logs a user out everywhere, given its primary key.

        The first call creates an index that is named for the prefix, such as `sessions`.
        """
        run(cls._delete_all_of(blocking_client(), user_id))

    @classmethod
    async def adelete_all_of(cls, user_id: object) -> None:
        await cls._delete_all_of(async_client(), user_id)

    @classmethod
    def clear_expired(cls) -> None:
        """The cluster does that itself."""

    def _validate_session_key(self, key: object) -> bool:
        """A cookie can hold anything, and an invalid key is no session."""
        return isinstance(key, str) and bool(_SESSION_KEY.fullmatch(key))

    async def _read(self, trivet: Calls, session_key: str | None) -> str | None:
        if not self._validate_session_key(session_key):
            return None
        document = await _get(trivet, str(session_key))
        data = document.get("data") if isinstance(document, dict) else None
        return data if isinstance(data, str) else None

    async def _load(self, trivet: Calls) -> dict[str, Any]:
        if (data := await self._read(trivet, self._session_key)) is None:
            self._session_key = None
            return {}
        return dict(self.decode(data))

    async def _data(self, trivet: Calls, no_load: bool = False) -> dict[str, Any]:
        """Like `_get_session`, with either client."""
        if not (no_load or hasattr(self, "_session_cache")):
            self._session_cache = await self._load(trivet)
        data: dict[str, Any] = self._get_session(no_load=True)
        return data

    def _put(self, session_key: str, data: dict[str, Any]) -> Operation:
        document = {"owner": _owner(data.get(_USER)), "data": self.encode(data)}
        seconds = self.get_expiry_age(expiry=data.get("_session_expiry"))
        return expiring({"op": "put", "key": _prefix() + session_key, "json": document}, seconds)

    async def _create(self, trivet: Calls) -> None:
        """The write itself finds a key that is taken, so there is no read before it."""
        while True:
            self._session_key = get_random_string(32, VALID_KEY_CHARS)
            try:
                await self._save(trivet, must_create=True)
            except CreateError:
                continue
            self.modified = True
            return

    async def _save(self, trivet: Calls, must_create: bool) -> None:
        data = await self._data(trivet, no_load=must_create)
        if self._session_key is None:
            return await self._create(trivet)
        key = _prefix() + self._session_key
        condition = missing(key) if must_create else exists(key)
        result = await trivet.txn(if_=[condition], then=[self._put(self._session_key, data)])
        if not result.succeeded:
            raise CreateError if must_create else UpdateError

    async def _cycle_key(self, trivet: Calls) -> None:
        """Django's own version would copy a session that has ended since it was loaded, and so undo a logout.

        This one discards the data of such a session, unless it ended by a login, as when the form is submitted twice.
        """
        data = await self._data(trivet)
        if self._session_key is not None:
            if await self._move(trivet, self._session_key, data):
                return
            successor = await _get(trivet, self._session_key + _SUCCESSOR_SUFFIX)
            if await self._read(trivet, successor) is None:
                data.clear()
        await self._create(trivet)

    async def _move(self, trivet: Calls, session_key: str, data: dict[str, Any]) -> bool:
        """Gives the session a new key, and reports whether it still existed."""
        old_key = _prefix() + session_key
        successor = get_random_string(32, VALID_KEY_CHARS)
        ops: list[Operation] = [self._put(successor, data), {"op": "delete", "key": old_key}]
        if data and _USER not in data:
            note: Operation = {"op": "put", "key": old_key + _SUCCESSOR_SUFFIX, "json": successor}
            ops.append(expiring(note, _SUCCESSOR_SECONDS))
        result = await trivet.txn(if_=[exists(old_key)], then=ops)
        if result.succeeded:
            self._session_key = successor
            self.modified = True
        return result.succeeded

    async def _delete(self, trivet: Calls, session_key: str | None) -> None:
        if session_key is None:
            session_key = self._session_key
        if self._validate_session_key(session_key):
            delete = {"op": "delete", "key": f"{_prefix()}{session_key}"}
            await trivet._api.json("POST", "/v1/txn", None, {"then": [delete]}, label="delete")

    @staticmethod
    async def _delete_all_of(trivet: Calls, user_id: object) -> None:
        owner = _owner(user_id)
        if owner is None or hasattr(user_id, "pk"):
            raise TypeError(f"a user's primary key is needed, not {type(user_id).__name__}")
        index = re.sub(r"^\.|[^0-9A-Za-z._-]", "-", _prefix()[:-1])
        try:
            await trivet.create_index(index, prefix=_prefix(), fields=[{"field": "/owner", "type": "text"}])
        except TrivetError as error:
            conceal_keys(error)  # a failed build names the key at which it stopped
            raise
        # Each search starts over, so that it also finds a session whose key was cycled meanwhile.
        while keys := await _find_sessions(trivet, index, owner):
            await trivet.txn(then=[{"op": "delete", "key": key} for key in keys])


async def _find_sessions(trivet: Calls, index: str, owner: str) -> list[str]:
    """Returns the first keys of an owner's sessions. It skips those of an application with a longer prefix."""
    after = None
    while True:
        page = await trivet.query_page(index, equal=[owner], limit=_DELETED_AT_ONCE, after=after)
        keys = [item.key for item in page.items if "/" not in item.key.removeprefix(_prefix())]
        if keys or not page.next:
            return keys
        after = page.next
