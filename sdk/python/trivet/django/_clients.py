"""The clients that the backends share. Django creates a backend for each thread or request, which must not cost a connection."""

import os
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed

from .. import _config
from .._calls import Calls
from .._client import AsyncClient
from .._runtime import THREADS
from .._values import duration

LONGEST_TTL = 3650 * 86400


class _Blocking(Calls):
    """A `Client` with the signatures of `AsyncClient`, so that a backend's logic is written once. `run` completes its coroutines."""

    _runtime = THREADS


_clients: dict[tuple[object, ...], Calls] = {}


def _shared(kind: type[Calls], endpoints: str) -> Calls:
    endpoints = _config.test_endpoint or endpoints
    key = kind, endpoints, os.environ.get("TRIVET_ENDPOINTS")  # a test may change the variable
    if not (client := _clients.get(key)):
        options = {**getattr(settings, "TRIVET", {}), **({"endpoints": endpoints} if endpoints else {})}
        if _config.test_endpoint:  # without the credentials of another cluster
            options = {
                name: options[name] for name in options.keys() & {"endpoints", "timeout", "on_call", "traceparent"}
            }
        client = _clients.setdefault(key, kind(**options))
    return client


def blocking_client(endpoints: str = "") -> Calls:
    return _shared(_Blocking, endpoints)


def async_client(endpoints: str = "") -> Calls:
    return _shared(AsyncClient, endpoints)


def _forget(setting: str, **_: Any) -> None:
    if setting == "TRIVET":
        _clients.clear()


setting_changed.connect(_forget)


def checked_prefix(prefix: object, setting: str) -> str:
    """Without its slash, `cache` would also cover `cache-settings/`."""
    if not (isinstance(prefix, str) and prefix.endswith("/")):
        raise ImproperlyConfigured(f"{setting} must be a string that ends with a slash, not {prefix!r}")
    return prefix


def exists(key: str) -> dict[str, object]:
    return {"key": key, "target": "version", "op": ">", "number": 0}


def expiring(op: dict[str, object], seconds: float | None) -> dict[str, object]:
    """Gives a put or a touch its TTL. What expires at once is deleted instead."""
    if seconds is None:
        return op
    return {**op, "ttl": duration(min(seconds, LONGEST_TTL))} if seconds > 0 else {"op": "delete", "key": op["key"]}
