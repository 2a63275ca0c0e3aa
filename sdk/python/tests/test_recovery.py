"""What must leave a client intact: signals, forks, closing, odd arguments and contention.

These tests need the member of test_client.py.
"""

import asyncio
import contextlib
import gc
import inspect
import itertools
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import uuid
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from trivet import AsyncClient, Client, Job, Once, TrivetError
from trivet._endpoint import KEPT_IDLE, Endpoint
from trivet._runtime import TASKS
from trivet._session import MAX_RETAINED_BYTES


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.02)


class Interrupt(Exception):
    pass


class RecoveryTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)

    def test_an_exception_from_a_signal_handler_at_any_point_leaks_no_slot(self) -> None:
        def interrupt(_: object, event: str, __: object) -> None:
            if event in ("call", "c_return") and next(steps) == step:  # where Python runs signal handlers
                raise Interrupt

        caught = warnings.catch_warnings()  # the garbage collector closes what an interrupted call drops
        caught.__enter__()
        self.addCleanup(caught.__exit__)
        self.addCleanup(gc.collect)
        warnings.simplefilter("ignore")
        process = self.client._api.process
        for call in (lambda: self.client.get(self.name), lambda: self.client.add(self.name)):
            call()
            for step in itertools.count():
                steps = itertools.count()
                with mock.patch("sys.unraisablehook"), self.assertNoLogs("trivet"), contextlib.suppress(Interrupt):
                    sys.setprofile(interrupt)
                    call()
                    sys.setprofile(None)
                self.assertEqual(
                    (process.reads.current()._inside, process.writes.current()._inside, process.pending),
                    ({}, {}, set()),
                    step,
                )
                if next(steps) <= step:
                    break
                call()

    def test_a_daemon_keeps_the_files_that_reuse_inherited_descriptors(self) -> None:
        script = """
import gc, os, sys, trivet
client = trivet.Client(timeout=60)
client.get("k")
if os.fork():
    sys.exit(os.wait()[1] > 0)
os.closerange(3, 1024)
files = [open(os.path.join(sys.argv[1], str(n)), "w") for n in range(8)]
exec(sys.argv[2])
for file in files:
    file.write("intact")
    file.flush()
"""
        for action in ("client.get('k'); gc.collect()", "client.close()", "del client; gc.collect()"):
            with self.subTest(action), tempfile.TemporaryDirectory() as directory:
                subprocess.run([sys.executable, "-B", "-c", script, directory, action], check=True, timeout=90)
                self.assertEqual({entry.stat().st_size for entry in os.scandir(directory)}, {len("intact")})

    def test_entering_a_closed_client_reopens_it_but_not_its_watches(self) -> None:
        async def lifespan() -> int:
            async with tasks:
                return (await tasks.add(self.name)).value

        tasks = AsyncClient(timeout=60)
        self.assertEqual([asyncio.run(lifespan()) for _ in range(2)], [1, 2])
        with self.client:
            watch = self.client.watch(key=self.name)
        self.assertRaisesRegex(TrivetError, "closed", self.client.get, self.name)
        with self.client:
            self.assertEqual((self.client.add(self.name).value, list(watch)), (3, []))

    def test_a_new_connection_waits_for_the_current_addresses(self) -> None:
        def resolve(address: str) -> object:
            steps = endpoint.addresses()
            with mock.patch(
                "socket.getaddrinfo", lambda *_, **__: time.sleep(0.01) or [(socket.AF_INET, 0, 0, "", address)]
            ):
                while True:
                    try:
                        next(steps)
                    except StopIteration as end:
                        return end.value[0][1]

        now, endpoint = 0, Endpoint("http://localhost:1", self.client._api.config, TASKS)
        with mock.patch("trivet._endpoint.monotonic", lambda: now):
            self.assertEqual(resolve("old"), "old")
            now += 10
            self.assertEqual(resolve("new"), "new")

    @mock.patch("trivet._router.shuffled", list)
    def test_calls_too_short_for_a_rival_leave_a_silent_member(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            endpoints = [f"https://127.0.0.1:{silent.getsockname()[1]}", os.environ["TRIVET_ENDPOINTS"]]
            with Client(endpoints) as client:
                router = client._api.process.transport.router
                while router.search:  # the calls use up its head start together
                    with contextlib.suppress(TrivetError):
                        client.get(self.name, timeout=0.15)
                router._current = router.endpoints[0]
                self.assertRaisesRegex(TrivetError, "unavailable", client.get, self.name, timeout=0.15)
                self.assertEqual(router._current.url, endpoints[1])

    def test_a_probe_that_outlasts_its_call_serves_later_ones(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as distant, socket.create_server(("127.0.0.1", 0)) as silent:
            distant.setblocking(False)
            with (
                Client([f"http://127.0.0.1:{each.getsockname()[1]}" for each in (distant, silent)]) as client,
                contextlib.ExitStack() as stack,
            ):

                def found() -> bool:
                    """Responds to each probe only after its call has timed out."""
                    self.assertRaisesRegex(TrivetError, "unavailable", client.get, self.name, timeout=0.05)
                    with contextlib.suppress(OSError):
                        stack.enter_context(distant.accept()[0]).sendall(
                            b"HTTP/1.1 200 OK\r\ntrivet-cluster: c\r\ncontent-length: 0\r\n\r\n"
                        )
                    return client._api.config.timeline.id == b"c"

                until(found)

    def test_idle_clients_give_up_large_results_and_spare_connections_after_their_loop_has_ended(self) -> None:
        async def burst() -> None:
            await asyncio.gather(*(tasks.touch(self.name) for _ in range(8)))

        tasks = AsyncClient(timeout=60)
        self.addCleanup(lambda: asyncio.run(tasks.close()))
        self.client.put(self.name, "x" * MAX_RETAINED_BYTES, ttl=600)
        asyncio.run(burst())
        until(lambda: not tasks._api.process.sessions)
        until(lambda: len(tasks._api.process.transport.router.endpoints[0]._idle) == KEPT_IDLE)
        self.assertEqual(
            (len(self.client._api.process.sessions), self.client._api.process.sessions._trimmer), (1, None)
        )

    def test_concurrent_updates_of_a_key_do_not_conflict(self) -> None:
        def increment(n: int | None) -> int:
            runs.append(n)
            return (n or 0) + 1

        async def burst() -> None:
            async with AsyncClient(timeout=600) as tasks:
                await asyncio.gather(*(tasks.update(self.name, increment) for _ in range(30)))

        runs: list[int | None] = []
        with mock.patch("trivet._turns.LONGEST_TURN", 600), ThreadPoolExecutor(30) as threads:
            list(threads.map(lambda _: self.client.update(self.name, increment, timeout=600), range(30)))
            asyncio.run(burst())
        self.assertEqual((runs, self.client._api.process.turns._queues), ([None, *range(1, 60)], {}))

    def test_a_nested_update_does_not_wait_for_its_caller(self) -> None:
        def nest(run: Callable[[Callable[[], object]], object]) -> None:
            def outer(n: int | None) -> int:
                if n is None:
                    run(lambda: self.client.update(self.name, lambda _: 10, timeout=3600))
                return (n or 0) + 1

            self.assertEqual(self.client.update(self.name, outer), 11)
            self.client.delete(self.name)

        with mock.patch("trivet._turns.LONGEST_TURN", 3600):
            self.assertRaises(TypeError, nest, lambda inner: inner())
        with ThreadPoolExecutor() as threads:
            nest(lambda inner: threads.submit(inner).result())

    def test_none_for_an_option_is_like_its_absence_or_an_error(self) -> None:
        def work(key: str, **options: Any) -> object:
            def fail(job: Job) -> None:
                if job.attempt == 2:
                    stop.set()
                raise RuntimeError

            stop = threading.Event()
            client.enqueue(key, 1)
            client.work(key, fail, **{"backoff": 0, "visibility": 600, **options, "stop": stop})
            return client.request("GET", f"/v1/queues/{key}")["ready"]

        def run(name: str, options: dict[str, Any]) -> object:
            key = f"{self.name}-{next(keys)}"
            client.put(key, 1 if name == "add" else {"n": 1}, ttl=3600)
            arguments = {
                "put": [key, 2],
                "patch": [key, {"m": 1}],
                "patch_all": [key, {"m": 1}],
                "update": [key, str],
                "enqueue": [key, 1],
                "get_many": [[key]],
                "txn": [],
            }
            arguments |= {
                "request": ["GET", f"/v1/kv/{key}"],
                "query": [self.name],
                "query_page": [self.name],
                "watch": [],
            }
            arguments |= {"update_many": [[key], lambda values: [2]], "transaction": [lambda tx: tx.put(key, 2)]}
            arguments |= {"update_once": [Once(f"{key}-requests/", "k"), [key], lambda values: ([2], 1)]}
            required = {
                "create_index": {"prefix": key, "fields": fields},
                "txn": {"then": [{"op": "delete", "key": key}]},
                "cancel_job": {"unique": "a"},
            }
            required |= {"watch": {"prefix" if "key" in options else "key": key}}
            if name == "work":
                return work(key, **options)
            result = getattr(client, name)(*arguments.get(name, [key]), **required.get(name, {}) | options)
            if name == "create_index":
                client.request("DELETE", f"/v1/indexes/{key}")
            elif name in ("watch", "lock"):
                with result:
                    result = len(next(result).items) if name == "watch" else None
            elif isinstance(result, Iterator) or name == "query_page":
                result = len(list(getattr(result, "items", result)))
            item = client.get(key)
            return result if type(result) is int else type(result), item and (item.value, item.remaining is None)

        client, keys, fields = self.client, itertools.count(1000), [{"field": "/n", "type": "decimal"}]
        client.put(f"{self.name}/indexed", {"n": 1})
        client.create_index(self.name, prefix=f"{self.name}/", fields=fields)
        with self.assertLogs("trivet", "WARNING"):
            for name in sorted({name for name in dir(Client) if name[0] != "_"} - {"close", "every"}):
                expected = run(name, {})
                for option in inspect.signature(getattr(client, name)).parameters.values():
                    if option.default is not option.empty and option.name != "body":  # that is the JSON value null
                        with self.subTest(call=name, option=option.name), contextlib.suppress(TypeError, TrivetError):
                            self.assertEqual(run(name, {option.name: None}), expected)

    def test_request_takes_headers_in_bytes_and_does_not_ask_for_compression(self) -> None:
        self.client.put(self.name, 1)
        self.assertRaisesRegex(
            TrivetError,
            "precondition",
            self.client.request,
            "DELETE",
            f"/v1/kv/{self.name}",
            headers={b"If-Match": b'"1"'},
        )
        with mock.patch.object(self.client._api, "send", wraps=self.client._api.send) as send:
            self.client.request("GET", f"/v1/kv/{self.name}", headers={"Accept-Encoding": "gzip"})
        self.assertEqual(send.call_args.kwargs["headers"], {})

    def test_only_one_idle_watch_keeps_waking_and_closing_wakes_the_others(self) -> None:
        async def idle() -> None:
            async with AsyncClient(timeout=60) as tasks:
                watches = [tasks.watch(key=self.name) for _ in range(20)]
                await asyncio.gather(*map(anext, watches))
                with (
                    mock.patch.object(TASKS, "poll", wraps=TASKS.poll) as poll,
                    mock.patch("trivet._streams.monotonic", lambda: 1e9),
                ):
                    reads = [asyncio.ensure_future(anext(watch, None)) for watch in watches]
                    await asyncio.sleep(0)
                self.assertEqual(sum(call.args[1] > 60 for call in poll.call_args_list), 19)
                await watches[-1].close()
                self.assertIsNone(await reads[-1])
            self.assertEqual(await asyncio.gather(*reads), [None] * 20)

        with mock.patch("trivet._watch.SILENCE", 3600):
            asyncio.run(idle())
