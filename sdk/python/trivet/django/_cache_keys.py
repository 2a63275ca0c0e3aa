"""Where the cache stores an entry, and what it may do with those that Django itself writes."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from ._session_keys import HASH_MARK, hashed_name

_PAGE = "views.decorators.cache."  # begins the keys of cache_page and of the cache middleware
_FRAGMENT = "template.cache."  # begins the keys of the template tag
_SESSION = re.compile(r"(django\.contrib\.sessions\.cache(d_db)?)(.+)", re.DOTALL)  # the engines cache and cached_db


@dataclass(frozen=True)
class Key:
    """An entry's key in the cluster."""

    name: str
    old_name: str | None = None
    """The key that releases before 0.11 gave the same session, which contains its cookie. A delete removes it too."""
    reads_old_name: bool = False
    is_only_copy: bool = False
    """The entry is a session that is stored nowhere else, so it is never evicted or dropped."""
    is_rebuilt: bool = False
    """Django builds the entry again if it is missing, so it is dropped if it finds no room."""

    @property
    def candidates(self) -> list[str]:
        """The keys at which a read looks for the entry, in order."""
        return [self.name, self.old_name] if self.old_name and self.reads_old_name else [self.name]


class _ListedSession(str):
    """The hashed key of a session, which is not hashed again. Text that is built from a cookie never has this type."""


def as_listed(key: str) -> str:
    """Returns a listed key in the form in which the cache's methods accept it."""
    return _ListedSession(key) if (session := _SESSION.fullmatch(key)) and session[3].startswith(HASH_MARK) else key


def key_for(key: object, name_of: Callable[[object], str]) -> Key:
    """Hashes only a session's ID, so that permissions, quotas and patterns for `KEY_PREFIX` still cover the session."""
    text = key if isinstance(key, str) else ""
    if not (session := _SESSION.fullmatch(text)):
        return Key(name_of(key), is_rebuilt=text.startswith((_PAGE, _FRAGMENT)))
    engine, in_database, session_id = session.groups()
    return Key(
        name_of(key if isinstance(key, _ListedSession) else engine + hashed_name(session_id)),
        old_name=name_of(key),
        # Only a hashed name has a semicolon. If it were read as an old one, a listed key would work as a cookie.
        reads_old_name=not in_database and ";" not in session_id,
        is_only_copy=not in_database,
        is_rebuilt=bool(in_database),
    )
