"""The session engine `trivet.django.sessions`.

Its keys are below the setting `TRIVET_SESSION_PREFIX`, which is `sessions/` by default. They contain hashes of the
session IDs, so nothing in the cluster works as a cookie.
"""

import hashlib
import re
from typing import Any

from django.conf import settings
from django.contrib.sessions.backends.base import VALID_KEY_CHARS, CreateError, SessionBase, UpdateError
from django.utils.crypto import get_random_string

from .._calls import Calls
from .._errors import TrivetError
from .._runtime import run
from ._clients import Operation, async_client, blocking_client, checked_prefix, exists, expiring, missing, read
from ._session_keys import SESSION_ID, hashed_name, migrate, signed_data

__all__ = ["SessionStore"]

_USER = "_auth_user_id"  # django.contrib.auth.SESSION_KEY; that package need not be installed
_DELETED_AT_ONCE = 100
# For this long after a login, the previous key with this suffix holds the name of the new key.
_SUCCESSOR_SUFFIX = ".next"
_SUCCESSOR_SECONDS = 60


def _prefix() -> str:
    return checked_prefix(getattr(settings, "TRIVET_SESSION_PREFIX", "sessions/"), "TRIVET_SESSION_PREFIX")


def _owner(user_id: object) -> str | None:
    """Returns a hash, which fits the index whatever the ID is."""
    return None if user_id is None else hashlib.sha256(str(user_id).encode(errors="surrogatepass")).hexdigest()


async def _get(trivet: Calls, *candidates: str) -> Any:
    """Returns the first of these documents below the prefix that exists, or None."""
    response = await read(trivet, [{"op": "get", "key": _prefix() + name} for name in candidates], label="get")
    return next((result["json"] for result in response["results"] if "json" in result), None)


def _keys_to_try(session_key: str) -> list[str]:
    """Returns the keys at which a write looks for a session, in order.

    The old key follows a failed attempt, so that no write puts the ID of a hashed session into the members' logs. A
    session that has an old key keeps it, so that older instances find it. It can move between two attempts.
    """
    key = _prefix() + hashed_name(session_key)
    return [key, _prefix() + session_key, key]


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
    def delete_all_of(cls, user_id: object) -> int:
        """Logs a user of `django.contrib.auth` out everywhere, given its primary key, and returns the number of sessions.

        The first call creates an index that is named for the prefix, such as `sessions`, and waits until it is ready.
        """
        return run(cls._delete_all_of(blocking_client(), user_id))

    @classmethod
    async def adelete_all_of(cls, user_id: object) -> int:
        return await cls._delete_all_of(async_client(), user_id)

    @classmethod
    def clear_expired(cls) -> None:
        """Moves the sessions of releases before 0.10 to hashed keys. The cluster itself deletes expired sessions.

        `manage.py clearsessions` calls this. Instances of those releases cannot find a session that has moved.
        """
        run(migrate(blocking_client(), _prefix()))

    @classmethod
    async def aclear_expired(cls) -> None:
        await migrate(async_client(), _prefix())

    def _validate_session_key(self, key: object) -> bool:
        """A cookie can hold anything, and an invalid key is no session."""
        return isinstance(key, str) and bool(SESSION_ID.fullmatch(key))

    async def _read(self, trivet: Calls, session_key: str | None) -> str | None:
        if not self._validate_session_key(session_key):
            return None
        return signed_data(await _get(trivet, hashed_name(str(session_key)), str(session_key)))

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

    def _put(self, key: str, data: dict[str, Any]) -> Operation:
        document = {"owner": _owner(data.get(_USER)), "data": self.encode(data)}
        seconds = self.get_expiry_age(expiry=data.get("_session_expiry"))
        return expiring({"op": "put", "key": key, "json": document}, seconds)

    async def _create(self, trivet: Calls) -> None:
        """The write itself finds a key that is taken, so there is no read before it."""
        data = await self._data(trivet, no_load=True)
        while not await self._insert(trivet, session_key := get_random_string(32, VALID_KEY_CHARS), data):
            pass
        self._session_key = session_key
        self.modified = True

    async def _insert(self, trivet: Calls, session_key: str, data: dict[str, Any]) -> bool:
        key = _prefix() + hashed_name(session_key)
        return (await trivet.txn(if_=[missing(key)], then=[self._put(key, data)])).succeeded

    async def _save(self, trivet: Calls, must_create: bool) -> None:
        data = await self._data(trivet, no_load=must_create)
        if (session_key := self._session_key) is None:
            return await self._create(trivet)
        if must_create:
            if await _get(trivet, session_key) is not None or not await self._insert(trivet, session_key, data):
                raise CreateError
            return
        for key in _keys_to_try(session_key):
            if (await trivet.txn(if_=[exists(key)], then=[self._put(key, data)])).succeeded:
                return
        raise UpdateError

    async def _cycle_key(self, trivet: Calls) -> None:
        """Django's own version would copy a session that has ended since it was loaded, and so undo a logout.

        This one discards the data of such a session, unless it ended by a login, as when the form is submitted twice.
        """
        data = await self._data(trivet)
        if self._session_key is not None:
            if await self._move(trivet, self._session_key, data):
                return
            successor = await _get(trivet, hashed_name(self._session_key) + _SUCCESSOR_SUFFIX)
            if not isinstance(successor, str) or await _get(trivet, successor) is None:
                data.clear()
        await self._create(trivet)

    async def _move(self, trivet: Calls, session_key: str, data: dict[str, Any]) -> bool:
        """Gives the session a new key, and reports whether it still existed."""
        successor = get_random_string(32, VALID_KEY_CHARS)
        ops = [self._put(_prefix() + hashed_name(successor), data)]
        if data and _USER not in data:
            note_key = _prefix() + hashed_name(session_key) + _SUCCESSOR_SUFFIX
            ops.append(expiring({"op": "put", "key": note_key, "json": hashed_name(successor)}, _SUCCESSOR_SECONDS))
        for key in _keys_to_try(session_key):
            if (await trivet.txn(if_=[exists(key)], then=[*ops, {"op": "delete", "key": key}])).succeeded:
                self._session_key = successor
                self.modified = True
                return True
        return False

    async def _delete(self, trivet: Calls, session_key: str | None) -> None:
        if session_key is None:
            session_key = self._session_key
        if not self._validate_session_key(session_key):
            return
        for key in _keys_to_try(str(session_key)):
            body = {"then": [{"op": "delete", "key": key}]}
            if (await trivet._api.json("POST", "/v1/txn", None, body, label="delete"))["results"][0]["deleted"]:
                return

    @classmethod
    async def _delete_all_of(cls, trivet: Calls, user_id: object) -> int:
        owner = _owner(user_id)
        if owner is None or hasattr(user_id, "pk"):
            raise TypeError(f"a user's primary key is needed, not {type(user_id).__name__}")
        index = re.sub(r"^\.|[^0-9A-Za-z._-]", "-", _prefix()[:-1])
        await _create_index(trivet, index)
        ended = 0
        # Each search starts over, so that it also finds a session whose key has changed meanwhile.
        while keys := await _find_sessions(trivet, index, owner):
            deletes = await trivet.txn(then=[{"op": "delete", "key": key} for key in keys])
            ended += sum(result["deleted"] for result in deletes.results)
        return ended


async def _create_index(trivet: Calls, index: str) -> None:
    """Creates a lenient index, because a strict one would refuse other values below the prefix."""
    fields: list[Operation] = [{"field": "/owner", "type": "text"}]
    try:
        await trivet.create_index(index, prefix=_prefix(), fields=fields, strict=False)
    except TrivetError as error:
        if error.code != "index_conflict":
            raise
        await trivet.create_index(index, prefix=_prefix(), fields=fields)  # this also matches a strict index


async def _find_sessions(trivet: Calls, index: str, owner: str) -> list[str]:
    """Returns the first keys of an owner's sessions. It skips those of an application with a longer prefix."""
    after = None
    while True:
        page = await trivet.query_page(index, equal=[owner], limit=_DELETED_AT_ONCE, after=after)
        keys = [item.key for item in page.items if "/" not in item.key.removeprefix(_prefix())]
        if keys or not page.next:
            return keys
        after = page.next
