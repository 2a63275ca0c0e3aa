"""Lets a client's updates of a key take turns. Racing them would cost work quadratic in their number.

Turns only save work: an update is correct without one, because its write is conditional. So every wait is bounded.
A query or a listing has a turn too, under a name that starts with a null character.

If a turn ends without a write, as for a product that is sold out, the waiting updates probably write nothing either,
so they go on without a turn. An update waits for one more such turn for each conflict that it has had.
"""

import threading
from collections.abc import Hashable, Iterable
from time import monotonic
from typing import Any

from ._fairness import Yields
from ._runtime import Runtime

LONGEST_TURN = 1.0  # its holder may be waiting for an update in another thread


class Turn:
    def __init__(self, runtime: Runtime[Any], keys: Iterable[str], read: str | None = None) -> None:
        self.read = read  # describes the read that it was taken for, if any
        self.queues = {(runtime.loop(), key) for key in keys}  # only its own loop may wake a task
        self.moved = runtime.event()
        self.expires = monotonic() + LONGEST_TURN  # extended while it waits
        self.granted = False
        self.patience = 0  # how many more turns without a write it waits through
        self.writes = False  # set by an attempt before it sends a write


class Turns:
    """An update joins the queues of all its keys at once, so that waits cannot form a cycle."""

    def __init__(self, runtime: Runtime[Any]) -> None:
        self._runtime = runtime
        self._mutex = threading.RLock()  # never held during a wait; reentrant for signal handlers
        self._queues: dict[Hashable, dict[Turn, None]] = {}
        self.yields = Yields()  # turns are among one client's updates, and yields among clients

    def read_of(self, key: str) -> str | None:
        """Returns the `read` of the turn that holds a key."""
        with self._mutex:
            queue = self._queues.get((self._runtime.loop(), key))
            return next(iter(queue)).read if queue else None

    async def take(self, turn: Turn, conflicts: int, until: float) -> None:
        """Returns when the turn is granted, when the update may go on without it, or at `until`. It must then `end`."""
        turn.patience = conflicts
        while True:
            turn.moved.clear()
            with self._mutex:
                now = monotonic()
                turn.expires = now + LONGEST_TURN
                ahead = set[Turn]()
                for name in turn.queues:
                    queue = self._queues.setdefault(name, {})
                    queue[turn] = None
                    ahead.add(next(iter(queue)))
                turn.granted = ahead <= {turn}
            if turn.granted:
                return
            if turn.patience < 0 or now >= until:
                self._leave(turn)
                return
            if expired := [other for other in ahead if other.expires < now]:
                self._leave(expired[0])
            else:
                await self._runtime.wait(turn.moved, min(LONGEST_TURN / 2, until - now))

    def end(self, turn: Turn) -> None:
        with self._mutex:
            self._leave(turn)
            if turn.granted and not turn.writes:
                for waiter in {other for name in turn.queues for other in self._queues.get(name, ())}:
                    waiter.patience -= 1
                    if waiter.patience < 0:
                        waiter.moved.set()

    def _leave(self, turn: Turn) -> None:
        with self._mutex:
            for name in turn.queues:
                queue = self._queues.get(name, {})
                queue.pop(turn, None)
                if queue:
                    next(iter(queue)).moved.set()
                else:
                    self._queues.pop(name, None)
