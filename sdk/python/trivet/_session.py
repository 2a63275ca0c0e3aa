"""Identities, with which the cluster applies a write once however often it is sent.

A cloned process, such as a restored VM snapshot, shares its sessions with the original, and cannot tell: members replay the result of
a sequence number whatever the request, and set Trivet-Replayed for their own resends too. So the number is made a fingerprint.
A session carries one write at a time, which lets `ack` jump to any number, and the low 32 bits are unique to the write.
"""

import collections
import hashlib
import os
import time
import zlib

from ._attempt import Call

TTL = 120.0
LAST_TICK = 2**20  # numbers must stay below 2^53


def _entropy() -> bytes:
    """The clocks are included because a clone's kernel may repeat its random bytes."""
    return os.urandom(16) + b"%d %d" % (time.time_ns(), time.perf_counter_ns())


def idempotency_key() -> str:
    return hashlib.sha256(_entropy()).hexdigest()[:32]


class Session:
    def __init__(self, id: int, token: str) -> None:
        self.id, self.token = id, token
        self._opened, self._tick = time.time(), 0
        self.used = (time.monotonic(), self._opened)  # a suspended machine may advance only one of the clocks

    def _next_tick(self) -> int:
        """Follows the time, so that a clone that writes later has the higher number, and is not refused."""
        return max(self._tick + 1, int((time.time() - self._opened) * 1000))

    def usable(self, token: str) -> bool:
        idle = max(time.monotonic() - self.used[0], time.time() - self.used[1])
        return token == self.token and idle < TTL / 2 and self._next_tick() < LAST_TICK

    def identify(self, call: Call) -> None:
        self._tick = min(self._next_tick(), LAST_TICK)
        seq = self._tick << 32 | zlib.crc32(call.body, zlib.crc32(_entropy() + (call.method + call.target).encode()))
        call.headers["trivet-session"] = f"{self.id};seq={seq};ack={seq - 1}"


class Sessions(collections.deque[Session]):
    """The idle sessions of a process. The most recently used goes first, so that those of a burst expire."""

    def take(self, token: str) -> Session | None:
        while True:
            try:
                session = self.pop()
            except IndexError:
                return None
            if session.usable(token):
                return session
