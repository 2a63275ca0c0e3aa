"""Concurrent calls share requests, and each behaves as it would alone. These tests need trivet in the PATH."""

import asyncio
import contextlib
import dataclasses
import http.client
import json
import math
import random
import re
import threading
import time
import unittest
import uuid
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from typing import Any
from unittest import mock

from tests.test_recovery import until
from trivet import AsyncClient, CallInfo, Client, Item, TrivetError
from trivet._attempt import Call
from trivet._batch import Batch, Entry
from trivet._gate import SLOTS, Gate, Ticket
from trivet._runtime import THREADS
from trivet._worker import Worker
from trivet.testing import start_server

Reply = tuple[int, dict[str, str], bytes]
Forward = Callable[..., Reply]
DEFERRAL = {
    "status": 429,
    "problem": {"status": 429, "code": "overloaded", "retryable": True, "outcome": "not_applied"},
}


def defer(batch: dict[str, Any], forward: Forward, deferred: Callable[[dict[str, Any]], bool]) -> Reply:
    """Forwards a batch, but defers the operations that the predicate selects."""
    choices = [deferred(op) for op in batch["ops"]]
    kept = [op for op, chosen in zip(batch["ops"], choices, strict=True) if not chosen]
    status, headers, body = forward(json.dumps(batch | {"ops": kept}).encode())
    if status != 200:
        return status, headers, body
    results = iter(json.loads(body)["results"])
    return 200, {}, json.dumps({"results": [DEFERRAL if chosen else next(results) for chosen in choices]}).encode()


def generate(r: random.Random, key: str, item: Item | None, lock: object) -> tuple[str, list[Any], dict[str, Any]]:
    """Returns a call on a key of its own: the method, its arguments and its options."""
    value = r.choice([None, {}, "", 'é"\n', [1.5], {"n": 2}, b"\xff", b"", "x" * 50_000])
    guard = r.choice([{}, {}, {}, {"guard": lock}, {"guard": SimpleNamespace(name="held", token=2**40)}])
    revision = item.mod_revision if item else 0
    condition = guard | r.choice([{}, {}, {"if_revision": revision}, {"if_revision": 1}])
    exists = {"key": key, "target": "version", "op": ">", "number": 0}
    bad_key = r.choice(["", key * 200])
    valid = [
        ("get", [key + r.choice(["", "", "\udcff"])], {}),
        ("get_many", [[key, f"{key}/missing"]], {}),
        ("put", [key, value], condition | r.choice([{}, {"ttl": 600}])),
        ("patch", [key, r.choice([{}, {"m": 1}])], condition),
        ("delete", [key], condition),
        ("add", [key, r.choice([1, -9])], guard | r.choice([{}, {"min": 0}, {"idempotency_key": key}])),
        ("txn", [], guard | {"if_": [exists], "then": [{"op": "add", "key": key, "delta": 1}]}),
        ("txn", [], r.choice([{}, {"then": [{"op": "get", "key": key}]}])),
        ("enqueue", [key, value], guard),
        ("update", [key, lambda old: len(str(old))], {}),
        ("query_page", [r.choice(["numbers", "missing"])], {"equal": [r.choice([1, 2])]}),
        ("add", [key], {"timeout": 0}),
    ]
    invalid = [
        ("put", [key, 1], {"ttl": 0}),
        ("put", [key, bytes(2**20 + 1)], {}),
        ("get", [bad_key], {}),
        ("put", [bad_key, 1], {}),
        ("add", [key], r.choice([{"max": math.nan}, {"max": "99"}, {"guard": "pool/0=1"}, {"guard": "x"}])),
        ("txn", [], {"then": [{"op": "misspelled", "key": key}]}),
    ]
    return r.choice(valid if r.randrange(40) else invalid)


def masked(value: Any) -> object:
    """Leaves out what differs between runs."""
    if isinstance(value, TrivetError):
        return value.code
    if dataclasses.is_dataclass(value):
        value = vars(value)
    if isinstance(value, dict):
        return {k: masked(v) for k, v in value.items() if not re.search("revision|remaining|^key|lease", k)}
    return [masked(each) for each in value] if isinstance(value, list) else value


class BatchTest(unittest.IsolatedAsyncioTestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.server = start_server()
        cls.addClassCleanup(cls.server.stop)
        cls.direct = Client(cls.server.endpoint, token="", timeout=60)
        cls.addClassCleanup(cls.direct.close)
        cls.lock = cls.direct.lock("held", ttl=600)
        cls.addClassCleanup(cls.lock.release)
        cls.direct.create_index("numbers", prefix="indexed/", fields=[{"field": "/n", "type": "decimal"}])
        cls.direct.put("indexed/1", {"n": 1})

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.key = str(uuid.uuid4())

    def proxy(
        self,
        on_batch: Callable[[dict[str, Any], Forward], Reply | None],
        on_other: Callable[[BaseHTTPRequestHandler, Forward], Reply] = lambda _, forward: forward(),
    ) -> str:
        """The functions get each request, and return the response, or None to drop the connection."""
        member = self.server.endpoint.removeprefix("http://")

        class Handler(BaseHTTPRequestHandler):
            protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

            def serve(self) -> None:
                sent = self.rfile.read(int(self.headers.get("content-length", 0)))

                def forward(body: bytes = sent) -> Reply:
                    with contextlib.closing(http.client.HTTPConnection(member)) as connection:
                        headers = {name: value for name, value in self.headers.items() if name != "content-length"}
                        with contextlib.suppress(OSError):  # a member refuses a large body without reading it
                            connection.request(self.command, self.path, body, headers)
                        response = connection.getresponse()
                        own = {name: value for name, value in response.getheaders() if name.startswith("Trivet")}
                        return response.status, own, response.read()

                batched = self.path.startswith("/v1/batch")
                reply = on_batch(json.loads(sent), forward) if batched else on_other(self, forward)
                self.close_connection = not reply
                if reply:
                    self.send_response_only(reply[0])
                    for name, value in (*reply[1].items(), ("Content-Length", str(len(reply[2])))):
                        self.send_header(name, value)
                    self.end_headers()
                    self.wfile.write(reply[2])

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve

        class Server(ThreadingHTTPServer):
            request_queue_size = 256

            def handle_error(self, *_: object) -> None:
                """Clients close connections at any time."""

        proxy = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return f"http://127.0.0.1:{proxy.server_port}"

    def client(self, on_batch: Callable[[dict[str, Any], Forward], Reply | None], **options: Any) -> AsyncClient:
        client = AsyncClient(self.proxy(on_batch), token="", timeout=60, **options)
        self.addAsyncCleanup(client.close)
        return client

    async def run_calls(self, seed: int, start: Callable[..., Awaitable[object]], together: bool) -> list[object]:
        """Returns what each call of a seed has returned and stored."""
        r, prefix, direct = random.Random(seed), uuid.uuid4(), self.direct
        keys = [f"{prefix}-{i}" for i in range(120)]
        for key in keys:
            if initial := r.choice([None, 5, 5, {"n": 1}]):
                direct.put(key, initial, ttl=r.choice([None, 600]))
        calls = [generate(r, key, item, self.lock) for key, item in zip(keys, direct.get_many(keys), strict=True)]
        results: list[object] = []
        for group in [calls] if together else [[call] for call in calls]:
            results += await asyncio.gather(*(start(*call) for call in group), return_exceptions=True)
        states: list[object] = []
        for key, (method, *_), result, item in zip(keys, calls, results, direct.get_many(keys), strict=True):
            jobs = method == "enqueue" and len(list(direct.list(f"queues/{key}/")))
            result = type(result) if method == "enqueue" else masked(result)
            states.append((method, result, masked(item), bool(item and item.remaining), jobs))
        return states

    async def test_generated_calls_end_together_as_they_do_alone_despite_faults(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply | None:
            sizes.append(len(batch["ops"]))
            fault = r.randrange(seed) if len(sizes) < 8 else 0
            if fault == 2:
                return defer(batch, forward, lambda _: r.randrange(3) == 0)
            reply = forward()
            return {0: reply, 1: None, 3: (200, {}, b"not JSON")}[fault]

        def on(client: Any) -> Callable[..., Awaitable[object]]:
            if isinstance(client, AsyncClient):
                return lambda method, arguments, options: getattr(client, method)(*arguments, **options)
            return lambda method, arguments, options: asyncio.wrap_future(
                threads.submit(getattr(client, method), *arguments, **options)
            )

        with ThreadPoolExecutor(40) as threads:
            for seed in range(1, 5):
                r, alone = random.Random(seed), await self.run_calls(seed, on(self.direct), False)
                # Threads share a batch only while there are as many calls as slots.
                with Client(self.proxy(on_batch), token="", timeout=60) as blocking:
                    for client, slots in ((self.client(on_batch), SLOTS), (blocking, 2)):
                        sizes: list[int] = []
                        with mock.patch("trivet._gate.SLOTS", slots):
                            together = await self.run_calls(seed, on(client), True)
                        for i, states in enumerate(zip(together, alone, strict=True)):
                            self.assertEqual(*states, f"call {i} of seed {seed}")
                        self.assertGreater(max(sizes), 1)

    @mock.patch("trivet._gate.SLOTS", 2)
    @mock.patch("trivet._router.Router.stalled", lambda *_: False)
    def test_threads_go_on_batching_until_their_calls_are_fewer_than_the_slots(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            sizes.append(len(batch["ops"]))
            if len(sizes) == 1:
                over.wait(60)
            return forward()

        sizes, over, tickets = list[int](), threading.Event(), [Ticket(time.monotonic(), 60) for _ in range(2)]
        with Client(self.proxy(on_batch), token="", timeout=60) as client, ThreadPoolExecutor(3) as threads:
            self.addCleanup(over.set)
            client.get(self.key)
            gate, batcher = client._api.process.reads.current(), client._api.process.batchers["reads"]
            for ticket in tickets:
                gate.enter(ticket)
            calls = []
            for count in (1, 2, 3):
                calls.append(threads.submit(client.get, self.key))
                until(lambda n=count: [sender.batch.places for sender in batcher._open.values()] == [n])
            for ticket in tickets:
                gate.leave(ticket)
            until(lambda: sizes)
            client.get(self.key)  # it finds a free slot
            over.set()
            self.assertEqual([call.result() for call in calls], [None] * 3)
            client.get(self.key)
        self.assertEqual(sizes, [3, 1])

    def test_the_turn_of_threads_ends_when_all_callers_of_the_last_batch_have_run(self) -> None:
        batch, resumed = Batch(0, json.loads), mock.Mock()
        entries = [Entry(Call("GET", "/"), b"", Ticket(0, 60), mock.Mock()) for _ in range(2)]
        for entry in entries:
            batch.join(entry)
        batch.disband()
        batch.ring_when_resumed(resumed)
        for entry in entries:
            self.assertEqual((batch.is_resuming(), resumed.ring.call_count), (True, 0))
            batch.give_up(entry)
        self.assertEqual((batch.is_resuming(), resumed.ring.call_count), (False, 1))

    async def test_a_call_that_is_deferred_canceled_or_out_of_time_leaves_the_others_alone(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            sizes.append(len(batch["ops"]))
            return defer(batch, forward, lambda op: op["key"] != key and sizes[-1] > 1)

        key, sizes, reports = self.key, list[int](), list[CallInfo]()
        client = self.client(on_batch, on_call=reports.append)
        calls = [client.add(f"{key}/canceled"), client.add(key), client.add(f"{key}/expired", timeout=2)]
        canceled, quick, expired, patient = map(asyncio.create_task, [*calls, client.add(f"{key}/patient")])
        self.assertEqual((await quick).value, 1)
        canceled.cancel()
        with self.assertRaisesRegex(TrivetError, "^unavailable.*the last error was overloaded"):
            await expired
        self.assertEqual((await patient).value, 1)
        self.assertEqual(self.direct.get_many([f"{key}/canceled", f"{key}/expired"]), [None, None])
        self.assertEqual((sizes[0], sizes[-1], reports[-1].failed_attempts > 0), (4, 1, True))
        reported = [(call.op, call.error and call.error.code) for call in reports]
        self.assertEqual(reported, [("add", None), ("add", "aborted"), ("add", "unavailable"), ("add", None)])

    async def test_a_caller_that_is_canceled_at_any_step_leaves_the_others_alone_and_no_slot_taken(self) -> None:
        client = self.client(lambda _, forward: forward())
        for steps in range(10):
            for victims in (slice(1), slice(1, 3), slice(3)):
                calls = [asyncio.create_task(client.add(f"{self.key}/{steps}")) for _ in range(3)]
                for _ in range(steps):
                    await asyncio.sleep(0)
                for call in calls[victims]:
                    call.cancel()
                for result in await asyncio.gather(*calls, return_exceptions=True):
                    self.assertNotIsInstance(result, Exception)
        await client.close()
        self.assertEqual((client._api.process.writes.current()._inside, client._api.process.pending), ({}, set()))

    async def test_a_write_that_times_out_after_its_batch_was_sent_has_an_unknown_outcome(self) -> None:
        over = threading.Event()
        client = self.client(lambda _, forward: forward() if over.wait(60) else None)
        await asyncio.gather(client.touch(self.key), client.get(self.key))  # opens a session and a connection
        short, patient = map(asyncio.create_task, [client.add(self.key, timeout=2), client.add(self.key)])
        with self.assertRaisesRegex(TrivetError, "^unavailable.*may have been applied"):
            await short
        over.set()
        await patient

    async def test_a_write_whose_time_ran_out_in_a_stall_is_not_in_the_next_attempt(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            sizes.append(size := len(batch["ops"]))
            return defer(batch, forward, lambda _: size > 1 and len(sizes) < 5)

        sizes, client = list[int](), self.client(on_batch)
        with mock.patch("trivet._batch.monotonic", lambda: time.monotonic() + 30 * bool(sizes)):
            calls = [client.add(self.key, timeout=30), client.add(self.key)]
            expired, _ = await asyncio.gather(*calls, return_exceptions=True)
        self.assertIsInstance(expired, TrivetError)
        self.assertEqual(self.direct.get(self.key).value, 1)

    async def test_the_writes_of_a_batch_fail_if_its_session_has_expired_and_later_ones_get_another(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            if first.acquire(blocking=False):
                self.direct.request("DELETE", f"/v1/sessions/{batch['session']}", repeatable=True)
                ended.set()
            ended.wait(60)
            return forward()

        first, ended, client = threading.Lock(), threading.Event(), self.client(on_batch)
        errors = await asyncio.gather(client.add(self.key), client.add(self.key), return_exceptions=True)
        self.assertEqual([(error.code, error.outcome) for error in errors], [("session_expired", "unknown")] * 2)
        await asyncio.gather(client.add(self.key), client.add(self.key))
        self.assertEqual(self.direct.get(self.key).value, 2)

    async def test_only_calls_whose_trace_is_not_sampled_share_a_request(self) -> None:
        on_batch, flags = mock.Mock(side_effect=lambda _, forward: forward()), ["00", "01", "00", "01"]
        client = self.client(on_batch, traceparent=lambda: f"00-{'a' * 32}-{'b' * 16}-{flags.pop()}")
        await asyncio.gather(*map(client.get, "abcd"))
        self.assertEqual([op["key"] for op in on_batch.call_args.args[0]["ops"]], ["b", "d"])

    async def test_batches_shrink_for_large_values_and_a_slow_cluster_and_grow_again(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            if batch["ops"][0]["key"] == current:  # a rival attempt of an earlier burst can arrive late
                sizes.append(len(batch["ops"]))
            return forward()

        async def burst(key: str) -> int:
            nonlocal current
            current = key
            sizes.clear()
            await asyncio.gather(*(client.get(key) for _ in range(32)))
            return max(sizes, default=1)

        current, sizes, client = "", list[int](), self.client(on_batch)
        for key in ("large", "large/next"):
            self.direct.put(key, "x" * 50_000)
        for key, delay in (("large", 0), ("missing", 1)):
            while await burst("missing") < 28:  # the first calls may go alone
                pass
            with mock.patch("trivet._batcher.monotonic", lambda d=delay: time.monotonic() + d * len(sizes)):
                await burst(key)
            self.assertLessEqual(await burst(f"{key}/next"), 16, key)

    @mock.patch("trivet._batcher.monotonic", lambda: 0.0)  # a slow request would also shrink the batches
    async def test_reads_stop_sharing_batches_while_their_results_are_too_large_for_one(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            batched.add(batch["ops"][0]["key"])
            return forward()

        batched, client = set[str](), self.client(on_batch)
        self.direct.put("too large", "x" * 100_000)
        await client.get("too large")
        await asyncio.gather(client.get("missing"), client.get("missing"))
        self.assertIn("missing", batched, "one large result does not end the batching")
        for _ in range(2):
            await client.get("too large")
        await asyncio.gather(*(client.get("too large") for _ in range(4)))
        self.assertNotIn("too large", batched)

    async def test_no_failure_of_the_batch_that_acknowledges_and_receives_costs_a_job_or_an_attempt(self) -> None:
        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply | None:
            kinds.add(tuple(op["op"] for op in batch["ops"]))
            if (fault := r.randrange(6)) == 0:
                return defer(batch, forward, lambda _: r.randrange(2) == 0)
            reply = forward()
            return None if fault == 1 else (200, {}, b"not from a member") if fault == 2 else reply

        def handle(job: Any) -> None:
            if not tasks:
                polled.wait()  # while the poll that started a thread lasts, its acknowledgment goes alone
            seen.append((job.value, job.attempt))
            if len(seen) >= 25:
                stop.set()

        async def poll(worker: Worker, original: Any = Worker._poll) -> bool:
            try:
                return await original(worker)
            finally:
                polled.set()

        polled = threading.Event()
        patch = mock.patch.object(Worker, "_poll", poll)
        patch.start()
        self.addCleanup(patch.stop)
        for tasks in (False, True):
            for options in ({}, {"concurrency": 4}, {"ordered": True}):
                r, queue, stop, kinds, seen = random.Random(7), str(uuid.uuid4()), threading.Event(), set(), []
                polled.clear()
                for i in range(30):
                    self.direct.enqueue(queue, i)
                if tasks:
                    await self.client(on_batch).work(queue, handle, stop=stop, visibility=3600, **options)
                else:
                    with Client(self.proxy(on_batch), token="", timeout=60) as client:
                        client.work(queue, handle, stop=stop, visibility=3600, **options)
                rest = self.direct.request("POST", f"/v1/queues/{queue}/receive?values=json", body={"limit": 100})
                seen += [(job["json"], job["attempt"]) for job in rest["jobs"]]
                self.assertEqual(sorted(seen) if "concurrency" in options else seen, [(i, 1) for i in range(30)])
                self.assertIn(("txn", "receive"), kinds)

    # A receive whose rival is in flight may have been applied, so the worker would have to repeat it.
    @mock.patch("trivet._router.Router.stalled", lambda *_: False)
    def test_a_worker_polls_for_its_next_job_if_the_cluster_has_no_room_for_the_result_of_a_receive(self) -> None:
        def refuses() -> bool:
            """The room returns in the end, so that a worker which waits for it fails this test without hanging."""
            nonlocal refusals
            refusals += 1
            return refusals < 8

        def on_batch(batch: dict[str, Any], forward: Forward) -> Reply:
            if batches:
                return defer(batch, forward, lambda op: op["op"] == "receive" and refuses())
            return 413, {}, b'{"code":"too_large","outcome":"not_applied"}'

        def on_other(request: BaseHTTPRequestHandler, forward: Forward) -> Reply:
            if "/receive" in request.path and "trivet-session" in request.headers and refuses():
                return 429, {}, json.dumps(DEFERRAL["problem"]).encode()
            return forward()

        def handle(job: Any) -> None:
            seen.append((job.value, job.attempt))
            if len(seen) == 3:
                stop.set()

        for batches in (True, False):
            queue, stop, seen, refusals = str(uuid.uuid4()), threading.Event(), [], 0
            for i in range(3):
                self.direct.enqueue(queue, i)
            with Client(self.proxy(on_batch, on_other), token="", timeout=60) as client:
                client.work(queue, handle, stop=stop, visibility=3600)
            self.assertEqual(seen, [(0, 1), (1, 1), (2, 1)])
            self.assertLess(refusals, 8, batches)


class StallTest(unittest.TestCase):
    def test_the_queue_serves_its_oldest_calls_although_busy_callers_keep_it_full(self) -> None:
        gate, tickets, now = Gate(THREADS), [Ticket(0, 1000) for _ in range(SLOTS + 100)], 0
        with mock.patch("trivet._gate.monotonic", lambda: now), mock.patch("trivet._gate.LONGEST_TURN", math.inf):
            for ticket in tickets:
                gate.enter(ticket)
            for now in range(550, 850):
                gate.enter(Ticket(now, 1000))
                gate.leave(next(iter(gate._inside)))
        self.assertTrue(all(ticket.admitted for ticket in tickets[SLOTS:]))
