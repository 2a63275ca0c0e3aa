"""Decides whether a failed call may have been applied."""

from typing import Literal

from ._attempt import Call
from ._errors import Problem

# The cluster remembers these refusals under the write's identity, so they hold for all its attempts.
REMEMBERED = (404, 409, 412, 422, 423)


def outcome_of(last: Problem, write: bool, identified: bool, doubt: bool) -> Literal["not_applied", "unknown"]:
    settled = identified and last.get("status") in REMEMBERED and last.get("outcome") != "unknown"
    return "unknown" if write and doubt and not settled else "not_applied"


class Outcome:
    """Collects how the attempts of one call ended."""

    def __init__(self, call: Call) -> None:
        self._call, self._doubt = call, call.doubt

    def failed(self, problem: Problem) -> None:
        self._doubt |= problem.get("outcome") == "unknown"

    def unanswered(self, sent: bool) -> None:
        """Records an attempt whose response this call will not read."""
        self._doubt |= sent

    def decide(self, last: Problem) -> Literal["not_applied", "unknown"]:
        """Takes the problem that ends the call."""
        identified = "trivet-session" in self._call.headers or "idempotency-key" in self._call.headers
        return outcome_of(last, self._call.write, identified, self._doubt)
