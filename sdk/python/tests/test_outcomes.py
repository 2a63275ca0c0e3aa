"""A job or a lock ends with a success only if its work was done. These tests need the member of test_client.py."""

import asyncio
import contextlib
import logging
import threading
import time
import unittest
import uuid
from collections.abc import Callable
from typing import Any
from unittest import mock

from trivet import AsyncClient, AsyncJob, AsyncLock, Client, Job, Lock, TrivetError
from trivet._transport import Transport

logging.getLogger("trivet").setLevel(logging.ERROR)
TTL = 600


class OutcomeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)


class JobTest(OutcomeTest):
    def next_attempt(self, handler: Callable[[Any], Any], **options: Any) -> int | str | None:
        """Stops a worker from within its only job, and returns the job's next attempt, or "dead", or None if it is gone."""
        queue, stop = str(uuid.uuid4()), threading.Event()

        def stop_and_handle(job: Job | AsyncJob) -> Any:
            stop.set()
            return handler(job)

        async def work() -> None:
            async with AsyncClient(timeout=60) as client:
                await client.work(queue, stop_and_handle, stop=stop, backoff=0, **options)

        self.client.enqueue(queue, 1)
        if asyncio.iscoroutinefunction(handler):
            asyncio.run(work())
        else:
            self.client.work(queue, stop_and_handle, stop=stop, backoff=0, **options)
        if self.client.request("GET", f"/v1/queues/{queue}")["dead"]:
            return "dead"
        jobs = self.client.request("POST", f"/v1/queues/{queue}/receive", body={})["jobs"]
        return jobs[0]["attempt"] if jobs else None

    @staticmethod
    def wait(job: Job) -> None:
        job.canceled.wait()

    @staticmethod
    async def swallow(_: AsyncJob) -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    def test_uses_an_attempt_if_its_own_process_delays_its_renewal_but_not_in_an_outage(self) -> None:
        async def extend(_: Job, timeout: float) -> None:
            nonlocal skipped
            skipped += timeout
            await asyncio.sleep(0)
            raise TrivetError({"code": "unavailable"})

        async def block(job: AsyncJob) -> None:
            nonlocal skipped
            skipped += share * visibility
            await self.swallow(job)

        visibility = 3
        with (
            mock.patch("trivet._renewal.monotonic", lambda: time.monotonic() + skipped),
            mock.patch.object(AsyncJob, "_extend", extend),
        ):
            for share, expected in ((0.91, "dead"), (0.4, "dead"), (0, 1)):  # after 0.4, the renewal begins too late
                skipped = 0.0
                attempt = self.next_attempt(block, ordered=True, visibility=visibility, max_attempts=1)
                self.assertEqual(attempt, expected, share)

    def test_keeps_its_attempt_if_a_slow_cluster_leaves_too_little_time_for_its_second_renewal(self) -> None:
        async def extend(_: Job, timeout: float) -> None:
            nonlocal skipped
            first = skipped == slow
            skipped += slow if first else timeout
            await asyncio.sleep(0)
            if not first:
                raise TrivetError({"code": "unavailable"})

        visibility = 30
        skipped = slow = 0.7 * visibility  # the receive was slow too
        with (
            mock.patch("trivet._renewal.monotonic", lambda: time.monotonic() + skipped),
            mock.patch.object(AsyncJob, "_extend", extend),
        ):
            self.assertEqual(self.next_attempt(self.swallow, ordered=True, visibility=visibility, max_attempts=1), 1)

    def test_is_not_acknowledged_without_the_operations_of_a_done_that_is_still_running(self) -> None:
        tasks = []

        async def leave_behind(job: AsyncJob) -> None:
            refused = {"op": "add", "key": self.name, "delta": 1, "max": 0}
            tasks.append(asyncio.gather(job.done([refused]), return_exceptions=True))
            await asyncio.sleep(0)

        self.assertEqual(self.next_attempt(leave_behind), 2)


class RequestTest(OutcomeTest):
    def test_returns_the_jobs_that_a_rival_of_its_receive_has_taken(self) -> None:
        async def twice(transport: Transport, call: Any, deadline: float) -> Any:
            patch.stop()
            winner = await transport.send(call, deadline)
            call.unused((await transport.send(call, deadline))[0])
            return winner

        for value in (1, 2):
            self.client.enqueue(self.name, value)
        patch, path = mock.patch.object(Transport, "send", twice), f"/v1/queues/{self.name}/receive?values=json"
        patch.start()
        for value in (1, 2):
            [job] = self.client.request("POST", path, body={"wait": "20s"}, wait=20)["jobs"]
            self.assertEqual((job["json"], job["attempt"]), (value, 1))


class LockTest(OutcomeTest):
    def revoke(self, lock: Lock | AsyncLock) -> None:
        self.client.request("DELETE", f"/v1/locks/{lock.name}", query={"token": lock.token})

    def test_fails_its_block_if_it_was_lost_but_does_not_hide_the_error_of_the_block(self) -> None:
        def blocking(block: Callable[[Any], object]) -> None:
            with self.client.lock(self.name, ttl=TTL) as lock:
                block(lock)

        async def in_task(block: Callable[[Any], object]) -> None:
            async with AsyncClient(timeout=60) as client, client.lock(self.name, ttl=TTL) as lock:
                block(lock)

        def write(lock: Lock) -> None:
            self.revoke(lock)
            self.client.put(self.name, 1, guard=lock)

        for hold in (blocking, lambda block: asyncio.run(in_task(block))):
            hold(lambda _: None)
            self.assertRaisesRegex(TrivetError, "^lock_lost", hold, self.revoke)
            self.assertRaisesRegex(TrivetError, "^lock_lost", hold, lambda lock: lock.lost.set())
            self.assertRaisesRegex(TrivetError, "^guard_failed", hold, write)

    def test_counts_as_lost_after_an_unconfirmed_release_only_if_its_ttl_had_passed(self) -> None:
        for problem in ({"code": "unavailable"}, {"code": "guard_failed", "outcome": "unknown"}):
            timely, late = (self.client.lock(str(uuid.uuid4()), ttl=TTL) for _ in range(2))
            with mock.patch.object(Transport, "send", side_effect=TrivetError(problem)):
                timely.release()
                with mock.patch("trivet._renewal.monotonic", return_value=time.monotonic() + TTL):
                    self.assertRaisesRegex(TrivetError, "^lock_lost", late.release)
