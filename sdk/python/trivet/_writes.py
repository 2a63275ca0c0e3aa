"""The fields of the writes that both a client and a transaction offer, so that their options mean the same in both."""

from base64 import b64encode
from datetime import datetime
from typing import Any

from ._arguments import check_expiry, check_integers
from ._conditions import OMITTED, given
from ._errors import TrivetError
from ._values import Duration, duration, in_seconds, present, timestamp

Fields = dict[str, Any]


def key_field(key: str) -> Fields:
    if not isinstance(key, str):
        raise TypeError(f"a key must be a str, not {type(key).__name__}")
    return {"key64": b64encode(key.encode(errors="surrogateescape")).decode()}


def _ttl(ttl: Duration | None, option: str = "ttl") -> str | None:
    # An update sends its TTL only if its key is missing, so the member cannot check this.
    if ttl is not None and in_seconds(ttl, option) <= 0:
        raise TrivetError({"code": "bad_request", "status": 400, "detail": f"{option} must be positive, not {ttl}"})
    return duration(ttl, option)


def put_fields(
    ttl: Duration | None,
    ttl_pauses: bool,
    expires_at: datetime | None = None,
    keep_ttl: bool = False,
    evictable: bool = False,
) -> Fields:
    if ttl_pauses and ttl is None:
        raise TypeError("ttl_pauses needs a ttl")
    check_expiry(keep_ttl, ttl, expires_at)
    return present(
        ttl=_ttl(ttl),
        ttl_pauses=ttl_pauses or None,
        expires_at=None if expires_at is None else timestamp(expires_at, "expires_at"),
        keep_lease=keep_ttl or None,
        evictable=evictable or None,
    )


def new_key_fields(ttl_if_new: Duration | None, ttl_pauses: bool, ttl: object) -> Fields:
    """Returns the fields with which an update creates a key.

    It refuses `ttl`, which in every other write applies to an existing key too.
    """
    if ttl is not OMITTED:
        raise TypeError(
            "an update takes no ttl, because an existing key keeps its own: pass ttl_if_new for a key that the update "
            "creates, or call tx.put with a ttl to replace it"
        )
    if ttl_pauses and ttl_if_new is None:
        raise TypeError("ttl_pauses needs a ttl_if_new")
    return present(ttl=_ttl(ttl_if_new, "ttl_if_new"), ttl_pauses=ttl_pauses or None)


def enqueue_fields(
    delay: Duration | None, run_at: datetime | None, group: str | None, unique: str, replace: bool
) -> Fields:
    start = run_at if run_at is None or isinstance(run_at, str) else timestamp(run_at, "run_at")
    fields = present(delay=duration(delay or None, "delay"), run_at=start, group=group, replace=replace or None)
    return fields | given(unique=unique)


def add_operation(key: str, delta: int, min: int, max: int, ttl: Duration | None, field: str) -> Fields:
    if delta is None:
        raise TypeError("the delta is None")
    amount = {"delta": delta, **given(min=min, max=max)}
    check_integers(**amount)
    if field is OMITTED:
        return {"op": "add", **key_field(key), **amount, **present(ttl=_ttl(ttl))}
    if not isinstance(field, str):
        raise TypeError(f'field must be a JSON pointer such as "/stock", not {field!r}')
    if ttl is not None:
        raise TypeError("an add to a field takes no ttl, because the document keeps its own")
    return {"op": "patch", **key_field(key), "add": [{"field": field, **amount}]}


def cancel_operation(queue: str, id: str, unique: str) -> Fields:
    job = given(id=id, unique=unique)
    if [isinstance(name, str) for name in job.values()] != [True]:
        raise TypeError("name the job by a str, as either id or unique")
    return {"op": "delete_job", "queue": queue, **job}
