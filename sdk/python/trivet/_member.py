import collections
import contextlib
import math
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic

import httpx

from ._config import Config
from ._errors import Problem

MAX_IDLE = 100
PROBE_EVERY = 0.5
# A connection that is silent for longer has failed. Members time out after 5 s, and send a watch's progress at least every 9 s.
SILENCE = 15.0


def spawn(target: Callable[[], object]) -> threading.Thread:
    thread = threading.Thread(target=target, name="trivet", daemon=True)
    thread.start()
    return thread


@dataclass
class Call:
    """A request that is safe to send more than once."""

    method: str
    target: str
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes | None = None
    wait: float = 0
    write: bool = False  # its outcome can be unknown
    identify: Callable[[bool], None] | None = None  # updates the headers before each attempt; True if no earlier one can be applied
    stream: bool = False  # the caller reads and closes the response
    optional: bool = False  # it does not wait for an upgrade of the cluster
    stop: threading.Event | None = None
    unused: Callable[[httpx.Response], object] | None = None  # receives the successes that the call does not return


class Member:
    """One endpoint, with its connections and its last known health. A race between threads costs at most a probe."""

    def __init__(self, url: str, config: Config) -> None:
        self.url = url
        self.heard = self.confirmed = -math.inf  # when it last served a call, and when it last reported ready
        self._sees_token = not (config.secured and url.lower().startswith("http:"))
        self._ready, self._probing, self._probed = True, False, -math.inf
        self._tls, self._closed = config.tls, False
        # Each of these has one connection, because httpx's pool polls all its connections for every request.
        self._idle: collections.deque[httpx.HTTPTransport] = collections.deque()

    def _take(self) -> httpx.HTTPTransport:
        try:
            return self._idle.pop()
        except IndexError:
            return httpx.HTTPTransport(verify=self._tls, limits=httpx.Limits(keepalive_expiry=30))

    def _give_back(self, connection: httpx.HTTPTransport) -> None:
        self._idle.append(connection)
        self._trim()

    def _trim(self) -> None:
        with contextlib.suppress(IndexError):
            while len(self._idle) > (0 if self._closed else MAX_IDLE):
                self._idle.popleft().close()

    def close(self) -> None:
        self._closed = True
        self._trim()

    def ready(self, patience: float) -> bool:
        """Returns the last known readiness, and refreshes it in the background. A probe may take `patience`."""
        if not self._probing and monotonic() - self._probed > PROBE_EVERY:
            self._probed, self._probing = monotonic(), True
            spawn(self._probe)
        return self._ready and not (self._probing and monotonic() - self._probed > patience)

    def _probe(self) -> None:
        self._ready = isinstance(self.exchange(Call("GET", "/readyz"), ""), httpx.Response)
        self.confirmed, self._probing = monotonic() if self._ready else -math.inf, False

    def exchange(self, call: Call, token: str) -> httpx.Response | Problem:
        """Sends one HTTP request, and never raises."""
        headers = {"authorization": f"Bearer {token}", **call.headers} if token and self._sees_token else call.headers
        limits = {"connect": SILENCE, "write": SILENCE, "read": SILENCE + call.wait}
        try:
            request = httpx.Request(call.method, self.url + call.target, headers=headers, content=call.body, extensions={"timeout": limits})
        except (httpx.InvalidURL, ValueError, TypeError) as error:
            return {"code": "bad_request", "detail": str(error)}
        try:
            connection = self._take()
            response = connection.handle_request(request)
            if not (call.stream and response.is_success):
                with contextlib.closing(response):
                    response.read()
                self._give_back(connection)
        except Exception as error:  # httpx lets some errors of sockets and TLS through
            outcome = "not_applied" if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout) else "unknown"
            retryable = not isinstance(error, httpx.LocalProtocolError)
            return {"code": "unavailable", "detail": f"{self.url}: {error!r}", "retryable": retryable, "outcome": outcome}
        status = response.status_code
        if response.is_success or status == 304:
            return response
        with contextlib.suppress(ValueError):  # a proxy has responded
            if isinstance(problem := response.json(), dict) and "code" in problem and "outcome" in problem:
                return problem
        retryable = status >= 500 or status in (408, 429)
        code, detail = "unavailable" if retryable else "bad_response", f"status {status}: {response.text[:200]}"
        return {"code": code, "status": status, "detail": detail, "retryable": retryable, "outcome": "unknown"}
