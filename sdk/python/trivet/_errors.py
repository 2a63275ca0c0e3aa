import logging
import sys
import warnings
from typing import Any, Literal

Problem = dict[str, Any]
CLOSED: Problem = {"code": "closed", "detail": "the client is closed"}
STOPPED: Problem = {"code": "aborted", "detail": "the call was stopped"}
UNSENT: Problem = {"code": "unavailable", "detail": "the call timed out behind other calls of this client, and was not sent"}
log = logging.getLogger("trivet")


class TrivetError(Exception):
    """A refusal by the cluster, or a failure to reach it.

    `code` is the API's, or `unavailable`, `timeout`, `aborted`, `closed` or `lock_lost`. An `outcome` of `unknown` means that the write may
    have been applied, or may still be. `problem` has all fields of the API's error, such as `value` or `holder`.
    """

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem)
        self.problem = problem
        self.code: str = problem["code"]
        self.outcome: Literal["not_applied", "unknown"] = problem.get("outcome", "not_applied")

    def __str__(self) -> str:
        return describe(self.problem) + (" (the write may have been applied)" if self.outcome == "unknown" else "")


class PermanentError(Exception):
    """Raised by a job's handler, it makes the job a dead letter without further attempts."""


def describe(problem: Problem) -> str:
    return f"{problem['code']}: {problem.get('detail') or problem.get('title')}"


def timed_out(last: Problem | None) -> Problem:
    return {"code": "unavailable", "detail": "no member served the call in time" + (f"; the last error was {describe(last)}" if last else "")}


def is_transient(problem: Problem) -> bool:
    """Reports whether another attempt may succeed soon. An upgrade can take hours."""
    code = problem["code"]
    return code == "internal" or (bool(problem.get("retryable")) and code not in ("locked", "https_required", "upgrading"))


def has_code(error: BaseException, *codes: str) -> bool:
    return isinstance(error, TrivetError) and error.code in codes


def warn_ignored(message: str) -> None:
    """Reports a harmless setting that another one overrides, at the line that passed it."""
    level, frame = 1, sys._getframe()
    while frame.f_back and frame.f_globals.get("__package__") == __package__:
        level, frame = level + 1, frame.f_back
    warnings.warn(message, stacklevel=level)
