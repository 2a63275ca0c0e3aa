"""Identities, with which the cluster applies a write once however often it is sent.

A cloned process, such as a restored VM snapshot, shares its sessions with the original, and cannot tell: members replay the result of
a sequence number whatever the request, and set Trivet-Replayed for their own resends too. So the number is made a fingerprint.
A session carries one request at a time, which lets `ack` jump to any number, and the low 32 bits are unique to the request.
"""

import collections
import contextlib
import hashlib
import os
import threading
import time
import zlib

from ._attempt import Call
from ._config import Config
from ._errors import Problem, TrivetError
from ._runtime import THREADS, run
from ._transport import Transport

TTL = 120.0
LAST_TICK = 2**20  # numbers must stay below 2^53
# Members keep a session's last result until its next write, in room that all clients share.
MAX_RETAINED_BYTES = 8192  # for all idle sessions of a process
SMALL_RESULT_BYTES = 256
SPARE_AFTER = 1.0


def _entropy() -> bytes:
    """The clocks are included because a clone's kernel may repeat its random bytes."""
    return os.urandom(16) + b"%d %d" % (time.time_ns(), time.perf_counter_ns())


def idempotency_key() -> str:
    return hashlib.sha256(_entropy()).hexdigest()[:32]


def session_header(session: int, first_seq: int, place: int = 0) -> str:
    return f"{session};seq={first_seq + place};ack={first_seq - 1}"


def ends_session(problem: Problem) -> bool:
    """Reports whether a write's session has expired, or a clone of this process has overtaken the write in it."""
    return problem["code"] == "session_expired" or problem.get("subcode") == "seq_acknowledged"


class Session:
    def __init__(self, id: int, token: str, cluster: bytes) -> None:
        self.id, self.token, self._cluster = id, token, cluster
        self._opened, self._tick = time.time(), 0
        self.used = (time.monotonic(), self._opened)  # a suspended machine may advance only one of the clocks
        self.retained_bytes = 0

    def _next_tick(self) -> int:
        """Follows the time, so that a clone that writes later has the higher number, and is not refused."""
        return max(self._tick + 1, int((time.time() - self._opened) * 1000))

    def usable(self, config: Config) -> bool:
        idle = max(time.monotonic() - self.used[0], time.time() - self.used[1])
        return config.token() == self.token and config.timeline.id == self._cluster and idle < TTL / 2 and self._next_tick() < LAST_TICK

    def identify(self, call: Call) -> None:
        self._tick = min(self._next_tick(), LAST_TICK)
        fingerprint = zlib.crc32(call.body, zlib.crc32(_entropy() + (call.method + call.target).encode()))
        if call.batch:
            call.batch.identity = self.id, self._tick << 32 | fingerprint % (2**32 - call.batch.places)
        else:
            call.headers["trivet-session"] = session_header(self.id, self._tick << 32 | fingerprint)

    async def end(self, transport: Transport, deadline: float) -> None:
        with contextlib.suppress(TrivetError):  # then it expires
            await transport.send(Call("DELETE", f"/v1/sessions/{self.id}", lasting=True), deadline)


class Sessions(collections.deque[Session]):
    """The idle sessions of a process. The most recently used goes first, so that those of a burst expire."""

    _trimmer: threading.Thread | None = None

    def give_back(self, session: Session, config: Config) -> None:
        self.append(session)
        if session.retained_bytes > SMALL_RESULT_BYTES and not (self._trimmer and self._trimmer.is_alive()) and self._excess():
            with contextlib.suppress(RuntimeError):  # without a thread, they expire
                trimmer = self._trimmer = threading.Thread(target=self._trim, args=[config], name="trivet", daemon=True)
                trimmer.start()

    def _excess(self) -> list[Session]:
        """Returns the sessions that must end if they stay idle."""
        large = [session for session in list(self) if session.retained_bytes > SMALL_RESULT_BYTES]
        return large if sum(session.retained_bytes for session in large) > MAX_RETAINED_BYTES else []

    def _trim(self, config: Config) -> None:
        """Has its own thread and connections even for asyncio, because the loop that made the writes may have stopped."""
        transport = Transport(config, THREADS)
        try:
            while True:
                time.sleep(SPARE_AFTER)
                if not (excess := self._excess()):
                    self._trimmer = None
                    if not self._excess():  # a session may have come back just before
                        return
                    self._trimmer = threading.current_thread()
                for session in excess:
                    if time.monotonic() - session.used[0] > SPARE_AFTER and os.getpid() == transport.pid:
                        with contextlib.suppress(ValueError):  # a write has taken it
                            self.remove(session)
                            run(session.end(transport, time.monotonic() + 5))
                if os.getpid() != transport.pid:  # greenlets survive a fork
                    return
        finally:
            transport.close()

    def take(self, config: Config) -> Session | None:
        while True:
            try:
                session = self.pop()
            except IndexError:
                return None
            if session.usable(config):
                return session
