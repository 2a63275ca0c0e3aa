"""Decides where attempts go, and when one needs a rival."""

import contextlib
import math
import os
import threading
from collections.abc import Sequence
from time import monotonic
from typing import Any

from ._attempt import PROBE, Attempt, Call
from ._config import Config
from ._endpoint import Endpoint
from ._http import Response
from ._runtime import THREADS, TICK, Runtime, run
from ._search import Search
from ._survey import Survey, shuffled

SHORTEST_PATIENCE = 0.2
LONGEST_PATIENCE = 2.0
PROBE_EVERY = 0.5
LONGEST_PROBE = 1.0  # a starved member raises the patience with its own slow responses, which must not excuse it
QUICK_TRIES = 6  # the attempts of a call through a balancer before it slows down: a third of them may reach one hung member
AVOID_FOR = 5.0
RECONNECT_AFTER = 1.0  # a connection that was idle, or an address, is then suspected instead of the member


class Router:
    """Its fields are hints, so threads update them without a lock."""

    def __init__(self, config: Config, runtime: Runtime[Any]) -> None:
        self.config = config
        listed = [Endpoint(url, config, runtime) for url in config.endpoints]
        self.endpoints = listed if config.ordered else shuffled(listed)
        self.search = Search(listed, runtime) if len(listed) > 1 and not config.timeline.id else None  # unset once the cluster is known
        # How long an attempt runs alone. It grows when everything is slow, so that rivals do not add to an overload.
        self.patience = SHORTEST_PATIENCE
        self._latency, self._rivaled = 0.0, -math.inf

    def start(self, call: Call, tried: Sequence[Attempt]) -> Attempt | None:
        """Returns a call's next attempt, unless there is no place for one."""
        raise NotImplementedError

    def should_leave(self, attempt: Attempt) -> bool:
        """Reports whether the attempt's member is failing while another is not."""
        raise NotImplementedError

    def is_alive(self, attempt: Attempt) -> bool:
        """Reports whether the member of a wait was running when it was sent, or since."""
        raise NotImplementedError

    def stalled(self, tried: Sequence[Attempt]) -> bool:
        """While a member serves other calls, this process may be what is slow, so only ten calls a second get a rival."""
        attempt, now = tried[-1], monotonic()
        if self.should_leave(attempt):
            return True
        if now - attempt.began < self._limit(tried) + (attempt.call.wait if attempt.sent < math.inf else 0):
            return False
        if attempt.call.urgent or self._silent(attempt):
            return True
        if now - self._rivaled < TICK:
            return False
        self._rivaled = now
        return True

    def _limit(self, tried: Sequence[Attempt]) -> float:
        return self.patience

    def _silent(self, attempt: Attempt) -> bool:
        """Reports whether the attempt's member has stopped serving calls."""
        return monotonic() - self._last_heard(attempt) > self.patience

    def _last_heard(self, attempt: Attempt) -> float:
        return attempt.endpoint.heard

    def served(self, winner: Attempt, tried: Sequence[Attempt]) -> None:
        """Learns from the attempt that ended a call."""
        winner.endpoint.heard = now = monotonic()
        if not winner.call.wait:
            self._latency += (now - winner.began - self._latency) / 8
            patience = 4 * self._latency
            self.patience = SHORTEST_PATIENCE if patience < SHORTEST_PATIENCE else min(patience, LONGEST_PATIENCE)

    def unanswered(self, attempt: Attempt) -> None:
        """Learns from a call that timed out or was canceled. It may have been too short for a rival, and so may the next one."""
        held = attempt.call.wait and attempt.sent < math.inf
        if not held and self._last_heard(attempt) < attempt.began < monotonic() - max(4 * self._latency, TICK / 5):
            self._avoid(attempt)

    def _avoid(self, attempt: Attempt) -> None:
        """Makes the next call take another path than this attempt."""
        attempt.endpoint.drop_idle(attempt.node)

    def close(self) -> None:
        for endpoint in self.endpoints:
            endpoint.close()


class _Readiness:
    """Probes an endpoint. A probe has no thread: it advances whenever a call asks for its result."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.confirmed = -math.inf  # when it last reported ready
        self.alive = -math.inf  # when the latest probe was sent that got any response
        self._endpoint, self._ready = endpoint, True
        self._mutex = threading.Lock()  # guards the fields below; a caller that finds it locked skips its check
        self._closed, self._pid = False, os.getpid()
        self._probe: Attempt | None = None
        self._probed = self._asked = monotonic()

    def check(self, patience: float) -> bool:
        """Returns the last known readiness. Each step of a probe may take `patience`, up to LONGEST_PROBE."""
        now = monotonic()
        if now - self._asked > TICK / 10 and not self._mutex.locked():
            with self._mutex:  # unlike acquire, this survives an exception from a signal handler
                # A client that is mostly idle would leave its probes unfinished.
                if not (self._probe or self._closed) and now - self._asked < 2 * PROBE_EVERY and now - self._probed > PROBE_EVERY:
                    self._probe, self._probed = Attempt(self._endpoint, PROBE, "", self._endpoint.take()), now
                self._asked = now
                if probe := self._probe:
                    probe.advance()
                    if probe.result is not None:
                        self._probe, self._ready = None, isinstance(probe.result, Response)
                        self._endpoint.stopping = False
                        self.confirmed = probe.sent if self._ready else -math.inf
                        if isinstance(probe.result, Response) or "status" in probe.result:
                            self.alive = probe.sent
                        probe.close()
                    elif probe.silence > min(patience, LONGEST_PROBE):
                        self._ready = False
        return self._ready and not self._endpoint.stopping

    def round_trip(self) -> float | None:
        """Blocks to time a probe of its own. Returns None unless the member is ready."""
        if self._closed or os.getpid() != self._pid:  # greenlets survive a fork
            return None
        probe = Attempt(self._endpoint, PROBE, "", self._endpoint.take())
        with contextlib.closing(probe):
            probe.advance()
            while probe.result is None and 0 <= (waited := monotonic() - probe.began) < LONGEST_PROBE:
                run(THREADS.poll([probe.interest], LONGEST_PROBE - waited) if probe.interest else THREADS.sleep(0.005))
                if os.getpid() != self._pid:
                    return None
                probe.advance()
            took = monotonic() - probe.sent
        if not isinstance(probe.result, Response) or took < 0:  # a test's fake clock can go back
            return None
        # A client that returns to this member must not leave again for what it saw before it left.
        if monotonic() - self._asked > 2 * PROBE_EVERY:
            self._drop_probe()
        self._ready = True
        return took

    def close(self) -> None:
        self._closed = True
        self._drop_probe()

    def _drop_probe(self) -> None:
        if not self._mutex.locked():
            with self._mutex:
                probe, self._probe = self._probe, None
            if probe:
                probe.close()


class Members(Router):
    """Sends calls to a near one of several endpoints, and moves to another when that fails, stalls or is not ready."""

    def __init__(self, config: Config, runtime: Runtime[Any]) -> None:
        super().__init__(config, runtime)
        self._readiness = readiness = {endpoint: _Readiness(endpoint) for endpoint in self.endpoints}
        self._survey = Survey(self.endpoints, lambda endpoint: readiness[endpoint].round_trip())

    @property
    def _current(self) -> Endpoint:
        return self._survey.current

    @_current.setter
    def _current(self, endpoint: Endpoint) -> None:
        self._survey.current = endpoint

    def start(self, call: Call, tried: Sequence[Attempt]) -> Attempt | None:
        if search := self.search:
            self._current = next((e for e in self.endpoints if e not in search.passed), self._current)
            self.search = None
        survey = self._survey
        self._leave(survey.current)
        if not self.config.ordered:
            survey.start_if_due()
        endpoint = survey.current
        return self._restart(call, tried, endpoint) if tried else Attempt(endpoint, call, self.config.token(), endpoint.take())

    def _restart(self, call: Call, tried: Sequence[Attempt], current: Endpoint) -> Attempt | None:
        """Returns a retry or a rival, at the member that the call has tried least."""
        first, stalled = self.endpoints.index(current), [a for a in tried if a.result is None]
        busy = [a.endpoint for a in stalled if a.reached or monotonic() - a.began < RECONNECT_AFTER + call.wait * (a.sent < math.inf)]
        if not (free := [e for e in self.endpoints[first:] + self.endpoints[:first] if e not in busy]):
            return None
        endpoint = min(free, key=lambda e: (any(a.endpoint is e for a in stalled), sum(a.endpoint is e for a in tried)))
        if earlier := next((a for a in stalled if a.endpoint is endpoint), None):
            if self._silent(earlier):
                endpoint.drop_idle(earlier.node)
            return Attempt(endpoint, call, self.config.token(), None)
        return Attempt(endpoint, call, self.config.token(), endpoint.take())

    def should_leave(self, attempt: Attempt) -> bool:
        return self._leave(attempt.endpoint)

    def is_alive(self, attempt: Attempt) -> bool:
        return self._readiness[attempt.endpoint].alive > attempt.sent

    def _avoid(self, attempt: Attempt) -> None:
        super()._avoid(attempt)
        if attempt.endpoint is self._current:
            self._current = self.endpoints[(self.endpoints.index(attempt.endpoint) + 1) % len(self.endpoints)]

    def _leave(self, endpoint: Endpoint) -> bool:
        limit = 2 * self.patience
        if self._readiness[endpoint].check(limit):
            return False
        others = [e for e, ready in self._readiness.items() if e is not endpoint and ready.check(limit)]
        confirmed = [e for e in others if monotonic() - self._readiness[e].confirmed < 2]
        # New calls leave a stopping member even before another has answered its probe.
        if endpoint is self._current and (confirmed or (others and endpoint.stopping)):
            self._current = (confirmed or others)[0]
        return bool(confirmed)

    def served(self, winner: Attempt, tried: Sequence[Attempt]) -> None:
        for attempt in tried:
            if attempt is not winner and attempt.endpoint is self._current and (isinstance(attempt.result, dict) or self._silent(attempt)):
                self._current = winner.endpoint
        super().served(winner, tried)

    def close(self) -> None:
        super().close()
        for readiness in self._readiness.values():
            readiness.close()


class Balancer(Router):
    """A single endpoint, where each connection may reach another member. Responses name their member."""

    def __init__(self, config: Config, runtime: Runtime[Any]) -> None:
        super().__init__(config, runtime)
        self._heard: dict[bytes | None, float] = {}  # when each member last served a call
        self._failed: dict[bytes | None, float] = {}  # when another member served a call that this one did not

    def start(self, call: Call, tried: Sequence[Attempt]) -> Attempt | None:
        endpoint, now = self.endpoints[0], monotonic()
        avoid = {node for node, when in self._failed.copy().items() if now - when < AVOID_FOR} if self._failed else set()
        # Retries reuse connections in turn once all members have failed, so that an outage causes few handshakes.
        if tried and (len(tried) < QUICK_TRIES or tried[-1].result is None or len(tried) % 4 == 0):
            avoid.update(a.node for a in tried if _blamed(a))
        connection = endpoint.take(avoid)
        # A member that holds a wait cannot be told from one that hangs, so it must have responded just before.
        fresh = connection and connection.node is not None and now - connection.active < TICK
        unanswered = sum(a.result is None for a in tried)
        needs_ready = len(tried) - unanswered < 3
        check = (call.wait > 0 and not fresh) or (unanswered > 1 and needs_ready)
        return Attempt(endpoint, call, self.config.token(), connection, check, needs_ready)

    def is_alive(self, attempt: Attempt) -> bool:
        return attempt.sent < math.inf

    def should_leave(self, attempt: Attempt) -> bool:
        return self._failed.get(attempt.node, -math.inf) > monotonic() - attempt.silence

    def _limit(self, tried: Sequence[Attempt]) -> float:
        if tried[-1].check and tried[-1].sent < math.inf and not tried[-1].call.wait:  # its member is alive, so the request itself is slow
            return LONGEST_PATIENCE
        return self.patience if len(tried) < QUICK_TRIES else max(self.patience, 1)

    def _silent(self, attempt: Attempt) -> bool:
        return attempt.silence > self.patience and super()._silent(attempt)

    def _last_heard(self, attempt: Attempt) -> float:
        return self._heard.get(attempt.node, -math.inf)

    def served(self, winner: Attempt, tried: Sequence[Attempt]) -> None:
        self._heard[winner.node] = now = monotonic()
        self._failed.pop(winner.node, None)
        for attempt in tried:
            if attempt.node not in (None, winner.node) and _blamed(attempt) and (attempt.result or self._silent(attempt)):
                self._failed[attempt.node] = now
        super().served(winner, tried)


def _blamed(attempt: Attempt) -> bool:
    """Reports whether an attempt is unanswered, or has failed in a way that another member might not."""
    result = attempt.result
    return result is None or (isinstance(result, dict) and result["code"] not in ("overloaded", "upgrading", "unauthenticated"))
