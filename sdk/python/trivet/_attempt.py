"""One HTTP request, as a state machine that never blocks, so that one thread can race several."""

import contextlib
import json
import math
import re
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from time import monotonic
from typing import Protocol

from ._connection import Connection, Steps
from ._endpoint import Endpoint
from ._errors import Problem
from ._http import Response, new_response
from ._runtime import Interest

# A connection that is silent for longer has failed. Members time out after 5 s, and send a watch's progress at least every 9 s.
SILENCE = 15.0
LONGEST_COMMIT = 5.0  # the members' default timeout


class Batched(Protocol):
    """The batch that a call carries, as its attempts and its session use it."""

    places: int  # the number of seqs that it needs
    attempts: int
    identity: tuple[int, int] | None  # the session, and the first seq

    def begin(self) -> tuple[bytes, Callable[[Response | Problem], Response | Problem]]: ...
    def in_doubt(self) -> bool: ...


@dataclass(slots=True)
class Call:
    """A request that is safe to send more than once."""

    method: str
    target: str
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    wait: float = 0
    write: bool = False  # its outcome can be unknown
    urgent: bool = False  # it skips the queue, and always gets a rival when it stalls
    lasting: bool = False  # it may finish while the client closes
    avoidable: bool = False  # it does not wait for the end of an overload, unless it may have been applied
    stream: bool = False  # it succeeds with the headers; the caller reads the rest, and closes the attempt
    continued_at: float = math.inf  # from then on it fails with `continued`, once a member seems to have accepted it
    commit_timeout: float = LONGEST_COMMIT  # sent with a call that is continued: without an error by then, it has been accepted
    stop: Callable[[], bool] | None = None
    tick: Callable[[], None] | None = None  # runs regularly while the call waits
    unused: Callable[[Response], object] | None = None  # receives the successes that the call does not return; must not block
    label: str = ""  # its name for the hook `on_call`, instead of that of its route
    batch: Batched | None = None  # supplies the body of each attempt, at the moment when it is sent
    staleness_ms: int = 0  # if it is positive, the call is a bounded read
    doubt: bool = False  # an earlier request with its identity may have applied it
    failed_attempts: int = 0  # once it has ended: those that were retried or left unanswered


PROBE = Call("GET", "/readyz")
_IDENTITY_PROBE = Call("GET", "/v1/")  # any proxy forwards it; it has no route, but the error names the cluster


class _WrongClusterError(Exception):
    """A member of another cluster has responded."""


class Attempt:
    """Its owner waits for `interest` and calls `advance` until there is a `result`, and then calls `close`.

    With `check`, the request is sent only after the member behind the connection has answered a probe: as ready, if it `needs_ready`.
    An endpoint that is not admitted is probed in any case.
    """

    interest: Interest | None = None
    result: Response | Problem | None = None
    sent = math.inf  # when the member may first have seen the request
    received = math.inf  # from when a running member is known to have it; only set for a call that is continued
    reached = False  # whether it has opened a connection, which shows that the address is current
    wanted = True  # if not, it only finishes connecting, or reading its response
    retry_after = 0  # the seconds for which a 429 asks the client to pause
    _reusable = False

    def __init__(
        self, endpoint: Endpoint, call: Call, token: str, connection: Connection | None, check: bool = False, needs_ready: bool = True
    ) -> None:
        self.endpoint, self.call, self.token, self.connection = endpoint, call, token, connection
        self.node = connection.node if connection else None
        self.began, self.check, self._needs_ready = monotonic(), check, needs_ready
        self._steps = self._run()
        if call.batch:
            call.batch.attempts += 1

    @property
    def silence(self) -> float:
        connection = self.connection  # another thread may close an abandoned attempt
        return monotonic() - (connection.active if connection else self.began)

    @property
    def uploading(self) -> bool:
        """Whether its connection has not yet taken the whole request. If it is closed now, it cannot be applied."""
        return bool(self.interest and self.interest[1])

    def advance(self) -> None:
        try:
            self.interest = next(self._steps, None)
            if self.result is None and self.silence > SILENCE + (self.call.wait if self.sent < math.inf else 0):
                raise TimeoutError("no response")
        except OSError as error:
            outcome = "unknown" if self.sent < math.inf else "not_applied"
            self.result = {"code": "unavailable", "detail": f"{self.endpoint.url}: {error!r}", "retryable": True, "outcome": outcome}
        except _WrongClusterError as error:  # another cluster knows none of this client's sessions
            outcome = "unknown" if self.sent < math.inf and "trivet-session" not in self.call.headers else "not_applied"
            self.result = {"code": "wrong_cluster", "detail": str(error), "retryable": True, "outcome": outcome}

    def close(self, preferred: bool = True) -> None:
        """Returns the connection to its pool if it is between requests."""
        connection, self.connection = self.connection, None
        self._steps.close()
        if connection and self._reusable:
            self.endpoint.give_back(connection, preferred)
        elif connection:
            connection.close()

    def _run(self) -> Steps:
        connection = self.connection or (yield from self._connect())
        if self.check or not (self.endpoint.admitted or self.call is PROBE):
            response = yield from self._exchange(connection, PROBE, b"")
            if self.check and response.status == 503 and self._needs_ready:
                raise ConnectionError("the member is not ready")
            if self.endpoint.cluster and not (self.node or self.endpoint.admitted):  # a proxy hides what was another cluster
                if not response.reusable:
                    connection.close()
                    connection = yield from self._connect()
                response = yield from self._exchange(connection, _IDENTITY_PROBE, b"")
            # If only a proxy has ever responded, the call itself shows the cluster.
            if (self.node or self.endpoint.cluster) and not self.endpoint.admitted:
                raise ConnectionError(f"status {response.status}, without the ID of a cluster")
            if not response.reusable:
                connection.close()
                connection = yield from self._connect()
        if not self.wanted:
            self._reusable = True
            raise ConnectionError("the call has ended")
        self.sent = monotonic()
        body, end = self.call.batch.begin() if self.call.batch else (self.call.body, None)
        response = yield from self._exchange(connection, self.call, body)
        served = (response.status < 300 or response.status == 304) and (self.node or not _is_foreign_page(self.call, response))
        result = response if served else _problem(response)
        if response.status == 429 and re.fullmatch(rb"\d{1,5}", seconds := response.headers.get(b"retry-after", b"")):
            self.retry_after = int(seconds)
        if response.status == 426 and self.endpoint.schemeless and not connection.secure:
            self._reusable = False
            self.endpoint.use_https()
            result = {"code": "unavailable", "detail": f"{self.endpoint.authority} requires HTTPS", "retryable": True, "outcome": "not_applied"}
        self.result = end(result) if end and self.wanted else result  # any thread may advance an unwanted attempt

    def _connect(self) -> Generator[Interest | None, None, Connection]:
        addresses = yield from self.endpoint.addresses()
        while True:
            family, address = addresses.pop(0)
            try:
                self.connection = connection = Connection(family)
                yield from connection.connect(address)
                self.reached = True
                break
            except OSError:
                if self.connection:
                    self.connection.close()
                if not addresses:
                    raise
        if self.endpoint.tls:
            yield from connection.handshake(self.endpoint.tls, self.endpoint.host)
        return connection

    def _exchange(self, connection: Connection, call: Call, body: bytes) -> Generator[Interest | None, None, Response]:
        endpoint, self._reusable, intact = self.endpoint, False, True
        headers = {"host": endpoint.authority}
        if self.token and endpoint.sees(self.token, connection) and call is not PROBE:
            headers["authorization"] = f"Bearer {self.token}"
        if body or call.method != "GET":
            headers["content-length"] = str(len(body))
        headers.update(call.headers)
        lines = "\r\n".join(map(": ".join, headers.items()))
        target = call.target if call.continued_at == math.inf else f"{call.target}?timeout={round(call.commit_timeout * 1000)}ms"
        if call.staleness_ms:  # each attempt names the revision again, because an earlier one may have found a successor cluster
            target += "&" if "?" in target else "?"
            target += f"consistency=bounded&max_staleness={call.staleness_ms}ms&min_revision={endpoint.timeline.revision}"
        rest: Iterable[Interest | None] = ()
        try:
            rest = connection.send(f"{call.method} {endpoint.base}{target} HTTP/1.1\r\n{lines}\r\n\r\n".encode() + body)
        except ConnectionError:
            intact = False
        response = new_response(call.method)  # while the member works
        # A member refuses a body that is too large without reading it, so its response can come first.
        try:
            for interest in rest:
                if data := connection.receive():
                    response.feed(data)
                if response.status >= 400:
                    intact = False
                    break
                yield interest
        except ConnectionError:
            intact = False
        if intact:
            yield connection.readable
        while not (response.complete or (call.stream and response.status == 200)):
            if (data := connection.receive()) is None:
                yield connection.readable
            else:
                response.feed(data)
        self.node = connection.node = response.headers.get(b"trivet-node", b"")
        endpoint.stopping = b"trivet-stopping" in response.headers
        if foreign := endpoint.identify(response):
            raise _WrongClusterError(foreign)  # closes the connection: behind a balancer, a new one may reach the right cluster
        self._reusable = intact and response.complete and response.reusable
        return response


def _is_foreign_page(call: Call, response: Response) -> bool:
    """Reports whether another server, such as a login page, has responded in a member's place."""
    headers = response.headers
    return b"trivet-node" not in headers and headers.get(b"content-type", b"").startswith(b"text/") and call.target.startswith("/v1/")


def _problem(response: Response) -> Problem:
    with contextlib.suppress(ValueError):  # a proxy has responded
        if isinstance(problem := json.loads(response.content), dict) and "code" in problem and "outcome" in problem:
            return problem
    status = response.status
    retryable = status >= 500 or status in (408, 429)
    detail = f"status {status}: {response.content[:200].decode(errors='replace')}"
    return {"code": "unavailable" if retryable else "bad_response", "status": status, "detail": detail, "retryable": retryable, "outcome": "unknown"}
