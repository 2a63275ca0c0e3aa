"""Retries and races the attempts of a call, in the caller's thread or task."""

import collections
import math
import os
import random
from collections.abc import Awaitable, Sequence
from time import monotonic
from typing import Any

from ._attempt import LONGEST_COMMIT, Attempt, Call
from ._config import Config
from ._errors import CLOSED, STOPPED, Problem, TrivetError, is_transient, timed_out
from ._http import Response
from ._outcome import Outcome
from ._router import Balancer, Members
from ._runtime import TICK, Runtime
from ._search import Search
from ._streams import Streams

MAX_OPEN = 3  # attempts of a call at one endpoint
MAX_TRIED = 64  # attempts that a call remembers
MAX_STRAGGLERS = 128
MAX_BODY_BYTES = 16 * 2**20  # the largest body that a member accepts, apart from a snapshot


class Transport:
    def __init__(self, config: Config, runtime: Runtime[Any]) -> None:
        self.router = (Members if len(config.endpoints) > 1 else Balancer)(config, runtime)
        self.streams = Streams(self.router, runtime)
        self.pid = os.getpid()
        self.closes_at = math.inf  # once the client is closed, the end of its lasting calls
        self._config, self._runtime, self._swept, self._closed = config, runtime, -math.inf, False
        # Attempts that have outlived their call. Aborting one would cost a TLS handshake, and lose a job that it receives.
        self._stragglers: collections.deque[Attempt] = collections.deque()

    async def send(self, call: Call, deadline: float) -> tuple[Response, Attempt]:
        """Returns the first success. A stalled attempt gets a rival, and stays in the race."""
        router, outcome = self.router, Outcome(call)
        tried: list[Attempt] = []
        racing: list[Attempt] = []
        deadline += call.wait
        if len(call.body) > MAX_BODY_BYTES and not call.target.startswith("/v1/snapshot"):  # sending it could leave the outcome unknown
            detail = f"the request has {len(call.body)} bytes, and the limit is {MAX_BODY_BYTES}"
            raise TrivetError({"code": "too_large", "status": 413, "detail": detail, "limit": MAX_BODY_BYTES, "outcome": "not_applied"})
        if search := router.search:
            await self._find_cluster(search, call, deadline)
        call.commit_timeout = usual_commit = min(call.wait / 3, LONGEST_COMMIT) if call.wait else 0  # leaves time for a retry before the wait ends
        last: Problem | None = None
        failures, not_before, applied, answered = 0, 0.0, False, False
        try:
            while True:
                if self._stragglers:
                    self.sweep()
                if call.tick:
                    call.tick()
                now = monotonic()
                if problem := self.interruption(call):
                    break
                if not now < deadline:
                    problem = timed_out(last)
                    break
                waiting = tried and tried[-1].result is None
                if waiting and call.continued_at < math.inf and router.is_alive(tried[-1]):
                    tried[-1].received = min(tried[-1].received, now)
                    applied |= now - tried[-1].received > call.commit_timeout + 3 * TICK
                if applied and now > call.continued_at:
                    problem = {"code": "continued"}
                    break
                if (router.stalled(tried) if waiting else now >= not_before) and (attempt := router.start(call, tried)):
                    if tried:
                        tried[-1].endpoint.turn += 1
                        outcome.unanswered(sent=self._make_room(attempt, tried, racing))
                    tried.append(attempt)
                    racing.append(attempt)
                    attempt.advance()
                if not (racing and (attempt := racing[-1]).result is not None):
                    await self._wait(racing, (not_before if now < not_before < deadline else deadline) - now)
                    if not (attempt := self._advance(racing)):
                        continue
                racing.remove(attempt)
                if isinstance(result := attempt.result, Response):
                    router.served(attempt, tried)
                    answered = True
                    if not call.stream:
                        attempt.close()
                    return result, attempt
                assert result is not None
                problem, retry = result, self._retries(attempt, result)
                outcome.failed(problem)
                if problem["code"] == "overloaded" and call.avoidable and not racing:
                    retry &= outcome.decide(problem) == "unknown"
                attempt.close(preferred=not retry)
                if not retry:
                    router.served(attempt, tried)
                    answered = True
                    break
                slow = problem["code"] == "timeout" and monotonic() - attempt.sent >= call.commit_timeout  # unlike an outage
                call.commit_timeout = min(2 * call.commit_timeout, LONGEST_COMMIT) if slow else usual_commit
                failures += 1
                rounds = min(failures // max(len(router.endpoints), 2) + (problem["code"] == "overloaded"), 5)
                not_before = monotonic() + min(0.025 * 2**rounds, 0.5) * random.uniform(0.5, 1.5) if rounds else 0
                if attempt.retry_after and failures % len(router.endpoints) == 0:
                    # Most overloads are shorter than the second that members ask for, so half of the time is kept.
                    asked = min(attempt.retry_after * random.uniform(1, 1.5), (deadline - monotonic()) / 2)
                    not_before = max(not_before, monotonic() + asked)
                last = last if last and last["code"] == "wrong_cluster" else problem
            outcome.unanswered(sent=os.getpid() != self.pid or any(a.sent < math.inf and not a.uploading for a in racing))  # a parent goes on sending
            raise TrivetError({**problem, "outcome": outcome.decide(problem)})
        finally:
            call.failed_attempts += failures + len(racing)
            if racing and not answered:
                router.unanswered(racing[0])
            for attempt in racing:
                self._abandon(attempt)

    async def _find_cluster(self, search: Search, call: Call, deadline: float) -> None:
        def ended() -> bool:
            self.sweep()
            if call.tick:
                call.tick()
            return self.interruption(call) is not None

        await search.run(ended, deadline, self._abandon)
        call.failed_attempts += len(search.passed)
        if not search.found:
            raise TrivetError({**(self.interruption(call) or timed_out(search.problem)), "outcome": "not_applied"})

    def interruption(self, call: Call) -> Problem | None:
        """Returns why a call must end, apart from its deadline."""
        if self.closes_at < math.inf and (not call.lasting or monotonic() > self.closes_at):
            return CLOSED
        if call.stop and call.stop():
            return STOPPED
        if os.getpid() != self.pid:  # greenlets survive a fork
            return {"code": "unavailable", "detail": "the process was forked during the call"}
        return None

    def _wait(self, racing: Sequence[Attempt], timeout: float) -> Awaitable[None]:
        """Waits for progress, for at most a tick."""
        sockets, longest = [], TICK
        for attempt in racing:
            if attempt.interest:
                sockets.append(attempt.interest)
            else:  # a name lookup has no socket
                longest = 0.005
        return self._runtime.poll(sockets, timeout if timeout < longest else longest)

    def _advance(self, racing: Sequence[Attempt]) -> Attempt | None:
        """Returns an attempt that has ended."""
        if os.getpid() == self.pid:
            for attempt in racing:
                attempt.advance()
                if attempt.result is not None:
                    return attempt
        return None

    def _make_room(self, attempt: Attempt, tried: list[Attempt], racing: list[Attempt]) -> bool:
        """Bounds a call's attempts, and reports whether it dropped one that was sent. The oldest stays, as it may only be slow."""
        if len(tried) >= MAX_TRIED:
            tried.remove(next(a for a in tried if a not in racing))
        if len(same := [a for a in racing if a.endpoint is attempt.endpoint]) < MAX_OPEN:
            return False
        racing.remove(same[1])
        self._abandon(same[1])
        return same[1].sent < math.inf

    def _retries(self, attempt: Attempt, problem: Problem) -> bool:
        if problem["code"] == "unauthenticated":
            return self._config.token(reload=True) != attempt.token
        return is_transient(problem)

    def _abandon(self, attempt: Attempt) -> None:
        attempt.wanted = False
        full = len(self._stragglers) >= MAX_STRAGGLERS and not attempt.call.unused
        if full or attempt.uploading or attempt.call.stream or self._closed:
            attempt.close()
        else:
            self._stragglers.append(attempt)

    def sweep(self) -> None:
        """Advances the stragglers, which have no thread of their own."""
        if not self._stragglers or monotonic() - self._swept < TICK / 5 or os.getpid() != self.pid:
            return
        self._swept = monotonic()
        for _ in range(min(len(self._stragglers), MAX_STRAGGLERS)):
            try:
                attempt = self._stragglers.popleft()
            except IndexError:
                return
            attempt.advance()
            if attempt.result is None:
                self._abandon(attempt)
                continue
            attempt.close(preferred=False)
            if attempt.call.unused and isinstance(attempt.result, Response):
                attempt.call.unused(attempt.result)

    async def settle(self, unused: object, timeout: float) -> bool:
        """Reports whether the stragglers that were sent with this `unused` end within the timeout."""
        deadline = monotonic() + timeout
        while True:
            self.sweep()
            if not any(a.call.unused == unused and a.sent < math.inf for a in self._stragglers.copy()):
                return True
            if monotonic() > deadline:
                return False
            await self._runtime.sleep(TICK / 5)

    def close(self) -> None:
        self._closed = True
        self.router.close()
        while True:
            try:
                self._stragglers.pop().close()
            except IndexError:
                return
