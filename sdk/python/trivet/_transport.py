import collections
import random
import threading
from collections.abc import Collection
from dataclasses import dataclass, field
from time import monotonic

import httpx

from ._config import Config
from ._errors import Problem, TrivetError, describe
from ._member import Call, Member, spawn

TICK = 0.1  # how often a waiting call looks at its member, and whether it should stop
# The cluster remembers these refusals under the write's identity, so they hold for all its attempts.
REMEMBERED = (404, 409, 412, 422, 423)


@dataclass(eq=False)
class _Attempt:
    member: Member
    token: str
    began: float = field(default_factory=monotonic)
    result: httpx.Response | Problem | None = None


class _Race:
    """The open attempts of one call. Each has a thread, and runs to its end: aborting it would cost a TLS handshake."""

    def __init__(self, call: Call) -> None:
        self.call = call
        self.open: list[_Attempt] = []
        self._changed = threading.Condition()
        self._over = False

    def start(self, attempt: _Attempt) -> None:
        def run() -> None:
            result = attempt.member.exchange(self.call, attempt.token)
            with self._changed:
                attempt.result, late = result, self._over
                self._changed.notify()
            if late:
                self._discard(result)

        self.open.append(attempt)
        spawn(run)

    def next(self, timeout: float) -> _Attempt | None:
        """Removes and returns an attempt that ends within the timeout."""
        with self._changed:
            attempt = self._changed.wait_for(lambda: next((a for a in self.open if a.result is not None), None), max(timeout, 0))
        if attempt:
            self.open.remove(attempt)
        return attempt

    def end(self) -> None:
        with self._changed:
            self._over, results = True, [attempt.result for attempt in self.open]
        for result in results:
            self._discard(result)

    def _discard(self, result: httpx.Response | Problem | None) -> None:
        if isinstance(result, httpx.Response) and (unused := self.call.unused):
            spawn(lambda: unused(result))


class Transport:
    """Sends calls to one member, and moves to another when that fails, stalls or is not ready."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.closed = False
        # A single endpoint may be a load balancer, where a second connection reaches another member.
        self._members = [Member(url, config) for url in config.endpoints * (2 if len(config.endpoints) == 1 else 1)]
        # These are hints, so threads update them without a lock.
        self._current = self._members[0]
        self._latency, self._rivaled = 0.0, 0.0

    @property
    def _patience(self) -> float:
        """How long an attempt runs alone. It grows when everything is slow, so that rivals do not add to an overload."""
        return min(max(4 * self._latency, 0.2), 2)

    def should_leave(self, member: Member) -> bool:
        """Reports whether a member is not ready while another is, which then takes its calls."""
        limit = 2 * self._patience
        if self.closed or len(self.config.endpoints) == 1 or member.ready(limit):
            return False
        others = [m for m in self._members if m is not member and m.ready(limit) and monotonic() - m.confirmed < 2]
        if others and member is self._current:
            self._current = others[0]
        return bool(others)

    def send(self, call: Call, deadline: float) -> tuple[httpx.Response, Member]:
        """Returns the first success. A stalled attempt gets a rival at the next member."""
        race, tries = _Race(call), collections.Counter[Member]()
        latest: _Attempt | None = None
        deadline += call.wait
        last, failures, not_before, doubt, overloaded = "", 0, 0.0, False, False

        def error(problem: Problem) -> TrivetError:
            identified = call.identify or "idempotency-key" in call.headers
            settled = identified and problem.get("status") in REMEMBERED and problem.get("outcome") != "unknown"
            return TrivetError({**problem, "outcome": "unknown" if call.write and not settled and (doubt or race.open) else "not_applied"})

        try:
            while True:
                now = monotonic()
                if self.closed:
                    raise error({"code": "closed", "detail": "the client is closed"})
                if call.stop and call.stop.is_set():
                    raise error({"code": "aborted", "detail": "the call was stopped"})
                if not now < deadline:
                    raise error({"code": "unavailable", "detail": f"no member served the call in time{last}"})
                due = self._stalled(latest, call.wait) if latest and latest in race.open else now >= not_before
                if due and (member := self._choose(tries, [a.member for a in race.open])):
                    tries[member] += 1
                    if call.identify:
                        call.identify(overloaded and not doubt and not race.open)
                    race.start(latest := _Attempt(member, self.config.token()))
                attempt = race.next(min(TICK, deadline - now, not_before - now if not_before > now else TICK))
                if attempt is None or attempt.result is None:
                    continue
                result = attempt.result
                if isinstance(result, dict):
                    doubt = doubt or result.get("outcome") == "unknown"
                    if self._retries(call, attempt, result):
                        failures, overloaded = failures + 1, result["code"] == "overloaded"
                        rounds = min(failures // len(self._members) + overloaded, 5)
                        not_before = monotonic() + min(0.025 * 2**rounds, 0.5) * random.uniform(0.5, 1.5) if rounds else 0
                        last = f"; the last error was {describe(result)}"
                        continue
                attempt.member.heard = monotonic()
                if self._current in tries and (failures or self._silent(self._current)):
                    self._current = attempt.member
                if not call.wait:
                    self._latency += (monotonic() - attempt.began - self._latency) / 8
                if isinstance(result, dict):
                    raise error(result)
                return result, attempt.member
        finally:
            race.end()

    def _silent(self, member: Member) -> bool:
        """Reports whether a member has stopped serving calls."""
        return monotonic() - member.heard > self._patience

    def _stalled(self, attempt: _Attempt, wait: float) -> bool:
        """While a member serves other calls, this process may be what is slow, so only ten calls a second get a rival."""
        if self.should_leave(attempt.member):
            return True
        if monotonic() - attempt.began < self._patience + wait:
            return False
        if self._silent(attempt.member):
            return True
        if monotonic() - self._rivaled < TICK:
            return False
        self._rivaled = monotonic()
        return True

    def _retries(self, call: Call, attempt: _Attempt, problem: Problem) -> bool:
        code = problem["code"]
        if code == "unauthenticated":
            return self.config.token(reload=True) != attempt.token
        if code == "upgrading":
            return not call.optional
        return code == "internal" or (bool(problem.get("retryable")) and code not in ("locked", "https_required"))

    def _choose(self, tries: collections.Counter[Member], busy: Collection[Member]) -> Member | None:
        """Returns the least tried member that has no open attempt."""
        self.should_leave(self._current)
        first = self._members.index(self._current)
        free = [m for m in self._members[first:] + self._members[:first] if m not in busy]
        return min(free, key=lambda m: tries[m]) if free else None

    def close(self) -> None:
        self.closed = True
        for member in self._members:
            member.close()
