"""Finds a new client's cluster: it probes the endpoints in order, until one responds. All calls wait for that."""

import random
from collections.abc import Callable, Sequence
from time import monotonic
from typing import Any

from ._attempt import PROBE, Attempt
from ._endpoint import Endpoint
from ._errors import Problem
from ._runtime import TICK, Runtime

HEAD_START = 0.7  # how long one endpoint has before the next is probed too
MAX_OPEN = 3  # probes of one call at each endpoint


class Search:
    """A probe has no thread, so each waiting call sends its own. The fields are hints, which threads update without a lock."""

    def __init__(self, endpoints: Sequence[Endpoint], runtime: Runtime[Any]) -> None:
        self.passed: set[Endpoint] = set()  # those that have failed or used up their head start
        self.problem: Problem | None = None  # the last failure of a probe
        self._endpoints, self._runtime = endpoints, runtime
        self._waited = dict.fromkeys(endpoints, 0.0)  # calls that are shorter than a head start use it up together
        # Whether a proxy has answered a probe, and whether a whole pass has then found nothing. It may refuse only probes.
        self._proxied = self._blind = False

    @property
    def found(self) -> bool:
        """Whether calls may begin."""
        return self._blind or any(endpoint.cluster is not None for endpoint in self._endpoints)

    async def run(self, ended: Callable[[], bool], deadline: float, abandon: Callable[[Attempt], None]) -> None:
        """Returns once the cluster is found, or the call has ended or timed out.

        Unanswered probes go to `abandon`, because a new connection and a probe may take longer than any one call.
        """
        probes: list[Attempt] = []  # one that outlasts its head start stays in the race, in case all endpoints are slow

        def over() -> bool:
            return self.found or ended() or not monotonic() < deadline

        async def wait(timeout: float) -> float:
            """Advances the probes, and returns the time taken, without any stall of this process."""
            began, sockets = monotonic(), [probe.interest for probe in probes if probe.interest]
            timeout = min(timeout, deadline - began, TICK if len(sockets) == len(probes) else 0.005)
            await self._runtime.poll(sockets, max(timeout, 0))
            if not ended():
                self._advance(probes)
            return max(min(monotonic() - began, TICK), 0)

        try:
            pause = 0.05
            while True:
                for endpoint in self._endpoints:
                    if over():
                        return
                    if len(same := [probe for probe in probes if probe.endpoint is endpoint]) >= MAX_OPEN:
                        probes.remove(same[1])  # the oldest stays, as it may only be slow
                        same[1].close()
                    probes.append(probe := Attempt(endpoint, PROBE, "", endpoint.take()))
                    self._advance(probes)
                    waited = self._waited[endpoint]
                    while probe.result is None and waited < HEAD_START:
                        if over():
                            return
                        waited += await wait(HEAD_START - waited + 0.001)
                        self._waited[endpoint] = waited
                    if self.found:
                        return
                    self.passed.add(endpoint)
                    endpoint.turn += 1
                self._waited, self._blind = dict.fromkeys(self._endpoints, 0.0), self._proxied
                left, pause = pause * random.uniform(0.5, 1.5), min(2 * pause, 0.5)
                while left > 0 and not over():
                    left -= await wait(left + 0.001)
        finally:
            for probe in probes:
                abandon(probe)

    def _advance(self, probes: list[Attempt]) -> None:
        for probe in probes.copy():
            probe.advance()
            if probe.result is None:
                continue
            probes.remove(probe)
            probe.close()
            if probe.endpoint.admitted:
                self.passed.discard(probe.endpoint)
            elif isinstance(probe.result, dict):
                self.problem = probe.result
                self._proxied |= "status" in probe.result and not probe.node
