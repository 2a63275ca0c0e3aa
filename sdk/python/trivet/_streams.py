"""Lets idle watches sleep. One of them checks the members of all, and wakes those that must move."""

import math
import os
import threading
from collections.abc import Callable
from time import monotonic
from typing import Any

from ._attempt import Attempt
from ._connection import Connection
from ._router import Router
from ._runtime import TICK, Runtime


class Streams:
    def __init__(self, router: Router, runtime: Runtime[Any]) -> None:
        self._router, self._runtime, self._pid = router, runtime, os.getpid()
        self._mutex = (
            threading.RLock()
        )  # keeps a reader from closing a socket during its interruption; reentrant for signal handlers
        self._waiting: dict[Attempt, Connection] = {}
        self._checker: Attempt | None = None
        self._checked = -math.inf

    async def wait(self, attempt: Attempt, timeout: float, ended: Callable[[], bool]) -> None:
        """Returns when the stream may be readable. Whoever makes `ended` true then calls `interrupt`."""
        if not (connection := attempt.connection) or os.getpid() != self._pid:
            return
        try:
            self._waiting[attempt] = connection
            if self._checker is attempt or monotonic() - self._checked > 3 * TICK:
                self._checker, self._checked, timeout = attempt, monotonic(), TICK
                for other in self._waiting.copy():
                    if self._router.should_leave(other):
                        self.interrupt(other)
            if not ended():
                await self._runtime.poll([connection.readable], max(timeout, 0))
        finally:
            if os.getpid() == self._pid:  # greenlets survive a fork
                with self._mutex:
                    self._waiting.pop(attempt, None)

    def interrupt(self, only: Attempt | None = None) -> None:
        """Ends a stream that is being waited for, or all of them. Any thread may call it."""
        if os.getpid() == self._pid:  # otherwise the parent still reads them
            with self._mutex:
                for attempt in [only] if only else self._waiting.copy():
                    if connection := self._waiting.get(attempt):
                        connection.shut_down()
