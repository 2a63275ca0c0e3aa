"""Independent calls that share a request."""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._attempt import Call
from ._errors import STOPPED, UNSENT, Problem, is_transient, timed_out
from ._gate import Ticket
from ._http import Response
from ._outcome import outcome_of
from ._runtime import Bell
from ._session import ends_session, session_header


@dataclass(eq=False, slots=True)
class Entry:
    """One call in a batch. If it leaves with neither a result nor a problem, it goes on in a request of its own."""

    call: Call
    operation: bytes  # its JSON, without the closing brace
    ticket: Ticket
    bell: Bell | None = None
    place: int = 0  # its seq is the batch's first plus this
    doubts: int = 0  # the number of attempts that may have applied it, or still may
    result: dict[str, Any] | None = None
    problem: Problem | None = None


class Batch:
    """A call leaves as soon as it has its result, is canceled or times out, and each attempt carries only the calls that remain.

    A write has the same seq in all attempts. If the batch fails as a whole, as when a member cannot parse one operation, each call
    goes on alone.
    """

    def __init__(self, began: float, decode: Callable[[bytes], Any]) -> None:
        self.began, self._decode = began, decode
        self.places = self.bytes = self.attempts = 0
        self.identity: tuple[int, int] | None = None  # the session, and the first seq
        self._mutex = threading.RLock()  # guards the fields below and the entries; reentrant for signal handlers
        self.entries: dict[Entry, None] = {}
        self._woken: set[Entry] = set()  # the calls that have left, and whose callers have not run since
        self._resumed: list[Bell] = []  # rung once there is none of those
        self._sealed = self._admitted = False
        self._last: Problem | None = None

    def join(self, entry: Entry) -> bool:
        """Reports whether the batch still takes calls."""
        with self._mutex:
            if self._sealed:
                return False
            entry.place, self.entries[entry] = self.places, None
            self.places += 1
            self.bytes += len(entry.operation)
            return True

    def give_up(self, entry: Entry) -> bool:
        """Removes a call whose wait has ended, unless it has left already. Reports whether it was the last."""
        with self._mutex:
            if entry not in self.entries:
                self._woken.discard(entry)
                while self._resumed and not self._woken:
                    self._resumed.pop().ring()
                return False
            entry.bell = None
            self._fail(entry, timed_out(self._last) if self._admitted else UNSENT)
            self._sealed |= not self.entries
            return not self.entries

    def is_resuming(self) -> bool:
        """Reports whether callers that have their results are about to run."""
        return bool(self._woken)

    def ring_when_resumed(self, bell: Bell) -> None:
        with self._mutex:
            if self._woken:
                self._resumed.append(bell)
            else:
                bell.ring()

    def dissolve_if_single(self) -> bool:
        with self._mutex:
            if len(self.entries) > 1:
                return False
            self._sealed = True
            self.entries.clear()
            return True

    def deadline(self) -> float:
        with self._mutex:
            return max((entry.ticket.began + entry.ticket.timeout for entry in self.entries), default=0)

    def admit(self) -> list[Entry]:
        """Closes the batch to further calls, and returns those that have enough time left to be sent."""
        with self._mutex:
            self._sealed = self._admitted = True
            now = monotonic()
            for entry in [entry for entry in self.entries if not entry.ticket.has_time(now)]:
                self._fail(entry, UNSENT)
            return list(self.entries)

    def stopped(self) -> bool:
        """Ends the calls that were told to stop or are out of time, and reports whether none is left."""
        with self._mutex:
            now = monotonic()
            for entry in list(self.entries):
                if entry.call.stop and entry.call.stop():
                    self._fail(entry, STOPPED)
                elif now - entry.ticket.began >= entry.ticket.timeout:  # after a stall, its caller may wake later
                    self._fail(entry, timed_out(self._last))
            return not self.entries

    def in_doubt(self) -> bool:
        """Reports whether a remaining call may have been applied, and so still needs the session."""
        with self._mutex:
            return any(entry.doubts for entry in self.entries)

    def disband(self, problem: Problem | None = None) -> None:
        """Fails the remaining calls, or lets them go on alone. A write that may have been applied keeps its identity."""
        with self._mutex:
            self._sealed = True
            for entry in list(self.entries):
                if entry.doubts and self.identity:
                    entry.call.doubt, entry.call.headers["trivet-session"] = (
                        True,
                        session_header(*self.identity, entry.place),
                    )
                entry.problem = problem and problem.copy()
                self._leave(entry, self.attempts)

    def begin(self) -> tuple[bytes, Callable[[Response | Problem], Response | Problem]]:
        """Returns the body of an attempt that is being sent, and the function that takes its result."""
        with self._mutex:
            entries = list(self.entries)
            for entry in entries:
                entry.doubts += 1
        if self.identity:
            session, seq = self.identity
            ops = b",".join([b'%b,"seq":%d}' % (entry.operation, seq + entry.place) for entry in entries])
            body = b'{"session":%d,"ack":%d,"ops":[%b]}' % (session, seq - 1, ops)
        else:
            body = b'{"ops":[%b]}' % b",".join([entry.operation + b"}" for entry in entries])
        return body, lambda result: self._end(entries, result)

    def _end(self, entries: list[Entry], result: Response | Problem) -> Response | Problem:
        """Ends the calls that have a result, and returns the problem of another if there is one."""
        try:
            results = self._decode(result.content)["results"] if isinstance(result, Response) else None
        except (ValueError, TypeError, KeyError):  # a proxy has responded
            results = None
        with self._mutex:
            if not isinstance(result, Response):
                for entry in entries:
                    entry.doubts -= result["outcome"] == "not_applied"
                self._last = result
                return result
            if results is None or len(results) != len(entries):
                return {"code": "bad_response", "outcome": "unknown"}
            remaining = None
            for entry, own in zip(entries, results, strict=True):
                if entry in self.entries and (problem := self._deliver(entry, own)):
                    remaining = self._last = problem
            return remaining or result

    def _deliver(self, entry: Entry, result: dict[str, Any]) -> Problem | None:
        """Returns the call's problem if that does not end it."""
        problem: Problem | None = result.get("problem")
        if problem:
            entry.doubts -= problem["outcome"] == "not_applied"
            shared_limit = (
                problem["code"] == "too_large" and not entry.call.write
            )  # that on the size of a batch's reads
            avoided = problem["code"] == "overloaded" and entry.call.avoidable and not entry.doubts
            transient = is_transient(problem) and not avoided
            if transient or ends_session(problem) or shared_limit or problem["code"] == "unauthenticated":
                return problem
            entry.problem = problem | {"outcome": outcome_of(problem, entry.call.write, True, entry.doubts > 0)}
        else:
            result.setdefault("revision", 0)
            entry.result = result
        self._leave(entry, self.attempts - 1)
        return None

    def _fail(self, entry: Entry, problem: Problem) -> None:
        entry.problem = problem | {"outcome": outcome_of(problem, entry.call.write, True, entry.doubts > 0)}
        self._leave(entry, self.attempts)

    def _leave(self, entry: Entry, failed_attempts: int) -> None:
        del self.entries[entry]
        entry.call.failed_attempts = failed_attempts
        if entry.bell:
            self._woken.add(entry)
            entry.bell.ring()
