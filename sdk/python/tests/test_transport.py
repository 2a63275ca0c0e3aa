"""Parsing, the queue, threads and clones. These tests need the member of test_client.py."""

import copy
import itertools
import os
import socket
import sys
import threading
import time
import unittest
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

from trivet import Client, TrivetError
from trivet._attempt import Call
from trivet._endpoint import Endpoint
from trivet._gate import LONGEST_TURN, SLOTS, Gate, Ticket
from trivet._http import H11Response, new_response
from trivet._outcome import Outcome
from trivet._renewal import keep_alive
from trivet._router import _Readiness
from trivet._runtime import THREADS, run
from trivet._timeline import Timeline


class ParserTest(unittest.TestCase):
    def test_both_parsers_frame_responses_however_they_are_split(self) -> None:
        sized = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"
        cases = [
            ("GET", sized + b"ab", b"ab", True),
            ("HEAD", sized, b"", True),
            ("GET", b"HTTP/1.1 103 Early Hints\r\n\r\n" + sized + b"ab", b"ab", True),
            ("GET", b"HTTP/1.1 304 Not Modified\r\n\r\n", b"", True),
            ("GET", b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n\r\n", b"ab", True),
            ("GET", b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nab", b"ab", False),
            ("GET", b"HTTP/1.0 200 OK\r\n\r\nab", b"ab", False),
        ]
        for kind, (method, text, content, reusable) in itertools.product({new_response, H11Response}, cases):
            for cut in range(1, len(text)):
                whole, truncated = kind(method), kind(method)
                for data in (text[:cut], text[cut:], b""):
                    if not whole.complete:
                        whole.feed(data)
                self.assertEqual((whole.complete, whole.content, whole.reusable), (True, content, reusable), (kind, text))
                truncated.feed(text[:cut])
                if reusable:
                    self.assertRaises(ConnectionError, truncated.feed, b"")

    def test_both_parsers_put_header_names_in_lower_case(self) -> None:
        for kind in {new_response, H11Response}:
            response = kind("GET")
            response.feed(b"HTTP/1.1 200 OK\r\nTrivet-Node: N1\r\nCONTENT-length: 0\r\n\r\n")
            self.assertEqual(response.headers, {b"trivet-node": b"N1", b"content-length": b"0"})


class TimelineTest(unittest.TestCase):
    def test_a_lower_revision_never_replaces_one_that_another_thread_notes_at_any_point(self) -> None:
        def switch(*_: object) -> None:
            if next(steps) == step:
                timeline.saw(b"a", 9)

        for step in itertools.count():
            timeline, steps = Timeline(), itertools.count()
            timeline.accepts(b"a", {b"trivet-revision": b"1"})
            sys.setprofile(switch)
            timeline.saw(b"a", 5)
            sys.setprofile(None)
            if next(steps) <= step:
                break
            self.assertEqual(timeline.revision, 9, step)

    def test_a_watch_of_the_former_cluster_does_not_raise_the_revision_of_its_successor(self) -> None:
        timeline = Timeline()
        timeline.accepts(b"a", {b"trivet-revision": b"900"})
        timeline.accepts(b"b", {b"trivet-revision": b"5", b"trivet-recovered-from": b"a"})
        timeline.saw(b"a", 901)
        self.assertEqual(timeline.revision, 5)

    def test_notes_the_revision_behind_a_proxy_that_hides_the_cluster(self) -> None:
        timeline = Timeline()
        timeline.accepts(None, {b"trivet-revision": b"7"})
        self.assertEqual((timeline.id, timeline.revision), (b"", 7))


class OutcomeTest(unittest.TestCase):
    def test_a_write_is_unknown_while_any_attempt_may_have_been_applied(self) -> None:
        problems = {
            "refused": {"outcome": "not_applied"},  # the connection
            "lost": {"outcome": "unknown"},  # the response
            "no_leader": {"status": 503, "outcome": "not_applied"},
            "denied": {"status": 403, "outcome": "not_applied"},
            "conflict": {"status": 412, "outcome": "not_applied"},
            "proxy_404": {"status": 404, "outcome": "unknown"},
        }
        calls = {
            "read": Call("GET", "/"),
            "session": Call("PUT", "/", {"trivet-session": "1"}, write=True),
            "key": Call("PUT", "/", {"idempotency-key": "1"}, write=True),
            "anonymous": Call("PUT", "/", write=True),
        }
        for events, identified, anonymous in [
            ("deadline", "not_applied", "not_applied"),
            ("connecting deadline", "not_applied", "not_applied"),
            ("refused no_leader deadline", "not_applied", "not_applied"),
            ("denied", "not_applied", "not_applied"),
            ("conflict", "not_applied", "not_applied"),
            ("sent deadline", "unknown", "unknown"),
            ("lost refused no_leader deadline", "unknown", "unknown"),
            ("sent connecting deadline", "unknown", "unknown"),
            ("lost denied", "unknown", "unknown"),
            ("sent denied", "unknown", "unknown"),
            ("proxy_404", "unknown", "unknown"),
            ("lost conflict", "not_applied", "unknown"),
            ("sent conflict", "not_applied", "unknown"),
        ]:
            for kind, call in calls.items():
                outcome = Outcome(call)
                for event in events.split():
                    if event in problems:
                        outcome.failed(problems[event])
                    elif event != "deadline":
                        outcome.unanswered(sent=event == "sent")
                expected = {"read": "not_applied", "anonymous": anonymous}.get(kind, identified)
                self.assertEqual(outcome.decide(problems.get(event, {})), expected, (events, kind))


class ReadinessTest(unittest.TestCase):
    def test_a_member_whose_slow_responses_have_raised_the_patience_still_has_one_second_to_answer_a_probe(self) -> None:
        probe = mock.Mock(result=None)
        with mock.patch("trivet._router.monotonic", side_effect=itertools.count(0, 0.6)), mock.patch("trivet._router.Attempt", return_value=probe):
            readiness = _Readiness(mock.Mock(stopping=False))
            probe.silence = 0.9
            self.assertTrue(readiness.check(patience=4))
            probe.silence = 1.1
            self.assertFalse(readiness.check(patience=4))
            probe.result = H11Response("GET")
            self.assertTrue(readiness.check(patience=4))


@mock.patch("trivet._router.shuffled", list)
@mock.patch("trivet._survey.monotonic", lambda: 0)
class ClosingTest(unittest.TestCase):
    def served(self, closes, proxied=False):
        """Makes 200 calls to two mock members that stay ready, and returns how many each served. No rival or later probe moves the client."""
        calls, endpoints = [0, 0], []

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                member = self.server.member
                calls[member] += self.path != "/readyz"
                self.send_response_only(200)
                self.send_header("Content-Length", "0")
                if closes(member, calls[member]):
                    self.send_header("Connection", "close")
                    if not proxied:
                        self.send_header("Trivet-Stopping", "true")
                self.end_headers()

        for member in (0, 1):
            server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
            server.member = member
            threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
            endpoints.append(f"http://127.0.0.1:{server.server_port}")
        with mock.patch("trivet._router.monotonic", return_value=0), Client(endpoints, timeout=60) as client:
            for _ in range(200):
                client.get_bytes("key")
        return calls

    def test_leaves_a_member_that_begins_to_close_its_connections_without_waiting_for_its_probe(self):
        self.assertEqual(self.served(lambda member, n: member == 0 and n > 20), [21, 179])

    def test_stays_behind_a_proxy_that_closes_every_connection_or_some_in_a_row(self):
        for closes in (lambda member, n: True, lambda member, n: n % 10 < 3):
            self.assertEqual(self.served(closes, proxied=True), [200, 0])


class GateTest(unittest.TestCase):
    def setUp(self) -> None:
        self.now, self.gate = 0.0, Gate(THREADS)
        clock = mock.patch("trivet._gate.monotonic", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)

    def test_at_twice_the_capacity_every_call_that_is_sent_ends_in_time(self) -> None:
        queued: list[Ticket] = []
        sent: list[Ticket] = []
        for step in range(50):  # a call takes one step, of the eight that it has
            self.now = step / 8
            for ticket in sent + [t for t in queued if self.now - t.began >= 1]:
                self.gate.leave(ticket)
            queued = [t for t in queued if self.now - t.began < 1]
            sent, queued = [t for t in queued if t.may_send()], [t for t in queued if not t.admitted]
            for ticket in (Ticket(self.now, 1) for _ in range(2 * SLOTS)):
                (queued if self.gate.enter(ticket) else sent).append(ticket)
            self.assertEqual(len(sent), SLOTS)
            self.assertLessEqual(max(self.now - t.began for t in sent), 0.5)

    def test_the_newest_call_goes_first_if_callers_have_deadlines_of_their_own(self) -> None:
        for canceled, later, newest_first in ((False, 0, False), (True, 0, True), (True, 0.6, False)):
            self.now, gate, tickets = 0, Gate(THREADS), [Ticket(0, 60) for _ in range(SLOTS + 3)]
            for ticket in tickets:
                gate.enter(ticket)
            self.now = 0.5
            gate.leave(tickets.pop(), canceled)
            self.now += later
            gate.leave(tickets[0])
            self.assertEqual([t for t in tickets if t.admitted], [tickets[SLOTS + newest_first]])

    def test_long_calls_give_up_their_slots(self) -> None:
        tickets = [Ticket(0, 60) for _ in range(SLOTS + 1)]
        self.assertEqual(list(map(self.gate.enter, tickets)).count(None), SLOTS)
        self.now = LONGEST_TURN + 1
        self.gate.admit()
        self.assertTrue(tickets[-1].admitted)

    def test_an_outage_does_not_admit_the_whole_queue(self) -> None:
        tickets = [Ticket(0, 3600) for _ in range(1000)]
        for ticket in tickets:
            self.gate.enter(ticket)
        for self.now in range(100):
            self.gate.admit()
        admitted = sum(t.admitted for t in tickets)
        self.assertLess(admitted, 200)
        self.gate.leave(tickets[0])
        self.assertEqual(sum(t.admitted for t in tickets), admitted + 1)


class ResolverTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = Client("http://localhost:1")
        self.addCleanup(self.client.close)

    def test_a_holder_learns_of_its_loss_while_a_lookup_hangs(self) -> None:
        lost, healed = threading.Event(), threading.Event()
        self.addCleanup(healed.set)

        def hang(*_: object, **__: object) -> None:
            healed.wait()
            raise socket.gaierror

        async def renew(timeout: float) -> None:
            await self.client._api.send("PUT", "/v1/locks/l", repeatable=True, urgent=True, timeout=timeout, stop=lost.is_set)

        with mock.patch("socket.getaddrinfo", hang):
            run(keep_alive(THREADS, 2, time.monotonic(), renew, lost, lost.set, lambda _: lost.set()))
            self.assertTrue(lost.wait(30))

    def test_a_lookup_that_timed_out_is_soon_repeated_without_blocking(self) -> None:
        now, threads = 0, []

        def lookup(*_: object, **__: object) -> list[tuple[object, ...]]:
            nonlocal now
            threads.append(threading.current_thread())
            if len(threads) > 1:
                return [(socket.AF_INET, 0, 0, "", ("127.0.0.1", 1))]
            now += 20
            raise socket.gaierror

        endpoint = Endpoint("http://localhost:1", self.client._api.config, THREADS)
        with mock.patch("socket.getaddrinfo", lookup), mock.patch("trivet._endpoint.monotonic", lambda: now):
            self.assertRaises(OSError, list, endpoint.addresses())
            now += 2
            for _ in endpoint.addresses():
                time.sleep(0)
        self.assertEqual([thread is threading.current_thread() for thread in threads], [True, False])


class OutageTest(unittest.TestCase):
    def test_a_part_of_a_wait_is_not_continued_if_only_a_hung_member_has_received_it(self) -> None:
        healed = threading.Event()

        class Member(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                if next(requests) < 3:  # members without a leader come first
                    self.wfile.write(b"HTTP/1.0 503 No leader\r\n\r\n")
                else:
                    healed.wait()

            do_POST = do_GET

        server = ThreadingHTTPServer(("127.0.0.1", 0), Member)
        threading.Thread(target=server.serve_forever).start()
        for cleanup in (server.server_close, server.shutdown, healed.set):
            self.addCleanup(cleanup)
        for bases in ("a", "ab"):
            requests = itertools.count()
            with self.subTest(endpoints=len(bases)), Client([f"http://127.0.0.1:{server.server_port}/{base}" for base in bases]) as client:
                part = client._api.send("POST", "/v1/locks/l", repeatable=True, wait=3, timeout=0, continued_at=0)
                self.assertRaisesRegex(TrivetError, "^unavailable", run, part)


class ProcessTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)

    @mock.patch("trivet._router.shuffled", list)
    def test_calls_and_watches_need_no_thread_and_a_lock_without_one_is_released(self) -> None:
        endpoints = ["https://localhost:1", os.environ["TRIVET_ENDPOINTS"]]
        with mock.patch.object(threading.Thread, "start", side_effect=RuntimeError), Client(endpoints, timeout=60) as client:
            client.put(self.name, 1)
            with client.watch(key=self.name) as watch:
                self.assertEqual(next(watch).items, [client.get(self.name)])
            self.assertRaises(RuntimeError, client.lock, self.name, ttl=600)
            self.assertIsNone(client.request("GET", f"/v1/locks/{self.name}")["holder"])

    def test_a_lock_is_lost_if_its_renewals_end(self) -> None:
        failed = threading.Event()
        with (
            self.assertRaisesRegex(TrivetError, "^lock_lost"),
            mock.patch("threading.excepthook", lambda _: failed.set()),
            self.client.lock(self.name, ttl=3) as lock,
            mock.patch.object(self.client._api, "send", side_effect=MemoryError),
        ):
            self.assertTrue(failed.wait(60) and lock.lost.is_set())

    def test_a_clone_never_takes_the_result_of_the_original(self) -> None:
        sessions, refusals = self.client._api.process.sessions, set()
        with mock.patch("time.time", return_value=0):  # the worst case: the clones' clocks agree
            for _ in range(40):
                self.client.add(self.name)
                snapshot = copy.copy(sessions[-1])
                original = self.client.add(self.name).value
                sessions[-1] = snapshot
                try:
                    self.assertEqual(self.client.add(self.name).value, original + 1)
                except TrivetError as error:
                    refusals.add((error.code, error.outcome))
        self.assertEqual(refusals, {("session_expired", "unknown")})
