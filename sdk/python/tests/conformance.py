"""Makes the calls of jepsen-lite/conformance, whose README describes the protocol, with this client.

With the argument `async`, it uses `AsyncClient`.
"""

import asyncio
import contextlib
import contextvars
import dataclasses
import inspect
import json
import keyword
import logging
import os
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from typing import Any

from trivet import AsyncClient, Client, Once, PermanentError, TrivetError

ASYNC = sys.argv[1:] == ["async"]
handles: list[Any] = []
runs: list[Any] = [None]
cancelers: dict[int, Any] = {}
contexts: dict[int, contextvars.Context] = {}  # that of each tx's function, by the ID of the tx
mutex = threading.Lock()
TAGS = {
    "!handle": handles.__getitem__,
    "!bytes": bytes.fromhex,
    "!number": float,
    "!time": lambda text: datetime.fromisoformat(text.replace("Z", "+00:00")),
}


class ThrownError(Exception):
    pass


def failing_hook(*_: object) -> None:
    raise ThrownError("a hook fails on purpose")


def register(table: list[Any], value: object) -> int:
    with mutex:
        table.append(value)
        return len(table) - 1


def handle(value: object, *fields: str) -> dict[str, object]:
    return {"!handle": register(handles, value), **{name: getattr(value, name) for name in fields}}


def decode(fields: dict[str, Any]) -> Any:
    return next((TAGS[name](value) for name, value in fields.items() if name in TAGS), fields)


def encode(value: Any) -> object:
    return vars(value) if dataclasses.is_dataclass(value) else {"!bytes": value.hex()}


def send(**message: object) -> None:
    line = json.dumps(message, default=encode)
    with mutex:
        print(line, flush=True)


def function_of(request: dict[str, Any]) -> Any:
    """Returns a function that has the runner execute that of a call."""
    is_handler = request["method"] == "work"

    def start(argument: object, **known: object) -> Future[Any]:
        resumed: Future[Any] = Future()
        contexts[id(argument)] = contextvars.copy_context()
        fields = ("id", "value", "attempt") if is_handler else ()
        send(id=request["id"], run=register(runs, resumed), argument=handle(argument, *fields) | known)
        return resumed

    def end(message: dict[str, Any]) -> object:
        if error := message["error"]:
            raise (PermanentError if error["message"] == "permanent" else ThrownError)(error["message"])
        result = message["result"]
        if request["method"] == "update_once" and isinstance(result, dict):
            return result.get("values"), result.get("result"), result.get("ops")
        return result

    async def in_task(argument: object, **known: object) -> object:
        resumed = asyncio.wrap_future(start(argument, **known))
        while is_handler and not resumed.done():  # the rule decides when the handler of a canceled job returns
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(resumed)
        return end(await asyncio.shield(resumed))  # the runner also resumes a function that has timed out

    run = in_task if ASYNC else lambda argument, **known: end(start(argument, **known).result())
    return (lambda old, tx: run(tx, old=old)) if request["method"].startswith("update") else run


async def invoke(function: Any, *args: object, **options: object) -> Any:
    if not ASYNC:
        return await asyncio.to_thread(function, *args, **options)
    result = function(*args, **options)
    return await result if inspect.isawaitable(result) else result


async def call(request: dict[str, Any]) -> object:
    if within := (request["options"] or {}).pop("within", None):
        return await contexts[id(within)].run(asyncio.create_task, call(request))
    on, method, args = request["on"], request["method"], request["args"]
    options = {name + "_" * keyword.iskeyword(name): value for name, value in (request["options"] or {}).items()}
    if "once" in options:
        options["once"] = Once(**options["once"])
    if request["function"]:
        args.append(function_of(request))
    match method:
        case "ops":
            return on.ops.extend(*args)
        case "open":
            if options.pop("failing_hooks", False):
                options |= {"on_call": failing_hook, "traceparent": failing_hook}
            return handle((AsyncClient if ASYNC else Client)(*args, **options))
        case "list" | "query":
            items = getattr(on, method)(*args, **options)
            return [item async for item in items] if ASYNC else await invoke(list, items)
        case "watch":
            return handle(on.watch(**options))
        case "next":
            return await invoke(anext if ASYNC else next, on, None)
        case "lock":
            return handle(await invoke(on.lock, *args, **options), "token")
        case "lost" | "canceled":
            return getattr(on, method).is_set()
        case "update_once":
            args[0] = Once(**args[0])
        case "work":
            options["stop"] = request["stop"]
    return await invoke(getattr(on, method), *args, **options)


async def respond(request: dict[str, Any]) -> None:
    try:
        send(id=request["id"], result=await call(request))
    except TrivetError as e:
        send(id=request["id"], error={"code": e.code, "outcome": e.outcome, "message": str(e), "problem": e.problem})
    except (Exception, asyncio.CancelledError) as e:
        code = "thrown" if isinstance(e, ThrownError) else type(e).__name__
        send(id=request["id"], error={"code": code, "outcome": "not_applied", "message": str(e)})


def receive(request: dict[str, Any]) -> None:
    if "resume" in request:
        runs[request["resume"]].set_result(request)
    elif "cancel" in request:
        cancelers[request["cancel"]]()
    else:
        request["stop"], task = threading.Event(), loop.create_task(respond(request))
        cancelers[request["id"]] = request["stop"].set if request["method"] == "work" else task.cancel


logging.getLogger("trivet").setLevel(logging.CRITICAL)
loop = asyncio.new_event_loop()
loop.set_default_executor(ThreadPoolExecutor(512))
threading.Thread(target=loop.run_forever, daemon=True).start()
for line in sys.stdin:
    loop.call_soon_threadsafe(receive, json.loads(line, object_hook=decode))
os._exit(0)
