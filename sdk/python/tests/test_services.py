"""Updates of several keys, schedules, hooks and the test server.

These tests need the member of test_client.py, and `trivet` in the PATH.
"""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from examples import tracing
from tests.test_recovery import until
from trivet import AsyncClient, CallInfo, Client, Once, TrivetError
from trivet._connection import Connection
from trivet._runtime import run
from trivet._schedule import FAR, Schedule
from trivet.testing import start_server

DECADE = timedelta(days=3650)  # no test sees the end of such a period


class ServiceTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)


class UpdateManyTest(ServiceTest):
    def test_keeps_digits_and_ttls_and_writes_only_what_changes(self) -> None:
        def change(values: list[Any]) -> list[Any]:
            values[0]["n"] += 1
            return [*values[:3], {"moved": values[0]["exact"]}]

        keys = changed, same, binary, created = [
            f"{self.name}/{name}" for name in ("changed", "same", "\udcff", "created")
        ]
        self.client.put(changed, b'{"n": 1, "exact": 0.10000000000000000001}', ttl=7200)
        self.client.put(same, b"[1.50, 2]")
        self.client.put(binary, b"\xff")
        self.client.update_many(keys, change, ttl_if_new=600)
        stored = [b'{"n":2,"exact":0.10000000000000000001}', b"[1.50, 2]", b"\xff", b'{"moved":0.10000000000000000001}']
        self.assertEqual(list(map(self.client.get_bytes, keys)), stored)
        items = self.client.get_many(keys)
        self.assertEqual([item.version for item in items], [2, 1, 1, 1])
        self.assertTrue(self.client.get(created).remaining < 700 < self.client.get(changed).remaining)

    def test_overlapping_updates_take_turns_in_any_order_of_keys(self) -> None:
        async def increment(values: list[Any]) -> list[Any]:
            runs.append(values)
            return [(n or 0) + 1 for n in values]

        async def burst() -> None:
            async with AsyncClient(timeout=600) as tasks:
                pairs = [tasks.update_many([keys[i % 3], keys[(i + 1) % 3]], increment) for i in range(30)]
                await asyncio.gather(*pairs, *(tasks.update(key, lambda n: (n or 0) + 1) for key in keys))

        keys, runs = [f"{self.name}/{n}" for n in range(3)], []
        with mock.patch("trivet._turns.LONGEST_TURN", 600):
            asyncio.run(burst())
        self.assertEqual(([item.value for item in self.client.get_many(keys)], len(runs)), ([21] * 3, 30))

    def test_updates_that_write_nothing_do_not_wait_in_line(self) -> None:
        async def burst(refuse: bool) -> list[Any]:
            async def check(values: list[Any]) -> list[Any]:
                """The checks after the first end only once they all run at the same time."""
                running.append(values)
                if len(running) == 30:
                    together.set()
                if len(running) > 1:
                    await together.wait()
                if refuse:
                    raise sold_out
                return values

            running, together = [], asyncio.Event()
            async with AsyncClient(timeout=600) as tasks:
                updates = [tasks.update_many([self.name], check) for _ in range(30)]
                return await asyncio.wait_for(asyncio.gather(*updates, return_exceptions=True), 60)

        sold_out = LookupError()
        self.client.put(self.name, 0)
        with mock.patch("trivet._turns.LONGEST_TURN", 600):
            self.assertEqual(asyncio.run(burst(refuse=True)), [sold_out] * 30)
            self.assertEqual(asyncio.run(burst(refuse=False)), [[0]] * 30)


def never(_: list[Any]) -> None:
    raise AssertionError("the function was called")


class UpdateOnceTest(ServiceTest):
    def setUp(self) -> None:
        super().setUp()
        self.once, self.keys = Once(f"{self.name}/requests/", "a", "POST /café"), [self.name]
        self.record = f"{self.name}/requests/a"
        self.other = Client(timeout=60)
        self.addCleanup(self.other.close)

    def test_returns_the_same_decoded_result_at_first_and_in_a_replay(self) -> None:
        for key, result, decoded in (("a", None, None), ("b", {7: (date(2020, 1, 2),)}, {"7": ["2020-01-02"]})):
            once = replace(self.once, key=key)
            self.assertEqual(self.client.update_once(once, [], mock.Mock(return_value=([], result))), decoded)
            self.assertEqual(self.other.update_once(once, [], never), decoded)

    def test_keeps_the_text_of_numbers(self) -> None:
        self.client.put(self.name, b'{"a":0.10000000000000000001,"b":1.50,"n":1}')
        self.client.update_once(self.once, self.keys, lambda values: ([values[0] | {"n": 2}], values[0]["a"]))
        self.assertEqual(self.client.get_bytes(self.name), b'{"a":0.10000000000000000001,"b":1.50,"n":2}')
        with Client(timeout=60, decimals=True) as exact:
            self.assertEqual(exact.update_once(self.once, self.keys, never), Decimal("0.10000000000000000001"))

    def test_writes_nothing_after_an_argument_or_a_result_of_the_wrong_type(self) -> None:
        update, once, keys = self.client.update_once, self.once, self.keys
        self.client.put(self.name, 1)
        self.assertRaises(TypeError, update, "a", keys, never)
        for returned in (([2], {1}), ([2], b"bytes")):
            self.assertRaises(TypeError, update, once, keys, mock.Mock(return_value=returned))
        self.assertEqual((self.client.get(self.name).value, self.client.get(self.record)), (1, None))

    def test_the_manual_shows_the_example_that_the_readme_runs(self) -> None:
        root = Path(__file__).parents[3]
        section = (root / "docs/typescript-and-python.md").read_text().split("## Apply a request once")[1]
        example = section.split("```python\n")[1].split("```\n")[0]
        self.assertIn("once=once", example)
        self.assertIn(example, (root / "sdk/python/README.md").read_text())


class ScheduleTest(ServiceTest):
    def jobs(self) -> list[int]:
        return [item.value for item in self.client.list(f"queues/{self.name}/data/")]

    def look(self, period: timedelta) -> None:
        run(Schedule(self.client._api, self.name, period, None)._enqueue_if_due())

    def test_instances_of_both_clients_enqueue_each_period_once_whatever_their_clocks(self) -> None:
        wrong_clock = f"import time, trivet; time.time = lambda: 4e9; trivet.Client(timeout=60).every('{self.name}', 1)"
        stop, tasks = threading.Event(), AsyncClient(timeout=60)
        self.addCleanup(lambda: asyncio.run(tasks.close()))
        with subprocess.Popen([sys.executable, "-B", "-c", wrong_clock]) as other, ThreadPoolExecutor() as threads:
            try:
                until(self.jobs)
                instances = [threads.submit(self.client.every, self.name, 1, stop=stop) for _ in range(2)]
                instances.append(threads.submit(asyncio.run, tasks.every(self.name, timedelta(seconds=1), stop=stop)))
                before = len(self.jobs())
                until(lambda: len(self.jobs()) >= before + 3)
            finally:
                other.kill()
                stop.set()
        self.assertEqual([instance.result() for instance in instances], [None] * 3)
        jobs = self.jobs()
        self.assertEqual(jobs, sorted({start for start in jobs if start % 1000 == 0 and start < 4e12}))

    def test_enqueues_only_the_current_period_whatever_the_key_holds(self) -> None:
        self.look(DECADE)
        (start,), key = self.jobs(), f"schedules/{self.name}"
        for value, options, enqueued in [
            (start, {"expires_at": FAR}, 0),
            (start, {}, 0),  # from the recipe of an earlier release
            (start + 1000, {"expires_at": FAR}, 0),  # from a shorter period
            (1000, {"expires_at": FAR}, 1),  # after an outage
            (2**52, {"expires_at": FAR}, 1),  # from a wrong clock
            (b"text", {}, 1),
        ]:
            before = self.jobs()
            self.client.put(key, value, **options)
            for _ in range(2):
                self.look(DECADE)
            self.assertEqual(self.jobs(), before + [start] * enqueued, value)

    def test_outlasts_an_outage_but_not_a_refusal_or_its_client(self) -> None:
        for queue, period in ((self.name, 0.5), (self.name, 1.0005), (self.name, float("inf")), ("a/b", 1), ("", 1)):
            self.assertRaises(ValueError, self.client.every, queue, period)
        with Client(token="wrong", timeout=60) as denied:
            self.assertRaisesRegex(TrivetError, "unauthenticated", denied.every, self.name, 1)
        failures, json = [TrivetError({"code": "unavailable"})], self.client._api.json

        def unavailable_once(*arguments: Any, **options: Any) -> object:
            if failures:
                raise failures.pop()
            return json(*arguments, **options)

        with (
            mock.patch.object(self.client._api, "json", mock.Mock(side_effect=unavailable_once)),
            self.assertLogs("trivet", "WARNING"),
        ):
            schedule = ThreadPoolExecutor().submit(self.client.every, self.name, DECADE)
            until(lambda: not failures and self.jobs())
        self.client.close()
        self.assertRaisesRegex(TrivetError, "closed", schedule.result)


@contextlib.contextmanager
def requests() -> Iterator[list[bytes]]:
    sent: list[bytes] = []
    send = Connection.send
    with mock.patch.object(Connection, "send", lambda self, data: sent.append(data) or send(self, data)):
        yield sent


class HookTest(ServiceTest):
    @mock.patch("trivet._router.shuffled", list)
    def test_reports_each_call_once_without_its_key(self) -> None:
        calls: list[CallInfo] = []
        with Client(
            ["https://127.0.0.1:1", os.environ["TRIVET_ENDPOINTS"]], timeout=60, on_call=calls.append
        ) as client:
            client.get(self.name)
            client.touch(self.name)
            client.add(self.name)
            self.assertRaises(TrivetError, client.put, self.name, 1, if_revision=0)
            list(client.list(self.name))
            client.enqueue(self.name, 1)
            client.txn()
            client.lock(self.name, ttl=600).release()
            with client.watch(key=self.name) as watch:
                next(watch)
        expected = ["get", "touch", "add", "put", "list", "enqueue", "txn", "POST /v1/locks", "DELETE /v1/locks"]
        self.assertEqual([call.op for call in calls], expected)
        self.assertEqual({call.op: call.error.code for call in calls if call.error}, {"put": "precondition_failed"})
        self.assertGreater(calls[0].failed_attempts, 0)

    def test_names_a_query_and_its_index(self) -> None:
        calls: list[CallInfo] = []
        with Client(on_call=calls.append) as client:
            self.assertRaises(TrivetError, client.query_page, "no-such.index")
            client.get("v1/indexes/key")
        self.assertEqual([(call.op, call.index) for call in calls], [("query", "no-such.index"), ("get", None)])

    def test_reports_a_canceled_call(self) -> None:
        async def cancel() -> None:
            async with AsyncClient(on_call=calls.append) as tasks:
                task = asyncio.create_task(tasks.get(self.name))
                await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])

        calls: list[CallInfo] = []
        asyncio.run(cancel())
        self.assertEqual([(call.op, call.error.code) for call in calls], [("get", "aborted")])

    def test_a_faulty_hook_changes_no_call(self) -> None:
        self.assertRaises(TypeError, Client, on_call=asyncio.sleep)
        values = [RuntimeError, None, 7, f"00-{'0' * 32}-{'1' * 16}-01", f"00-{'1' * 32}-{'1' * 16}-01\r\nx: y"]
        hooks = {"on_call": mock.Mock(side_effect=RuntimeError), "traceparent": mock.Mock(side_effect=values)}
        with Client(timeout=60, **hooks) as client, requests() as sent, self.assertLogs("trivet", "ERROR"):
            self.assertEqual([client.add(self.name).value for _ in values], [1, 2, 3, 4, 5])
        self.assertNotIn(b"traceparent", b"".join(sent))

    def test_the_opentelemetry_recipe_continues_each_callers_trace_and_records_no_key(self) -> None:
        async def page(tasks: AsyncClient) -> None:
            with provider.get_tracer("test").start_as_current_span("page"):
                await tasks.get(self.name)

        async def pages() -> None:
            async with AsyncClient(timeout=60, **tracing.HOOKS) as tasks:
                await asyncio.gather(page(tasks), page(tasks), tasks.get("no parent"))

        provider, exporter = TracerProvider(), InMemorySpanExporter()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)
        with requests() as sent, Client(timeout=60, **tracing.HOOKS) as client:
            asyncio.run(pages())
            with provider.get_tracer("test").start_as_current_span("page"):
                self.assertRaises(TrivetError, client.put, self.name, 1, if_revision=1)
        parents = {span.context.span_id for span in exporter.get_finished_spans() if span.name == "page"}
        spans = [span for span in exporter.get_finished_spans() if span.name != "page"]
        self.assertEqual(
            [(span.name, span.status.is_ok) for span in spans], [("get", True), ("get", True), ("put", False)]
        )
        self.assertEqual({span.parent.span_id for span in spans}, parents)
        for span in spans:
            self.assertIn(
                b"traceparent: 00-%032x-%016x-" % (span.context.trace_id, span.parent.span_id), b"".join(sent)
            )
            self.assertNotIn(self.name, span.to_json())


class TestServerTest(ServiceTest):
    def setUp(self) -> None:
        super().setUp()
        temporary = tempfile.TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.directory = temporary.name

    def test_ignores_the_environment_and_leaves_nothing(self) -> None:
        variables = {"TMPDIR": self.directory, "TRIVET_TOKEN_FILE": "missing", "TRIVET_QUOTA": "wrong"}
        with mock.patch.dict(os.environ, variables), start_server() as server:
            server.client.put(self.name, 1)
            self.assertEqual(len(os.listdir(self.directory)), 1)
        self.assertEqual((os.listdir(self.directory), self.client.get(self.name)), ([], None))
        with mock.patch.dict(os.environ, PATH=self.directory):
            self.assertRaisesRegex(OSError, "PATH", start_server)

    def test_does_not_use_another_server_that_has_taken_its_port(self) -> None:
        with start_server() as other:
            taken = mock.MagicMock()
            taken.__enter__().getsockname.return_value = ("127.0.0.1", int(other.endpoint.rpartition(":")[2]))
            listeners = [taken, *(socket.create_server(("127.0.0.1", 0)) for _ in range(3))]
            with mock.patch("socket.create_server", side_effect=listeners), start_server() as server:
                server.client.put(self.name, 1)
                self.assertIsNone(other.client.get(self.name))

    def test_ends_with_a_test_process_that_is_killed(self) -> None:
        script = "import os, trivet.testing; print(trivet.testing.start_server().endpoint, flush=True); os.killpg(0, 9)"
        environment = {**os.environ, "TMPDIR": self.directory}
        killed = subprocess.run(
            [sys.executable, "-B", "-c", script],
            env=environment,
            capture_output=True,
            start_new_session=True,
            timeout=120,
        )
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        until(lambda: not os.listdir(self.directory))
        self.assertRaises(
            ConnectionError, socket.create_connection, ("127.0.0.1", int(killed.stdout.rpartition(b":")[2]))
        )

    def test_the_fixture_gives_each_test_an_empty_server_also_for_imported_clients_and_django(self) -> None:
        Path(self.directory, "conftest.py").write_text('pytest_plugins = ["trivet.testing"]')
        Path(self.directory, "test_it.py").write_text("""
import asyncio, os, pytest, trivet, trivet.testing
from trivet.django.cache import TrivetCache
from django.conf import settings
settings.configure(TRIVET={"endpoints": "https://127.0.0.1:1", "ca": "/missing", "timeout": 60})
usual = {"endpoints": os.environ["TRIVET_ENDPOINTS"], "certs": os.environ["TRIVET_CERTS"]}
imported, imported_async = trivet.Client(), trivet.AsyncClient(**usual)
other = trivet.testing.start_server()
key = os.environ["KEY"]

@pytest.fixture
def service():
    imported.add(key)

@pytest.mark.parametrize("run", [1, 2])
def test(service, trivet_server, run):
    assert asyncio.run(imported_async.add(key)).value == 2
    assert trivet.Client().add(key).value == 3
    assert trivet.Client(**usual).add(key).value == 4
    assert other.client.add(key).value == trivet.Client(other.endpoint).get(key).value == run
    assert TrivetCache("https://127.0.0.1:2" if run == 2 else "", {}).add("n", 1)
    assert len(list(trivet_server.client.list(""))) == 2
    assert len(trivet.django._clients._clients) == 1
""")
        command, environment = [sys.executable, "-B", "-m", "pytest", "-q"], {**os.environ, "PYTHONPATH": os.getcwd()}
        result = subprocess.run(
            command,
            cwd=self.directory,
            env=environment | {"KEY": self.name},
            capture_output=True,
            text=True,
            timeout=240,
        )
        self.assertIn("2 passed", result.stdout)
        self.assertIsNone(self.client.get(self.name))
