"""Translates a request into the equivalent operation of POST /v1/batch."""

import re
from base64 import b64encode
from collections.abc import Mapping
from json.encoder import encode_basestring
from urllib.parse import unquote_to_bytes

from ._attempt import Call

Operation = tuple[str, Mapping[str, str]]
"""The kind of a request's operation, and the fields that its path holds, such as the key."""
TXN: Operation = ("txn", {})

MAX_BYTES = 16 * 1024  # a longer operation would delay the others, and gains little from a batch
# A session retains the results of a whole batch, so a write that returns values needs its own. Ranges can be slow.
_RETURNS_VALUES = re.compile(rb'"op":"(?:get|range|touch)"|"prev":')
_SLOW_QUERY = re.compile(rb'"(?:count|offset)":')
_REVISION = re.compile(r'"([1-9][0-9]*)"')
_LOCK = re.compile("(.+)=([1-9][0-9]*)")
_OWNERSHIP = re.compile(r"([-\w.]+)/(0|[1-9][0-9]*)=([1-9][0-9]*)", re.ASCII)


def encode_operation(operation: Operation, query: Mapping[str, object] | None, call: Call) -> bytes | None:
    """Returns the operation's JSON without its closing brace, or None if the call needs a request of its own."""
    (kind, named), body = operation, call.body
    if len(body) > MAX_BYTES:
        return None
    text = f'{{"op":"{kind}"'
    for name, subject in named.items():
        if not subject:
            return None
        text += f',"{name}":{encode_basestring(subject)}'
    for name, value in query.items() if query else ():
        if value is None or name == "values":
            continue
        if not isinstance(value, str | int):
            return None
        literal = encode_basestring(value) if isinstance(value, str) else str(value).lower()
        text += f',"{"delta" if name == "add" else name}":{literal}'
    for name, value in call.headers.items():
        if name != "content-type":
            if (field := _field(kind, name, value)) is None:
                return None
            text += field
    try:
        head = text.encode()
    except UnicodeEncodeError:  # the key is not UTF-8
        return None
    if kind in ("put", "patch"):
        if call.headers["content-type"] == "application/octet-stream":
            return b'%b,"value64":"%b"' % (head, b64encode(body))
        return b'%b,"json":%b' % (head, body)
    if kind == "query":
        return None if _SLOW_QUERY.search(body) else b'%b,"query":%b' % (head, body)
    if not body:
        return head
    if kind == "txn" and call.write and _RETURNS_VALUES.search(body):
        return None
    return b"%b,%b" % (head, body[1:-1])


def _field(kind: str, header: str, value: str) -> str | None:
    """Returns what a header adds to the operation, or None if an operation cannot express it."""
    if header == "traceparent" and int(value[-1], 16) % 2 == 0:  # a member reports a sampled trace for each request
        return ""
    if header == "if-none-match" and kind == "put":
        return ',"if_none_match":true'
    if header == "if-match" and (match := _REVISION.fullmatch(value)):
        return f',"if_match":{match[1]}'
    if header == "trivet-guard" and (match := _LOCK.fullmatch(value)):
        return f',"guard":[{{"lock64":"{b64encode(unquote_to_bytes(match[1])).decode()}","token":{match[2]}}}]'
    if header == "trivet-owner" and (match := _OWNERSHIP.fullmatch(value)):
        return f',"guard":[{{"pool":"{match[1]}","partition":{match[2]},"token":{match[3]}}}]'
    return None
