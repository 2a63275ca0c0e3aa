"""One URL of the cluster: a member, or a balancer in front of several."""

import collections
import contextlib
import ipaddress
import math
import socket
import threading
import time
from collections.abc import Container, Generator
from time import monotonic
from typing import Any
from urllib.parse import urlsplit

from ._config import Config
from ._connection import Address, Connection
from ._http import Response
from ._runtime import RENEWING, Runtime
from ._values import escape_path

MAX_IDLE = 100
IDLE_FOR = 30.0
# Members limit their connections, so a client does not keep those of a burst.
KEPT_IDLE = 4
SPARE_FOR = 5.0
RESOLVE_EVERY = 5.0
SLOW_LOOKUP = 1.0
LONGEST_LOOKUP = 30.0


class Endpoint:
    """Its addresses and idle connections. Threads share it: the deque is atomic, and the other fields are hints."""

    def __init__(self, url: str, config: Config, runtime: Runtime[Any]) -> None:
        parts = urlsplit(url)
        self.url, self.base = url, escape_path(parts.path)
        self.tls = config.tls if parts.scheme == "https" else None
        self.host, self._port = (parts.hostname or "").encode("idna").decode(), parts.port or (443 if self.tls else 80)
        self.authority = (f"[{self.host}]" if ":" in self.host else self.host) + (f":{parts.port}" if parts.port else "")
        self.schemeless, self.timeline, self._config = url in config.schemeless, config.timeline, config
        # The ID of the cluster that last responded here, or empty if it is used without one. A sole endpoint needs no probe.
        self.cluster = b"" if len(config.endpoints) == 1 else None
        self.heard = -math.inf  # when it last served a call
        self.turn = 0  # selects the address that a new connection tries first
        self.stopping = False  # whether it has said so since its last probe; each call would then cost it a handshake
        self._runtime, self._closed = runtime, False
        self._idle: collections.deque[Connection] = collections.deque()  # the most recently used is last
        self._reaper: threading.Thread | None = None  # runs while there are spare connections
        self._addresses: list[Address] = []
        self._expires, self._failure = -math.inf, ""
        self._lookup_began = -math.inf  # while one runs
        self._slow = False  # whether the last lookup was slow, in which case no caller blocks on the next
        with contextlib.suppress(ValueError):
            if ipaddress.ip_address(self.host).version == 4:
                self._addresses, self._expires = [(socket.AF_INET, (self.host, self._port))], math.inf

    @property
    def admitted(self) -> bool:
        """Whether it gets calls without a probe. A response from another cluster would come too late to keep a write out of it."""
        return self.cluster in (b"", self.timeline.id)

    def identify(self, response: Response) -> str | None:
        """Learns from a response which cluster is here. Returns an explanation if it is the wrong one."""
        timeline, cluster = self.timeline, response.headers.get(b"trivet-cluster")
        accepted = timeline.accepts(cluster, response.headers)
        if not cluster:
            if self.cluster is None and response.status < 500:  # a proxy may hide the header, or answer probes itself
                self.cluster = b""
            return None
        self.cluster = cluster
        return None if accepted else (
            f"the member at {self.authority} belongs to cluster {cluster.decode(errors='replace')}, which was not recovered or restored from "
            f"this client's cluster {timeline.id.decode(errors='replace')}: check the endpoints, or open a new client to use that cluster"
        )

    def sees(self, token: str, connection: Connection) -> bool:
        """Over plain HTTP, a client with a CA sends no token, and an API token needs an explicit `http://`.

        A secured member refuses such a request anyway, and an unsecured one needs no token. Other tokens are for a proxy.
        """
        return connection.secure or not (self._config.secured or (self.schemeless and token.startswith("tv1.")))

    def use_https(self) -> None:
        """Switches new connections to HTTPS."""
        self.tls, self.url = self._config.tls, self.url.replace("http://", "https://", 1)
        for connection in self._idle.copy():
            if not connection.secure:
                self._drop(connection)

    def addresses(self) -> Generator[None, None, list[Address]]:
        """Resolves the host. The previous addresses serve if the lookup fails or is slow."""
        if monotonic() > self._expires:
            self._refresh()
        while monotonic() - self._lookup_began < (LONGEST_LOOKUP if not self._addresses else 0 if self._slow else SLOW_LOOKUP):
            yield None
        if not (addresses := self._addresses):
            raise OSError(self._failure or f"cannot resolve {self.host} in time")
        first = self.turn % len(addresses)
        return addresses[first:] + addresses[:first]

    def _refresh(self) -> None:
        self._lookup_began = monotonic()
        self._expires = self._lookup_began + LONGEST_LOOKUP
        if self._runtime.may_block() and not self._slow:
            return self._resolve()
        try:
            threading.Thread(target=self._resolve, name="trivet", daemon=True).start()  # an event loop's own pool may be full
        except RuntimeError:  # no thread can be started
            if self._addresses and RENEWING.get():
                self._expires = self._lookup_began = -math.inf
            else:
                self._resolve()

    def _resolve(self) -> None:
        began, keep = monotonic(), 0.0
        try:
            self._addresses = [(found[0], found[4]) for found in socket.getaddrinfo(self.host, self._port, type=socket.SOCK_STREAM)]
            keep = RESOLVE_EVERY
        except OSError as error:
            self._failure = f"cannot resolve {self.host}: {error}"
        finally:
            took = monotonic() - began
            self._slow, self._expires = took > SLOW_LOOKUP, monotonic() + max(keep, min(10 * took, SLOW_LOOKUP))
            self._lookup_began = -math.inf

    def take(self, avoid: Container[bytes | None] = ()) -> Connection | None:
        """Returns an idle connection to a member that is not to be avoided."""
        for _ in range(len(self._idle)):
            try:
                connection = self._idle.pop()
            except IndexError:
                break
            if connection.node in avoid:
                self._idle.appendleft(connection)
            elif monotonic() - connection.active < IDLE_FOR and connection.is_quiet():
                return connection
            else:
                connection.close()
        return None

    def drop_idle(self, node: bytes | None) -> None:
        """Closes the idle connections to a member. If the network has dropped one, it has probably dropped them all."""
        for connection in self._idle.copy():
            if connection.node == node:
                self._drop(connection)

    def _drop(self, connection: Connection) -> None:
        with contextlib.suppress(ValueError):  # another thread has taken it
            self._idle.remove(connection)
            connection.close()

    def give_back(self, connection: Connection, preferred: bool) -> None:
        (self._idle.append if preferred else self._idle.appendleft)(connection)
        if self._closed or len(self._idle) > MAX_IDLE:
            self._trim()
        if len(self._idle) > KEPT_IDLE and not (self._reaper and self._reaper.is_alive()):
            with contextlib.suppress(RuntimeError):  # without a thread, the member closes them later
                reaper = self._reaper = threading.Thread(target=self._reap, name="trivet", daemon=True)
                reaper.start()

    def _reap(self) -> None:
        while len(self._idle) > KEPT_IDLE:
            time.sleep(SPARE_FOR / 2)
            for connection in list(self._idle)[:-KEPT_IDLE]:
                if monotonic() - connection.active > SPARE_FOR:
                    self._drop(connection)

    def _trim(self) -> None:
        with contextlib.suppress(IndexError):
            while len(self._idle) > (0 if self._closed else MAX_IDLE):
                self._idle.popleft().close()

    def close(self) -> None:
        self._closed = True
        self._trim()
