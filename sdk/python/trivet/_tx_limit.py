"""The timeout of a transaction. It keeps track of what has used the time, so that its error is true."""

import asyncio
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Any

from ._errors import TrivetError
from ._runtime import TICK

LONGEST_MARGIN = 0.1  # the most time before its deadline in which a transaction starts no request


class TxLimit:
    def __init__(self, timeout: float, stop: Callable[[], bool] | None) -> None:
        self.timeout, self.deadline, self._stop = timeout, monotonic() + timeout, stop
        self.conflicts = 0
        self._own_time = 0.0  # for which the latest attempt's function has run while it had no read in flight
        self._since: float | None = None  # set while that time passes

    def left(self) -> float:
        return self.deadline - monotonic()

    def of_request(self) -> dict[str, Any]:
        """Returns the options of a request.

        It fails shortly before the deadline, when a commit would end with an unknown outcome.
        """
        if (left := self.left()) <= min(self.timeout / 20, LONGEST_MARGIN):
            raise self._expired()
        return {"timeout": left, "stop": self._stop}

    def charge(self, own: bool) -> None:
        """Says whether the time from now on is the function's own."""
        now, since = monotonic(), self._since
        self._own_time += 0 if since is None else now - since
        self._since = now if own else None

    @contextmanager
    def running(
        self, loop: asyncio.AbstractEventLoop | None, abandon: Callable[[TrivetError], Exception]
    ) -> Iterator[None]:
        """Encloses the function of an attempt.

        At the deadline, an async function is canceled, and `abandon` chooses the error. Nothing can interrupt a blocking one.
        """

        error: Exception | None = None
        timer: asyncio.TimerHandle | None = None

        def expire() -> None:
            nonlocal error, timer
            assert loop and task
            if self._since is None:  # a read that is in flight ends at the deadline too, and its error has the cause
                timer = loop.call_later(TICK, expire)
                return
            error = abandon(self._expired())
            task.cancel()

        task = asyncio.current_task(loop) if loop and self.timeout < math.inf else None
        cancellations = getattr(task, "cancelling", lambda: 0)  # a task counts them from Python 3.11
        earlier = cancellations()
        timer = loop.call_later(self.left(), expire) if loop and task else None
        self._own_time, self._since = 0.0, monotonic()
        try:
            yield
        except asyncio.CancelledError:
            if not error or cancellations() > earlier + 1:  # its caller has canceled it
                raise
            raise error from None
        finally:
            self.charge(False)
            if timer:
                timer.cancel()
            if error:
                getattr(task, "uncancel", lambda: 0)()

    def conflicted(self) -> TrivetError:
        detail = "other writes changed what the transaction had read until its timeout"
        return TrivetError({"code": "precondition_failed", "detail": detail})

    def _expired(self) -> TrivetError:
        self.charge(self._since is not None)
        if self._own_time > self.timeout / 2:
            detail = (
                f"the function of the transaction used up its timeout of {self.timeout:g} s, so nothing was committed: "
                "move slow work out of the function, or raise the timeout"
            )
            return TrivetError({"code": "timeout", "detail": detail})
        if self.conflicts:
            return self.conflicted()
        detail = "the transaction waited for its reads or its turn until its timeout, so nothing was committed"
        return TrivetError({"code": "unavailable", "detail": detail})
