import contextlib
import math
import os
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from time import monotonic

import httpx

from ._config import Config
from ._errors import TrivetError
from ._member import Call
from ._transport import TICK, Transport
from ._values import BINARY, duration, encode, escape

SESSION_TTL = 120.0
Parameters = Mapping[str, str | int | bool | None]
NO_BODY = object()


def target(path: str, query: Parameters | None) -> str:
    texts = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in (query or {}).items() if value is not None}
    return path + ("&" if "?" in path else "?") + "&".join(f"{name}={escape(text)}" for name, text in texts.items()) if texts else path


@dataclass
class _Session:
    id: int
    token: str
    used: float = field(default_factory=monotonic)
    seq: int = 0
    pending: dict[int, None] = field(default_factory=dict)  # oldest first


class _Process:
    """What a forked process must not share with its parent: connections, sequence numbers and locks."""

    def __init__(self, transport: Transport) -> None:
        self.transport = transport
        self.session: _Session | None = None
        self.numbering, self.opening = threading.Lock(), threading.Lock()


class Api:
    """Encodes requests, and numbers each write in a session, so that the cluster applies it once however often it is sent."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self._closed = False
        self._processes: dict[int, _Process] = {}

    @property
    def _process(self) -> _Process:
        """Returns the state of this process. A fork hook would not do: servers such as uWSGI fork in C, and run none."""
        pid = os.getpid()
        if not (process := self._processes.get(pid)):
            # setdefault is atomic, so all threads get the same state. A lock could have been held during the fork.
            process = self._processes.setdefault(pid, _Process(Transport(self.config)))
            for inherited in self._processes.copy().keys() - {pid}:
                self._processes.pop(inherited, None)
            if self._closed:
                process.transport.close()
        return process

    @property
    def transport(self) -> Transport:
        return self._process.transport

    def send(
        self,
        method: str,
        path: str,
        query: Parameters | None = None,
        body: object = NO_BODY,
        *,
        headers: Mapping[str, str] | None = None,
        timeout: float | None = None,
        wait: float = 0,
        repeatable: bool = False,
        write: bool = False,
        optional: bool = False,
        stop: threading.Event | None = None,
        unused: Callable[[httpx.Response], object] | None = None,
    ) -> httpx.Response:
        once = not repeatable and method not in ("GET", "HEAD")
        call = Call(method, target(path, query), wait=wait, write=write or once, optional=optional, stop=stop, unused=unused)
        if body is not NO_BODY:
            call.body = bytes(body) if isinstance(body, BINARY) else encode(body)
            call.headers["content-type"] = "application/octet-stream" if isinstance(body, BINARY) else "application/json"
        call.headers.update({name.lower(): value for name, value in (headers or {}).items()})
        deadline = monotonic() + (self.config.timeout if timeout is None else timeout)
        if once and "idempotency-key" not in call.headers:
            return self._write(call, deadline)
        return self.transport.send(call, deadline)[0]

    def _write(self, call: Call, deadline: float) -> httpx.Response:
        session, sent, seq = self._open(deadline, call.stop), monotonic(), 0

        def identify(refused: bool) -> None:
            """A full session has space again only once `ack` passes its responses, so a refused write gives up its number."""
            nonlocal seq
            with self._process.numbering:
                if refused or not seq:
                    session.pending.pop(seq, None)
                    seq = session.seq = session.seq + 1
                    session.pending[seq] = None
                call.headers["trivet-session"] = f"{session.id};seq={seq};ack={next(iter(session.pending)) - 1}"

        call.identify = identify
        try:
            response, _ = self.transport.send(call, deadline)
            session.used = max(session.used, sent)
            return response
        except TrivetError as error:
            if error.code == "session_expired":
                session.used = -math.inf
            raise
        finally:
            with self._process.numbering:
                session.pending.pop(seq, None)

    def _usable(self) -> _Session | None:
        """Returns the session if it is far from its expiry, and belongs to the current token."""
        session = self._process.session
        return session if session and session.token == self.config.token() and monotonic() - session.used < SESSION_TTL / 2 else None

    def _open(self, deadline: float, stop: threading.Event | None) -> _Session:
        """Returns a usable session. One caller opens it, and the others wait."""
        while not (session := self._usable()):
            if self._process.opening.acquire(timeout=TICK):
                try:
                    if not (session := self._usable()):
                        token, body, left = self.config.token(), {"ttl": duration(SESSION_TTL)}, deadline - monotonic()
                        opened = self.send("POST", "/v1/sessions", None, body, repeatable=True, timeout=left, stop=stop)
                        session = self._process.session = _Session(opened.json()["session"], token)
                    return session
                finally:
                    self._process.opening.release()
            if stop and stop.is_set():
                raise TrivetError({"code": "aborted", "detail": "the call was stopped"})
            if monotonic() >= deadline:
                raise TrivetError({"code": "unavailable", "detail": "no member opened a session in time"})
        return session

    def close(self) -> None:
        session, self._process.session = self._process.session, None
        if session:
            with contextlib.suppress(TrivetError):  # then it expires
                self.send("DELETE", f"/v1/sessions/{session.id}", repeatable=True, timeout=0.5)
        self._closed = True
        self.transport.close()
