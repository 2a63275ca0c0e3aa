"""The record of a request that applies once."""

from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

from ._errors import TrivetError
from ._json import Encoder, decoder
from ._values import BINARY, Duration, duration, value_of

DEFAULT_TTL = 600


@dataclass(frozen=True)
class Once:
    """Identifies a request that applies once. Its record is the key `prefix + key`."""

    prefix: str
    """It must not be empty."""
    key: str | None
    """The caller's idempotency key. If it is None or empty, nothing is recorded."""
    request: str | bytes | None = None
    """Describes the request, such as its method, path and body. Another request with the same key is refused."""
    ttl: Duration | None = None
    """How long the record is kept, not counting outages. The default is 10 minutes."""


class Record:
    """Every client stores a record as `{"request":"<SHA-256 in hex>","result":<JSON>}`."""

    def __init__(self, once: Once, decimals: bool) -> None:
        if not isinstance(once, Once):
            raise TypeError(f"once must be a Once, not {type(once).__name__}")
        if not isinstance(once.prefix, str) or not once.prefix:
            raise ValueError('a Once needs a prefix for its records, such as "requests/"')
        if not isinstance(once.key, str | None):
            raise TypeError(f"the idempotency key must be a str, not {type(once.key).__name__}")
        request = "" if once.request is None else once.request
        if not isinstance(request, (str, *BINARY)):
            raise TypeError(f"the request must be a str or bytes, not {type(request).__name__}")
        self.key = once.prefix + once.key if once.key else None  # without one, nothing is stored
        self.ttl = duration(DEFAULT_TTL if once.ttl is None else once.ttl)
        content = request.encode(errors="surrogateescape") if isinstance(request, str) else request
        self._hash, self._decode = sha256(content).hexdigest(), decoder(decimals)

    def encode(self, result: object, encoder: Encoder) -> tuple[bytes, Any]:
        """Returns the record's value, and the result as a replay will return it."""
        value = encoder.encode({"request": self._hash, "result": result})
        return value, self._decode(value)["result"]

    def replay(self, stored: dict[str, Any]) -> Any:
        """Returns the result in a stored record, or fails if that is not the record of this request."""
        record = value_of(stored)
        if isinstance(record, bytes):  # members return some JSON as bytes, such as a deeply nested result from Go
            with suppress(ValueError, RecursionError):
                record = self._decode(record)
        if isinstance(record, dict) and record.get("request") == self._hash and "result" in record:
            return record["result"]
        detail = f"{self.key!r} is not the record of this request: use a new idempotency key"
        raise TrivetError({"code": "idempotency_key_reused", "status": 422, "outcome": "not_applied", "detail": detail})
