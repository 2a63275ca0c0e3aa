"""The queue in which calls wait before they cost a connection."""

import asyncio
import collections
import math
import threading
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._runtime import Bell, Runtime

SLOTS = 32
LONGEST_TURN = 2.0  # a call that takes longer, such as a long poll, no longer counts
MAX_OVERDUE = 128  # bounds those calls, and so the connections and sessions that an outage costs


@dataclass(eq=False, slots=True)
class Ticket:
    began: float
    timeout: float
    bell: Bell | None = None
    entered: bool = False
    admitted: bool = False
    overtaken: int = 0  # by newer calls, while it was the oldest

    def left(self) -> float:
        return self.began + self.timeout - monotonic()

    def has_time(self, now: float) -> bool:
        return now - self.began < 0.9 * self.timeout

    def may_send(self) -> bool:
        return self.admitted and self.has_time(monotonic())


class Gate:
    """Limits the requests in flight.

    Calls are admitted in order until the oldest has used half of its time, and then the newest first. Otherwise every call of an
    overload would be sent just before its deadline, and applied after it. A call with a tenth of its time left is not sent.
    While queued calls are being canceled, their age counts as the time that calls have. A fixed limit would starve patient callers.
    """

    def __init__(self, runtime: Runtime[Any]) -> None:
        self._runtime = runtime
        self._mutex = threading.RLock()  # never held during a wait; reentrant for signal handlers
        self._inside: dict[Ticket, float] = {}  # with the time of admission, oldest first
        self._overdue: set[Ticket] = set()
        self._waiting: collections.OrderedDict[Ticket, None] = collections.OrderedDict()
        self._in_order = 0  # how many more calls are admitted in order, however late the oldest is
        self._canceled_age, self._canceled_until = math.inf, -math.inf  # of the last canceled call, and how long that counts

    def has_room(self, others: int = 0) -> bool:
        """Reports whether a slot is free, even if a number of other calls took one each."""
        return len(self._inside) + others < SLOTS and not self._waiting

    def enter(self, ticket: Ticket) -> Bell | None:
        """Admits a call, or queues it and returns what to wait for. Either way, it must `leave`."""
        ticket.entered = True
        with self._mutex:
            if self.has_room():
                self._inside[ticket] = ticket.began
                return None
            ticket.bell, self._waiting[ticket] = self._runtime.bell(ticket.left()), None
            return ticket.bell

    def canceled(self, ticket: Ticket) -> None:
        """Notes that a call which had to wait was canceled, in the queue or in flight."""
        self._canceled_age = monotonic() - ticket.began
        self._canceled_until = monotonic() + min(self._canceled_age, LONGEST_TURN)

    def leave(self, ticket: Ticket, canceled: bool = False) -> None:
        """It may be repeated."""
        if ticket.bell:
            if canceled:
                self.canceled(ticket)
            ticket.bell.close()
        with self._mutex:
            if self._inside.pop(ticket, None) is None:
                self._waiting.pop(ticket, None)
                self._overdue.discard(ticket)
            if self._waiting:
                self.admit()

    def admit(self) -> None:
        """Fills the free slots. Calls in flight run this at every tick, so that those in the queue need not poll."""
        if not self._waiting:
            return
        with self._mutex:
            now = monotonic()
            while self._inside and len(self._overdue) < MAX_OVERDUE and now - self._inside[oldest := next(iter(self._inside))] > LONGEST_TURN:
                del self._inside[oldest]
                self._overdue.add(oldest)
            while self._waiting and len(self._inside) < SLOTS:
                oldest = next(iter(self._waiting))
                allowed = min(oldest.timeout, self._canceled_age if now < self._canceled_until else math.inf)
                if oldest.overtaken >= len(self._waiting):  # the backlog is left from a stall, and not from an overload
                    self._in_order = len(self._waiting)
                newest = self._in_order == 0 and now - oldest.began > allowed / 2
                self._in_order = max(self._in_order - 1, 0)
                oldest.overtaken += newest
                ticket, _ = self._waiting.popitem(last=newest)
                self._inside[ticket], ticket.admitted = now, True
                assert ticket.bell
                ticket.bell.ring()


class Gates:
    """One gate for each event loop, or one for all threads. The calls of a loop that has stopped never free their slots."""

    def __init__(self, runtime: Runtime[Any]) -> None:
        self._runtime = runtime
        self._by_loop: dict[asyncio.AbstractEventLoop | None, Gate] = {}

    def current(self) -> Gate:
        loop = self._runtime.loop()
        if not (gate := self._by_loop.get(loop)):
            for other in self._by_loop.copy():
                if other and not other.is_running():
                    self._by_loop.pop(other, None)
            gate = self._by_loop.setdefault(loop, Gate(self._runtime))
        return gate
