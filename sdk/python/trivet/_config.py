import contextlib
import os
import re
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path
from time import monotonic
from urllib.parse import urlsplit

from ._errors import warn_ignored
from ._timeline import Timeline
from ._variables import refuse_near_miss

FilePath = str | os.PathLike[str]
DEFAULT_ENDPOINTS = "http://127.0.0.1:7071,http://127.0.0.1:7072,http://127.0.0.1:7073"
RELOAD_EVERY = 3.0
# Requests append their own route to an endpoint, so a write could go to another key. A proxy may use any other path.
_ROUTE_IN_PATH = re.compile("/v1/(kv|batch|txn|watch|leases|locks|sessions|pools|queues|indexes|snapshot|compact|cluster|status)(?=/|$)")

test_endpoint: str | None = None
"""The server of the running test's fixture, which clients use whatever their settings name."""
test_servers: set[str] = set()
"""The endpoints of all running test servers. Their clients are not redirected."""


def _read_text(path: FilePath) -> str:
    data = Path(path).read_bytes()
    return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace").strip()


def _check_token(text: str, source: object) -> str:
    if not re.fullmatch("[!-~]+", text):
        raise ValueError(f"{source} must hold one token, without spaces")
    return text


def _parse_endpoint(text: str, secured: bool) -> str:
    if re.search("[@?#]", text):
        raise ValueError("an endpoint must not have a user, a password, a query or a fragment")
    name = text if "://" in text else ("https://" if secured else "http://") + re.sub(r"^(\[.*?\]|[^:/]+)(?=/|$)", r"\1:7071", text)
    if route := _ROUTE_IN_PATH.search(name.partition("://")[2]):
        raise ValueError(f"the endpoint {text}: {route[0]} is a route of the API, which each request adds itself: end the URL before it")
    with contextlib.suppress(ValueError):
        if (url := urlsplit(name)).scheme in ("http", "https") and (url.hostname or "").encode("idna") and url.port != 0:
            return re.sub("(?<!/)/v1$", "", name.rstrip("/"))
    raise ValueError(f"the endpoint {text} is not an HTTP or HTTPS URL")


class Config:
    """The client's arguments, completed from the environment."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None,
        certs: FilePath | None,
        ca: FilePath | None,
        token: str | None,
        token_file: FilePath | None,
        client_cert: FilePath | None,
        client_key: FilePath | None,
        timeout: float,
        environment: Mapping[str, str],
    ) -> None:
        def env(name: str) -> str | None:
            return environment.get(f"TRIVET_{name}") or None

        certs = certs or env("CERTS")

        def in_certs(name: str) -> Path | None:
            return Path(certs, name) if certs and Path(certs, name).exists() else None

        ca = ca or env("CA") or in_certs("ca.crt")
        if certs and not (ca or in_certs("token") or in_certs("endpoints")):
            raise FileNotFoundError(f"{certs} has no ca.crt, token or endpoints")
        bundle = re.findall("(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", _read_text(ca)) if ca else []
        if ca and not bundle:
            raise ValueError(f"{ca} has no PEM certificate")
        self.tls = ssl.create_default_context(cadata="\n".join(bundle) or None)
        if client_cert := client_cert or env("CLIENT_CERT"):
            self.tls.load_cert_chain(client_cert, client_key or env("CLIENT_KEY"))
        elif client_key:
            warn_ignored("client_key has no effect without client_cert")
        self.secured = bool(ca or client_cert)

        if token and token_file:
            warn_ignored("token has no effect, because token_file is set")
        if token is None and token_file is None:
            token = env("TOKEN")
            token_file = env("TOKEN_FILE") or (None if token else in_certs("token"))
        self._token = _check_token(token.strip(), "the token setting") if token and not token_file else ""
        if token_file:
            self._token = _check_token(_read_text(token_file), token_file)
        self._file = Path(token_file).absolute() if token_file and Path(token_file).is_file() else None  # a pipe can be read only once
        self._loaded = monotonic()

        if endpoints is None:
            listed = in_certs("endpoints")
            endpoints = env("ENDPOINTS") or (re.sub("#.*", "", _read_text(listed)) if listed else None)
        self.ordered = endpoints is None  # the later default ports may belong to other servers
        if endpoints is None:  # after a typo, the client would write to another cluster than the intended one
            refuse_near_miss(environment, "TRIVET_ENDPOINTS")
            if not certs:
                refuse_near_miss(environment, "TRIVET_CERTS")
            endpoints = DEFAULT_ENDPOINTS
        names = re.findall(r"[^\s,]+", endpoints if isinstance(endpoints, str) else ",".join(endpoints))
        self.endpoints = [_parse_endpoint(name, self.secured) for name in names]
        self.schemeless = {url for name, url in zip(names, self.endpoints, strict=True) if "://" not in name}
        if not self.endpoints:
            raise ValueError("there are no endpoints")
        if not timeout > 0:
            raise ValueError("the timeout must be positive")
        self.timeout = timeout
        self.timeline = Timeline()  # the cluster that the endpoints have led to; a forked process keeps it

    def under_test(self) -> "Config":
        """Returns the settings that replace these during a test with the fixture. They have no other cluster's credentials."""
        if not test_endpoint or test_servers.issuperset(self.endpoints):
            return self
        return Config(test_endpoint, None, None, None, None, None, None, self.timeout, {})

    def token(self, reload: bool = False) -> str:
        """Returns the token, or "" if there is none."""
        if self._file and (reload or monotonic() - self._loaded > RELOAD_EVERY):
            self._loaded = monotonic()
            with contextlib.suppress(OSError, ValueError):  # the file may be in the middle of its replacement
                self._token = _check_token(_read_text(self._file), self._file)
        return self._token
