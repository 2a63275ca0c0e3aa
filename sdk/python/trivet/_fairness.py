"""Gives the clients that contend for a key equal chances, much as the Go client does.

A round is the duration of one attempt.
"""

import threading
from collections.abc import Iterable
from dataclasses import dataclass
from time import monotonic

LONGEST_PAUSE = 1.0
MAX_PAUSE_ROUNDS = 4
YIELD_ROUNDS = 2
YIELD_TRIES = 3
MAX_STREAK = 32
MAX_KEYS = 64


def conflict_pause(round: float, conflicts: int) -> float:
    """Returns the longest pause after a conflict.

    The first ones are short, because other transactions may be waiting for this one's turn. It stops growing early, or
    new transactions would beat those that have waited longest.
    """
    return min(round * min(2.0 ** min(conflicts, 64) / 8, MAX_PAUSE_ROUNDS), LONGEST_PAUSE)


@dataclass
class _LastCommit:
    revision: int = 0
    streak: int = 0  # the commits since the last yield
    yields: int = 0  # how many more commits are followed by a yield
    until: float = 0


class Yields:
    """Makes the winner pause before its next read of a key.

    It learns of its commit first, so it would start first and win again. Once it has seen another client's commit, it
    yields after each of its own, until nobody has used `YIELD_TRIES` yields in a row. A client that always wins sees no
    other commit, so it also yields after every `MAX_STREAK` commits.
    """

    def __init__(self) -> None:
        self._mutex = threading.RLock()  # reentrant for signal handlers
        self._keys: dict[str, _LastCommit] = {}  # those that were committed last

    def before(self, keys: Iterable[str]) -> float:
        """Returns how long to wait before reading the keys."""
        return max((last.until for key in keys if (last := self._keys.get(key))), default=0) - monotonic()

    def committed(self, key: str, read: int, revision: int, round: float, conflicted: bool) -> None:
        """Records a commit that has replaced the revision `read` of a key."""
        with self._mutex:
            last = self._keys[key] = self._keys.pop(key, _LastCommit())
            if read > last.revision and (conflicted or last.until):
                last.yields = YIELD_TRIES
            last.revision, last.streak = revision, last.streak + 1
            if last.streak == MAX_STREAK or last.yields:
                last.streak, last.yields = 0, max(last.yields - 1, 0)
                last.until = monotonic() + min(YIELD_ROUNDS * round, LONGEST_PAUSE)
            if len(self._keys) > MAX_KEYS:
                del self._keys[next(iter(self._keys))]
