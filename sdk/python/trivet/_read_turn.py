"""The turn that a transaction takes at a key, a query or a listing, just before its function reads that.

It waits for the turn of the read that has caused its last conflict. Without a conflict, it waits only if the holder of
a turn has made exactly the same read: racing that holder would double the work, but a read that is only similar, such
as that of the same room at another time, may never conflict.
"""

from time import monotonic

from ._api import Api
from ._turns import Turn


def is_key(name: str) -> bool:
    """Tells the name of a key's turn from that of a query or a listing."""
    return not name.startswith("\0")


class ReadTurn:
    def __init__(self, api: Api, holds_keys: bool, until: float) -> None:
        # An update takes the turn of a conflicting key together with those of its own keys. If it waited here, two
        # updates could wait for each other.
        self._holds_keys = holds_keys
        self._runtime, self._turns, self._until = api.runtime, api.process.turns, until
        self.name: str | None = None  # that of the read whose turn it wants or holds
        self.waited = 0.0
        self._conflicts = 0
        self._turn: Turn | None = None

    async def before(self, name: str, read: str) -> None:
        """Waits for the turn of a read, if the transaction needs it."""
        if self._turn or (self._holds_keys and is_key(name)):
            return
        if not (self._turns.read_of(name) == read if self.name is None else self.name == name):
            return
        self.name, self._turn, began = name, Turn(self._runtime, [name], read), monotonic()
        await self._turns.take(self._turn, self._conflicts, self._until)
        self.waited += monotonic() - began

    def conflicted(self, changed: set[str]) -> None:
        """Prepares the next attempt, which keeps the turn if that still fits."""
        moves, self._conflicts = changed and self.name not in changed, self._conflicts + 1
        if moves or not (self._turn and self._turn.granted):
            self.end(wrote=True)
        if moves:
            self.name = min(changed)

    def end(self, wrote: bool) -> None:
        """`wrote` says whether the transaction wrote to what it had read in this turn."""
        if self._turn:
            self._turn.writes = wrote
            self._turns.end(self._turn)
        self._turn = None
