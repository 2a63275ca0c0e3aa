"""AsyncClient, and cancellation. These tests need the member of test_client.py."""

import asyncio
import inspect
import logging
import time
import unittest
import uuid
from unittest import mock

from trivet import AsyncClient, AsyncJob, Client, TrivetError
from trivet._job import Source

logging.getLogger("trivet").setLevel(logging.ERROR)


async def cancel(task: asyncio.Future[object]) -> None:
    task.cancel()
    await asyncio.wait([task])


@mock.patch("trivet._api.CLOSE_TIME", 60)  # so that no test depends on the speed of the machine
@mock.patch("trivet._lock.CLOSE_TIME", 60)
class AsyncTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.name, self.client = str(uuid.uuid4()), AsyncClient(timeout=60)
        self.addAsyncCleanup(self.client.close)

    async def status(self, kind: str, **expected: object) -> dict[str, object]:
        """Returns the state of the test's lock or queue, once it has the expected fields."""
        for _ in range(3000):
            status = await self.client.request("GET", f"/v1/{kind}/{self.name}")
            if all(status[field] == value for field, value in expected.items()):
                return status
            await asyncio.sleep(0.02)
        self.fail(status)

    def test_has_the_calls_of_the_blocking_client(self) -> None:
        for name in (name for name in dir(Client) if not name.startswith("_")):
            signatures = [inspect.signature(getattr(kind, name)).parameters.values() for kind in (Client, AsyncClient)]
            self.assertEqual(*[[(p.name, p.kind, p.default) for p in parameters] for parameters in signatures])
            self.assertNotIsInstance(getattr(mock.Mock(spec=Client), name), mock.AsyncMock)

    async def test_serves_a_burst_from_several_loops(self) -> None:
        async def burst() -> None:
            await asyncio.gather(*(self.client.add(self.name) for _ in range(200)))

        await asyncio.gather(burst(), asyncio.to_thread(asyncio.run, burst()))
        await self.client.update(self.name, lambda n: asyncio.sleep(0, n + 1))
        self.assertEqual([item.value async for item in self.client.list(self.name)], [401])

    async def test_the_calls_of_a_stopped_loop_do_not_block_another_loop(self) -> None:
        loop = asyncio.new_event_loop()
        self.addCleanup(loop.close)
        calls = [loop.create_task(self.client.get(self.name)) for _ in range(300)]
        loop.call_soon(loop.stop)
        await asyncio.to_thread(loop.run_forever)
        self.assertIsNone(await self.client.get(self.name, timeout=20))
        await asyncio.to_thread(loop.run_until_complete, asyncio.wait(calls))

    async def test_calls_that_expire_in_the_queue_are_not_applied(self) -> None:
        with mock.patch("trivet._gate.SLOTS", 0):
            errors = await asyncio.gather(*(self.client.add(self.name, timeout=n % 3 / 100) for n in range(99)), return_exceptions=True)
        self.assertEqual({(error.code, error.outcome) for error in errors}, {("unavailable", "not_applied")})
        self.assertEqual((await self.client.add(self.name)).value, 1)

    async def test_a_watch_has_no_gap_after_a_canceled_read(self) -> None:
        async with self.client.watch(key=self.name) as watch:
            self.assertEqual((await anext(watch)).items, [])
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(watch), 0.01)
            await self.client.put(self.name, 1)
            self.assertEqual((await anext(watch)).events[0].value, 1)
        self.assertEqual([update async for update in watch], [])

    async def test_a_task_that_is_canceled_at_any_step_holds_no_lock(self) -> None:
        async def hold() -> None:
            async with self.client.lock(self.name, ttl=600, wait=600):
                await asyncio.Future()

        for steps in range(12):
            task = asyncio.create_task(hold())
            for _ in range(steps**2):
                await asyncio.sleep(0)
            while steps % 2 and task.cancel():  # anyio cancels at every await
                await asyncio.sleep(0)
            await cancel(task)
            await self.status("locks", holder=None, waiting=0)

    async def test_waiters_leave_the_queue_when_canceled_or_closed(self) -> None:
        async with self.client.lock(self.name, ttl=600), AsyncClient(timeout=60) as other:
            first, second = (asyncio.create_task(other.lock(self.name, ttl=600, wait=600)) for _ in range(2))
            await self.status("locks", waiting=2)
            await cancel(first)
            self.assertEqual((await self.status("locks"))["waiting"], 1)
            await other.close()
            self.assertEqual((await self.status("locks"))["waiting"], 0)
            with self.assertRaisesRegex(TrivetError, "closed"):
                await second

    async def test_a_waiter_keeps_its_place_with_short_parts(self) -> None:
        # The next part is due early, so that a stall cannot make the place expire.
        early = mock.patch.multiple("trivet._lock", BALANCED_PART=600, monotonic=lambda: time.monotonic() - 30)
        with early, mock.patch.object(self.client._api, "json", wraps=self.client._api.json) as requests:
            async with self.client.lock(self.name, ttl=600):
                waiter = asyncio.create_task(self.client.lock(self.name, ttl=59, wait=600))
                place = (await self.status("locks", waiting=1))["queue"][0]
                self.assertRegex(place["remaining"], r"^\d\d?(\.\d+)?s$")
                while not any("continues" in str(request.args[3]) for request in requests.call_args_list):
                    await asyncio.sleep(0.1)
                self.assertEqual((await self.status("locks"))["waiting"], 1)
        async with await waiter as lock:
            self.assertEqual(lock.token, place["token"])

    async def test_close_lets_pending_writes_finish(self) -> None:
        async with AsyncClient(timeout=60) as other:
            writes = asyncio.gather(*(other.add(self.name) for _ in range(40)))
            await asyncio.sleep(0)
        self.assertEqual(max(counter.value for counter in await writes), 40)

    async def test_a_worker_returns_its_jobs_when_it_is_canceled_or_its_loop_ends(self) -> None:
        attempts: list[int] = []

        async def start() -> asyncio.Task[None]:
            async def handle(job: AsyncJob) -> None:
                attempts.append(job.attempt)
                started.set()
                await asyncio.Future()

            started = asyncio.Event()
            worker = asyncio.create_task(self.client.work(self.name, handle, visibility=600, grace=600))
            await started.wait()
            return worker

        await self.client.enqueue(self.name, 1)
        await asyncio.to_thread(asyncio.run, start())
        for _ in range(2):
            await self.status("queues", ready=1)
            await cancel(await start())
        self.assertEqual(attempts, [1, 1, 1])

    async def test_a_job_is_returned_although_its_worker_ends_before_the_release_is_sent(self) -> None:
        await self.client.enqueue(self.name, 1)
        [raw] = (await self.client.request("POST", f"/v1/queues/{self.name}/receive", body={"visibility": "10m"}, repeatable=True))["jobs"]
        with mock.patch("trivet._job.EXIT_TIME", 60):
            async with AsyncClient(timeout=60) as other:
                ending = asyncio.Event()
                asyncio.get_running_loop().call_soon(ending.set)
                await AsyncJob(Source(other._api, self.name, ending), raw)._release(refund=True)
        self.assertEqual((await self.status("queues"))["ready"], 1)

    async def test_a_canceled_receive_returns_its_job(self) -> None:
        await self.client.enqueue(self.name, 1)
        worker = asyncio.create_task(self.client.work(self.name, lambda _: asyncio.Future(), visibility=600))
        await asyncio.sleep(0)
        await cancel(worker)
        await self.status("queues", ready=1)

    async def test_a_job_fails_if_it_times_out_or_done_is_not_awaited(self) -> None:
        async def handle(job: AsyncJob) -> None:
            await asyncio.Future() if job.value == "slow" else job.done().close()

        for value in ("slow", "forgets"):
            await self.client.enqueue(self.name, value)
        stop = asyncio.Event()
        worker = asyncio.create_task(self.client.work(self.name, handle, stop=stop, max_attempts=1, job_timeout=0.01))
        await self.status("queues", dead=2)
        stop.set()
        await worker

    async def test_a_long_suspect_lets_the_next_one_start(self) -> None:
        running: set[str] = set()
        both = asyncio.Event()

        async def handle(job: AsyncJob) -> None:
            running.add(job.id)
            both.set() if len(running) == 2 else await both.wait()

        for _ in range(2):
            await self.client.enqueue(self.name, 1)
        for _ in range(2):
            await self.client.request("POST", f"/v1/queues/{self.name}/receive", body={"limit": 2, "visibility": "1s"}, repeatable=True, wait=60)
            await self.status("queues", ready=2)
        with mock.patch("trivet._worker.SHORTEST_ISOLATION", 0):
            await asyncio.wait_for(self.client.work(self.name, handle, stop=both, concurrency=2, visibility=1), 60)
