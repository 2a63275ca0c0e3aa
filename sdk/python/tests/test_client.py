"""These tests need a secured member: `make sdk-check` starts one, and sets TRIVET_CERTS."""

import contextlib
import json
import logging
import math
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from decimal import Decimal
from pathlib import Path

from examples import signup
from trivet import Client, TrivetError
from trivet._http import Response

client = Client(timeout=60)
logging.getLogger("trivet").setLevel(logging.ERROR)


def until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.02)


class ClientTest(unittest.TestCase):
    def setUp(self):
        self.name = str(uuid.uuid4())

    @contextlib.contextmanager
    def fails(self, code):
        with self.assertRaises(TrivetError) as caught:
            yield
        self.assertEqual((caught.exception.code, caught.exception.outcome), (code, "not_applied"))

    @contextlib.contextmanager
    def worker(self, handler, **options):
        stop = threading.Event()
        with ThreadPoolExecutor() as threads:
            working = threads.submit(client.work, self.name, handler, stop=stop, **options)
            try:
                yield
            finally:
                stop.set()
                working.result()

    def status(self):
        return client.request("GET", f"/v1/queues/{self.name}")

    def drain(self):
        until(lambda: not any(map(self.status().get, ("ready", "in_flight", "delayed", "blocked"))))

    def test_keeps_a_key_that_is_not_utf8_intact(self):
        client.put(key := f"{self.name}\udcff", 1)
        self.assertEqual([item.key for item in (client.get(key), *client.list(key))], [key, key])

    def test_refuses_what_it_cannot_store(self):
        for value in (math.nan, {1, 2}, datetime(2030, 1, 1)):
            self.assertRaises((TypeError, ValueError), client.put, self.name, value)
        self.assertRaises(TypeError, client.get, None)
        with self.fails("bad_key"):
            client.delete("")
        self.assertRaisesRegex(TrivetError, "too_large", client.put, self.name, bytes(2**20 + 1))
        self.assertIsNone(client.get(self.name))

        async def coroutine(job):
            pass

        self.assertRaises(TypeError, client.work, "q", coroutine)  # its jobs would be acknowledged without running

    def test_completes_concurrent_writes_whose_responses_exceed_the_space_of_a_session(self):
        ops = [{"op": "add", "key": self.name, "delta": 1}, {"op": "get", "key": f"{self.name}/large"}]
        client.put(f"{self.name}/large", b"x" * 2**20)
        with Client(timeout=60) as own, ThreadPoolExecutor(24) as threads:
            list(threads.map(lambda _: own.txn(then=ops).revision, range(24)))
        self.assertEqual(client.get(self.name).value, 24)

    def test_reads_an_integer_with_more_digits_than_python_converts(self):
        digits, values = "9" * 5000, []
        client.put(self.name, digits.encode())
        client.enqueue(self.name, digits.encode())
        with client.watch(key=self.name) as watch:
            values += [item.value for item in (client.get(self.name), *client.list(self.name), *next(watch).items)]
        with self.worker(lambda job: values.append(job.value)):
            self.drain()
        self.assertEqual(values, [Decimal(digits)] * 4)

    def test_another_thread_can_close_a_watch(self):
        with client.watch(prefix=self.name) as watch:
            next(watch)
            threading.Timer(0.1, watch.close).start()
            self.assertEqual(list(watch), [])

    def test_holds_a_group_for_a_running_handler_after_the_next_job_was_lost_before_its_start(self):
        ids, events, stop = ["last", "lost", "first"], [], threading.Event()

        def respond(body: object, raw: bool) -> object:
            response = Response("POST")
            response.chunks.append(json.dumps(body).encode())
            return response if raw else body

        async def send(_, path, *__, raw=False, **___):
            if path.endswith("/lost/extend"):
                raise TrivetError({"code": "job_lost"})
            if path.endswith("/last/extend"):
                events.append("renewed")
            if path.endswith("/last/nack"):
                ids.append("last")
            if not path.endswith("/receive"):
                return respond({"succeeded": True, "revision": 1, "results": []}, raw)
            time.sleep(1.1 if ids[-1:] == ["lost"] else 0.1)  # late enough to be renewed before its start
            return respond({"jobs": [{"id": ids.pop(), "receipt": "r", "attempt": 1, "group": "a"}] if ids else []}, raw)

        def handle(job):
            until(lambda: job.id != "first" or events)
            events.append(job.id)
            if job.id == "last":
                stop.set()

        with Client() as scripted:
            scripted._api.json = send
            scripted.work("q", handle, stop=stop, concurrency=3, visibility=3, job_timeout=600, grace=600, max_backoff=1)
        self.assertEqual([event for event in events if event != "renewed"], ["first", "last"])

    def test_does_not_acknowledge_a_job_whose_handler_only_returned_a_coroutine(self):
        async def coroutine(job):
            pass

        client.enqueue(self.name, 1)
        with self.worker(lambda job: coroutine(job), max_attempts=1):
            self.drain()
        self.assertEqual(self.status()["dead"], 1)

    def test_records_an_error_that_is_not_valid_unicode(self):
        def handle(job):
            raise RuntimeError("half a pair: \ud83d")

        client.enqueue(self.name, 1)
        with self.worker(handle, max_attempts=1):
            self.drain()
        self.assertIn(b"half a pair", next(client.list(f"queues/{self.name}/error/")).value)

    def test_reads_settings_as_editors_save_them_and_names_what_is_wrong(self):
        with tempfile.TemporaryDirectory() as directory:
            for name, encoding in (("token", "utf-16"), ("ca.crt", "utf-8-sig")):
                Path(directory, name).write_text(Path(os.environ["TRIVET_CERTS"], name).read_text(), encoding, newline="\r\n")
            with Client(f" {os.environ['TRIVET_ENDPOINTS']}/ ,", certs=directory, timeout=60) as other:
                other.put(self.name, 1)
            with self.fails("closed"):
                other.put(self.name, 2)
        self.assertRaisesRegex(ValueError, "must hold one token", Client, token_file=os.devnull)
        self.assertRaisesRegex(ValueError, "no PEM certificate", Client, ca=os.devnull)
        self.assertRaisesRegex(ValueError, "not an HTTP", Client, "ftp://127.0.0.1")
        with Client(token="wrong", timeout=60) as denied:
            with self.fails("unauthenticated"):
                denied.put(self.name, 3)
            with self.fails("unauthenticated"):
                denied.work("q", print)

    def test_reads_endpoints_and_credentials_as_the_cli_does(self):
        self.assertEqual(
            Client("a,b:443,[::1],https://c,https://d:1/v1/,e/proxy")._api.config.endpoints,
            ["https://a:7071", "https://b:443", "https://[::1]:7071", "https://c", "https://d:1", "https://e:7071/proxy"],
        )
        for endpoint in ("https://ann:secret@a", "ann:secret@a:bad", "https://a?token=secret"):
            self.assertRaisesRegex(ValueError, "^(?!.*secret)", Client, endpoint)

        member = Path(os.environ["TRIVET_CERTS"], "../n1")
        with tempfile.TemporaryDirectory() as certs:  # the system's CAs apply if there is no other
            self.assertRaisesRegex(OSError, "ca.crt", Client, certs=certs)
            Path(certs, "token").write_text("word")
            config = Client("a:1", certs=certs, client_cert=member / "api.crt", client_key=member / "api.key")._api.config
            self.assertEqual((config.token(), config.secured, config.endpoints), ("word", True, ["https://a:1"]))

    def test_a_forked_process_has_its_own_session(self):
        script = f"""
import os, trivet
client = trivet.Client(timeout=60)
client.add("{self.name}")
if os.fork():
    os.wait()
client.add("{self.name}")
"""
        subprocess.run([sys.executable, "-B", "-c", script], check=True, timeout=90)
        self.assertEqual(client.get(self.name).value, 3)

    def test_a_fork_that_runs_no_hooks_loses_no_write(self) -> None:
        script = f"""
import ctypes, os, threading, trivet
from concurrent.futures import ThreadPoolExecutor
client = trivet.Client(timeout=60)
client.add("{self.name}")
for thread in set(threading.enumerate()) - {{threading.current_thread()}}:
    thread.join()
if ctypes.PyDLL(None).fork():  # as uWSGI does
    assert os.wait()[1] == 0
with client, ThreadPoolExecutor(8) as threads:
    list(threads.map(client.add, ["{self.name}"] * 8))
"""
        subprocess.run([sys.executable, "-B", "-c", script], check=True, timeout=90)
        self.assertEqual(client.get(self.name).value, 17)

    def test_serves_the_example(self):
        web, path = signup.app.test_client(), f"/users/{self.name}"
        self.assertEqual([web.put(path, data={"email": "ann@example.com"}).status_code for _ in range(2)], [201, 200])
        with subprocess.Popen([sys.executable, "-B", "-m", "examples.signup"], stdout=subprocess.PIPE, text=True) as worker:
            try:
                until(lambda: web.get(path).json["mails"] == 1)
            finally:
                worker.terminate()
            self.assertEqual((worker.stdout.read(), worker.wait()), ("mail to 'ann@example.com'\n", 0))
