"""A throwaway server for tests. `pytest_plugins = ["trivet.testing"]` in conftest.py adds the fixture `trivet_server`.

PYTEST_DONT_REWRITE
"""

import contextlib
import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import weakref
from collections.abc import Iterator
from time import monotonic
from types import MappingProxyType

from . import _config
from ._api import Api
from ._calls import BaseClient
from ._client import Client
from ._errors import TrivetError

__all__ = ["Server", "start_server"]

_START_TIME = 60.0
_MAX_STARTS = 3  # another process can take a port between its choice and its use

# Owns the server and its directory. It ends them when its input ends or its parent changes, so even if the
# tests are killed.
_SUPERVISOR = """
import os, select, signal, subprocess, sys, tempfile
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with (
    tempfile.TemporaryDirectory(prefix="trivet-test-") as data,
    subprocess.Popen([*sys.argv[2:], "--data", data]) as server,
):
    try:
        while server.poll() is None and os.getppid() == int(sys.argv[1]) and not select.select([0], [], [], 0.2)[0]:
            pass
    finally:
        server.kill()
"""


class _IsolatedClient(Client):
    _environment = MappingProxyType({})


class Server:
    """The result of `start_server`. As a context manager, it is stopped at the end of the block."""

    def __init__(self, binary: str) -> None:
        with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
            api, peer = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second))
        self.endpoint = f"http://{api}"
        """The URL, for other clients and for `TRIVET_ENDPOINTS`."""
        self.client: Client = _IsolatedClient(self.endpoint)
        self._id, self._log = f"test-{secrets.token_hex(8)}", tempfile.TemporaryFile()  # noqa: SIM115
        flags = [
            "--id",
            self._id,
            "--api",
            api,
            "--peer",
            peer,
            "--initial-cluster",
            f"{self._id}={peer}",
            "--log-level",
            "error",
        ]
        self._supervisor = subprocess.Popen(
            [sys.executable, "-I", "-S", "-c", _SUPERVISOR, str(os.getpid()), binary, "serve", *flags],
            env={name: value for name, value in os.environ.items() if not name.startswith("TRIVET_")},
            stdin=subprocess.PIPE,
            stdout=self._log,
            stderr=self._log,
            start_new_session=True,  # a signal to the tests' process group must not prevent the cleanup
        )
        # It does not refer to this object, but must not run before the exit: a caller may keep only the endpoint.
        self._end = weakref.finalize(Server, _end, self._supervisor, os.getpid())

    def _await_start(self) -> str | None:
        """Returns why the server has not started.

        Nothing but a read of the status is sent before it is known to be this one.
        """
        deadline = monotonic() + _START_TIME
        while self._supervisor.poll() is None and monotonic() < deadline:
            try:
                status = self.client.request("GET", "/v1/status", timeout=1)
                if not (isinstance(status, dict) and status.get("node") == self._id):
                    return f"{self.endpoint} is in use by another server"
                self.client.get("ready", timeout=1)
                return None
            except TrivetError as error:
                if error.code != "unavailable":
                    return f"{self.endpoint} is in use by another server: {error}"
        self._log.seek(0)
        return self._log.read()[-4000:].decode(errors="replace").strip() or "it did not respond"

    def stop(self) -> None:
        """Closes the client, ends the server and deletes its data."""
        _config.test_servers.discard(self.endpoint)
        try:
            self.client.close()
        finally:
            self._end()
            self._log.close()

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def _end(supervisor: subprocess.Popen[bytes], pid: int) -> None:
    if os.getpid() == pid:  # a forked process does not own the server
        supervisor.communicate(b"stop")


def start_server() -> Server:
    """Starts an empty cluster of one member on free ports, with `trivet` from the PATH.

    It ends with this process at the latest. The server and its `client` ignore all `TRIVET_` variables.
    """
    if not (binary := shutil.which("trivet")):
        raise FileNotFoundError("the test server needs the command trivet in the PATH")
    deadline = monotonic() + _START_TIME
    for _ in range(_MAX_STARTS):
        server, failure = Server(binary), "it was interrupted"
        try:
            if (reason := server._await_start()) is None:
                failure = ""
                _config.test_servers.add(server.endpoint)
                return server
            failure = reason
        finally:
            if failure:
                server.stop()
        if monotonic() > deadline:
            break
    raise RuntimeError(f"the test server did not start: {failure}")


@contextlib.contextmanager
def _redirected(client: BaseClient, config: _config.Config) -> Iterator[None]:
    usual = client._api
    client._api = Api(config, usual.runtime, usual.decimals, usual.hooks)
    try:
        yield
    finally:
        used, client._api = client._api, usual
        used.closed = True
        used.process.transport.close()


if "pytest" in sys.modules:
    import pytest

    @pytest.fixture(autouse=True)
    def _trivet_server_first(request: pytest.FixtureRequest) -> None:
        """Starts the server before the test's other fixtures, which may use a client without depending on it."""
        if "trivet_server" in request.fixturenames:
            request.getfixturevalue("trivet_server")

    @pytest.fixture
    def trivet_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
        """An empty server for one test.

        Django's backends use it, and so does every client whatever its settings, except those of other test servers.
        """
        with start_server() as server, contextlib.ExitStack() as redirections:
            for name in [name for name in os.environ if name.startswith("TRIVET_")]:
                monkeypatch.delenv(name)
            monkeypatch.setenv("TRIVET_ENDPOINTS", server.endpoint)
            monkeypatch.setattr(_config, "test_endpoint", server.endpoint)
            for client in [reference() for reference in BaseClient._instances.valuerefs()]:
                if client is not None and (config := client._api.config.under_test()) is not client._api.config:
                    redirections.enter_context(_redirected(client, config))
            yield server
            if django_clients := sys.modules.get("trivet.django._clients"):
                django_clients.discard(server.endpoint)  # a later server may get the same port
