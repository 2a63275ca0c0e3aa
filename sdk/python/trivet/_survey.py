"""Chooses a near member at random. docs/design/client-failover.md has the reasons for these rules."""

import collections
import contextlib
import random
import threading
from collections.abc import Callable, Sequence
from time import monotonic
from typing import Generic, TypeVar

M = TypeVar("M")

PROBES_PER_MEMBER = 8
FIRST_SURVEY_AFTER = 1.0  # a process that ends or forks sooner connects to only one member, and starts no thread
SHORTEST_INTERVAL = 10.0
LONGEST_INTERVAL = 320.0
REMEMBERED_SURVEYS = 4  # the fastest probe of the member in use counts for this many surveys


def shuffled(items: Sequence[M]) -> list[M]:
    """Ignores `random.seed`, which would give every instance of a program the same order."""
    return random.SystemRandom().sample(items, len(items))


def _latency_window(seconds: float) -> float:
    """Returns the longest round trip that counts as equally near."""
    return 1.25 * seconds + 0.0003


class Survey(Generic[M]):
    """Times the members now and then, and moves the client to the first one that is ready and near.

    `members` are in this client's order of preference. `round_trip` times a probe, and returns None unless the member
    is ready. The fields are hints, so threads update them without a lock.
    """

    def __init__(self, members: Sequence[M], round_trip: Callable[[M], float | None]) -> None:
        self.current = members[0]  # takes new calls; a failover sets it too
        self._members, self._round_trip = members, round_trip
        self._known = self.current  # the member to which `_due` and `_fastest` belong
        self._due: float | None = None
        self._interval = SHORTEST_INTERVAL
        self._fastest: collections.deque[float] = collections.deque(maxlen=REMEMBERED_SURVEYS)

    def start_if_due(self) -> None:
        """A survey has its own thread even for asyncio, because a probe that only advances with calls has no timing."""
        if self.current is not self._known:
            self._settle_at(self.current)
        if self._due is None:
            self._due = monotonic() + FIRST_SURVEY_AFTER
        elif monotonic() >= self._due:
            self._due = monotonic() + LONGEST_INTERVAL  # the survey sets the real time when it ends
            with contextlib.suppress(RuntimeError):  # without a thread, the client keeps its member
                threading.Thread(target=self._run, name="trivet", daemon=True).start()

    def _settle_at(self, member: M) -> None:
        self._fastest = collections.deque(maxlen=REMEMBERED_SURVEYS)
        self._due = monotonic() + self._interval
        self.current = self._known = member

    def _run(self) -> None:
        origin = self.current
        times = self._measure()
        if self.current is not origin:  # a failover knows better than the probes from before it
            self._settle_at(self.current)
        elif origin in times and (chosen := self._choose(origin, times)) is not origin:
            # A member may answer probes and still fail calls, so each move in a row doubles the time until the next.
            self._interval = min(2 * self._interval, LONGEST_INTERVAL)
            self._settle_at(chosen)
        else:
            self._interval = SHORTEST_INTERVAL
            self._due = monotonic() + self._interval

    def _measure(self) -> dict[M, list[float]]:
        """Returns the round trips of the members that were always ready. They take turns, to get the same noise."""
        times: dict[M, list[float]] = {member: [] for member in self._members}
        for _ in range(PROBES_PER_MEMBER):
            for member in list(times):
                if (seconds := self._round_trip(member)) is None:
                    del times[member]
                else:
                    times[member].append(seconds)
        return times

    def _choose(self, current: M, times: dict[M, list[float]]) -> M:
        """Noise only adds time, so a member's distance is its fastest probe."""
        distances = {member: min(own) for member, own in times.items()}
        fastest = self._fastest
        fastest.append(distances[current])
        distances[current] = min(fastest)
        limit = _latency_window(min(distances.values()))
        first = next(member for member, distance in distances.items() if distance <= limit)
        if self._members.index(first) <= self._members.index(current):
            return first
        # One lucky probe of another member does not prove that this one is distant.
        typical = min(sorted(own)[len(own) // 2] for own in times.values())
        return first if distances[current] > _latency_window(typical) else current
