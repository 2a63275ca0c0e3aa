"""The choice of a member. These tests need no member."""

import contextlib
import itertools
import os
import random
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

from trivet import Client
from trivet._survey import Survey, shuffled

HOUR = 3600


class Ready(BaseHTTPRequestHandler):
    def do_GET(self):
        response = f"HTTP/1.1 200 \r\nContent-Length: 1\r\nConnection: close\r\n\r\n{self.server.letter}"
        with contextlib.suppress(ConnectionError):  # the client may have left
            self.wfile.write(response.encode())


class SurveyTest(unittest.TestCase):
    def setUp(self):
        self.now = 0
        clock = mock.patch("trivet._survey.monotonic", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)

    def member(self, letter):
        """Returns the endpoint of a server that responds to every request with the letter."""
        server = ThreadingHTTPServer(("127.0.0.1", 0), Ready)
        server.letter = letter
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def survey(self, milliseconds):
        """The members are their places in the client's order."""
        return Survey([0, 1, 2], lambda place: (ms := milliseconds(place)) and ms / 1000)

    def moves(self, survey, seconds, moved=lambda: None):
        """Makes a call every second, and returns the members to which the surveys move the client."""
        moves = []
        with mock.patch.object(threading.Thread, "start", threading.Thread.run):
            for _ in range(seconds):
                before = survey.current
                survey.start_if_due()
                self.now += 1
                if survey.current != before:
                    moves.append(survey.current)
                    moved()
        return moves

    def test_instances_that_seed_the_random_module_still_differ(self):
        self.addCleanup(random.seed)
        orders = set()
        for _ in range(200):
            random.seed(1)
            orders.add(tuple(shuffled("abc")))
        self.assertEqual(len(orders), 6)

    def test_moves_to_the_first_member_that_is_ready_and_near(self):
        for distances, moves in [
            ([0.3, 0.1, 0.2], []),
            ([1.2, 0.3, 0.2], [1]),
            ([1.2, 1.2, 0.2], [2]),
            ([33, 30, 31], []),
            ([1.2, None, 0.2], [2]),
            ([None, 0.2, 0.2], []),  # that is for the failover to decide
        ]:
            self.assertEqual(self.moves(self.survey(distances.__getitem__), 100), moves, distances)

    def test_noise_rarely_moves_a_client_whether_in_one_zone_or_in_three(self):
        source = random.Random(7)
        for noise in (0.1, 1, 5, 50):
            for distances in ([0.3, 0.2, 0.2], [1.2, 0.2, 1.2]):
                survey = self.survey(lambda place, d=distances, n=noise: d[place] + source.expovariate(1 / n))
                tolerated = 36 if distances[0] > 1 and noise > 0.1 else 2  # the noise hides the zones
                self.assertLessEqual(len(self.moves(survey, HOUR)), tolerated, (noise, distances))

    def test_returns_to_its_member_once_that_is_ready_again_and_leaves_one_that_has_become_distant(self):
        distances = [0.2, 0.2, 0.2]
        survey = self.survey(distances.__getitem__)
        self.moves(survey, 100)
        distances[0], survey.current = None, 1
        self.assertEqual(self.moves(survey, 100), [])
        distances[0] = 0.2
        self.assertEqual(self.moves(survey, 11), [0])
        distances[0] = 20
        self.assertEqual(self.moves(survey, 100), [1])

    def test_returns_ever_more_rarely_to_a_member_that_is_ready_but_fails_calls(self):
        survey = self.survey(lambda _: 0.2)
        survey.current = 1
        self.assertEqual(len(self.moves(survey, HOUR, lambda: setattr(survey, "current", 1))), 15)

    def test_a_failover_during_a_survey_wins(self):
        def milliseconds(place):
            survey.current = 2
            return [5, 0.2, 5][place]

        survey = self.survey(milliseconds)
        self.assertEqual(self.moves(survey, 5), [2])

    def test_a_client_keeps_its_member_if_no_thread_can_be_started(self):
        survey = self.survey([5, 0.2, 5].__getitem__)
        with mock.patch.object(threading.Thread, "start", side_effect=RuntimeError) as start:
            for self.now in (0, 2):
                survey.start_if_due()
        self.assertEqual((start.call_count, survey.current), (1, 0))

    # The clocks of the router and of the probes stand still, so only a survey can move the client back.
    @mock.patch("trivet._router.monotonic", lambda: 0)
    @mock.patch("trivet._attempt.monotonic", lambda: 0)
    def test_a_client_returns_to_a_member_that_was_not_ready_and_then_stays(self):
        restarting, endpoints = {0}, []

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                member = self.server.member
                status = 503 if member in restarting else 200
                self.wfile.write(f"HTTP/1.1 {status} \r\nContent-Length: 1\r\n\r\n{member}".encode())

        for member in (0, 1):
            server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
            server.member = member
            threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
            endpoints.append(f"http://127.0.0.1:{server.server_port}")
        with mock.patch("trivet._router.shuffled", list), Client(endpoints, timeout=60) as client:
            self.assertEqual({client.get_bytes("key") for _ in range(20)}, {b"1"})
            restarting.clear()
            self.now += 10
            self.assertIn(b"0", (client.get_bytes("key") for _ in range(5000)))
            self.assertEqual({client.get_bytes("key") for _ in range(20)}, {b"0"})

    @mock.patch("trivet._router.monotonic", lambda: 0)
    @mock.patch("trivet._connection.monotonic", lambda: 2e9)
    def test_a_probe_has_no_round_trip_if_the_clock_goes_back(self):
        """freezegun shows its clock to only some of a thread's functions, and may stop during a survey."""
        with Client([self.member("a")] * 2) as client:
            survey = client._api.process.transport.router._survey
            for began in (2e9, 0):
                times = itertools.chain([began], itertools.repeat(2e9))
                with self.subTest(began=began), mock.patch("trivet._attempt.monotonic", side_effect=times):
                    self.assertIsNone(survey._round_trip(survey.current))

    @mock.patch("trivet._router.monotonic", lambda: 0)
    @mock.patch("trivet._attempt.monotonic", lambda: 0)
    @mock.patch("trivet._router.shuffled", lambda endpoints: endpoints[::-1])
    @mock.patch.dict(os.environ, clear=True)
    def test_a_client_without_endpoints_stays_at_the_first_default_port(self):
        defaults = ",".join(self.member(name) for name in "ab")
        with mock.patch("trivet._config.DEFAULT_ENDPOINTS", defaults), Client() as client:
            with mock.patch.object(Survey, "start_if_due") as survey:
                self.assertEqual(client.get_bytes("key"), b"a")
            survey.assert_not_called()
