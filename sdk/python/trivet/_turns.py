"""Lets a client's updates of a key take turns. Racing them would cost work quadratic in their number.

Turns only save work: an update is correct without one, because its write is conditional. So no wait for a turn is unbounded.
"""

import threading
from collections.abc import Hashable, Iterable
from time import monotonic
from typing import Any

from ._runtime import Runtime

LONGEST_TURN = 1.0  # its holder may be waiting for an update in another thread


class Turn:
    def __init__(self, runtime: Runtime[Any], keys: Iterable[str]) -> None:
        self.queues = {(runtime.loop(), key) for key in keys}  # only its own loop may wake a task
        self.moved = runtime.event()
        self.expires = monotonic() + LONGEST_TURN  # extended while it waits


class Turns:
    """An update joins the queues of all its keys at once, so that waits cannot form a cycle."""

    def __init__(self, runtime: Runtime[Any]) -> None:
        self._runtime = runtime
        self._mutex = threading.RLock()  # never held during a wait; reentrant for signal handlers
        self._queues: dict[Hashable, dict[Turn, None]] = {}

    async def take(self, turn: Turn, until: float) -> None:
        """Returns when the turn has come, or at `until`. Either way, it must `end`."""
        while True:
            turn.moved.clear()
            with self._mutex:
                now, ahead = monotonic(), set[Turn]()
                turn.expires = now + LONGEST_TURN
                for name in turn.queues:
                    queue = self._queues.setdefault(name, {})
                    queue[turn] = None
                    ahead.add(next(iter(queue)))
            if ahead <= {turn} or now >= until:
                return
            if expired := [other for other in ahead if other.expires < now]:
                self.end(expired[0])
            else:
                await self._runtime.wait(turn.moved, min(LONGEST_TURN / 2, until - now))

    def end(self, turn: Turn) -> None:
        with self._mutex:
            for name in turn.queues:
                queue = self._queues.get(name, {})
                queue.pop(turn, None)
                if queue:
                    next(iter(queue)).moved.set()
                else:
                    self._queues.pop(name, None)
