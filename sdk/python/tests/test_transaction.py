"""Transactions, and the updates that build on them. These tests need the same member as test_client.py."""

import asyncio
import time
import unittest
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from decimal import Decimal
from functools import partial
from unittest import mock

from trivet import AsyncClient, Client, TrivetError
from trivet._fairness import conflict_pause


@contextmanager
def skipping(skipped: list[float]) -> Iterator[None]:
    """Advances the clock of transactions by the durations in the list."""

    def clock() -> float:
        return time.monotonic() + sum(skipped)

    with mock.patch("trivet._transaction.monotonic", clock), mock.patch("trivet._tx_limit.monotonic", clock):
        yield


class TransactionTest(unittest.TestCase):
    def setUp(self):
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)
        self.rival = Client(timeout=60)
        self.addCleanup(self.rival.close)
        self.prefix = f"{self.name}/"
        self.keys = [self.prefix + name for name in "abc"]

    def values(self):
        return [item and item.value for item in self.client.get_many(self.keys)]

    def test_a_value_that_is_changed_in_place_changes_neither_an_earlier_put_nor_a_later_get(self):
        def body(tx):
            tx.put(key, value := {"n": 1})
            value["n"] += 1
            tx.get(key).value["n"] += 1
            return tx.get(key).value

        key = self.keys[0]
        self.assertEqual((self.client.transaction(body), self.values()), ({"n": 1}, [{"n": 1}, None, None]))

    def test_a_replayed_value_has_the_clients_number_type_and_keeps_its_digits(self):
        def body(tx):
            tx.patch(a, {"new": Decimal("2.50")})
            tx.add(a, 1, field="/n")
            tx.get(a).value["nested"]["n"] = 1
            tx.put(b, value := tx.get(a).value)
            return value["new"]

        a, b, _ = self.keys
        for decimals, number in (False, float), (True, Decimal):
            self.client.put(a, b'{"old":0.10000000000000000001,"nested":{},"n":9007199254740993}')
            with Client(timeout=60, decimals=decimals) as client:
                self.assertIs(type(client.transaction(body)), number)
            expected = b'{"old":0.10000000000000000001,"nested":{},"n":9007199254740994,"new":2.50}'
            self.assertEqual([self.client.get_bytes(key) for key in (a, b)], [expected] * 2)

    def test_a_transaction_does_not_race_the_holder_of_a_turn_who_has_made_the_same_read(self):
        async def race(key, read):
            async def hold(tx):
                await read(tx, key)
                runs.append("holder")
                if len(runs) == 1:
                    self.rival.put(key, 0)
                else:
                    holding.set()
                    for other in (1, 2):
                        await client.transaction(partial(read, key=f"{key}/{other}"))
                tx.put(key, 1)

            async def follow(tx):
                await holding.wait()
                await read(tx, key)
                runs.append("late")
                tx.put(key, 2)

            runs, holding = [], asyncio.Event()
            async with AsyncClient(timeout=60) as client:
                await asyncio.gather(client.transaction(hold), client.transaction(follow))
                return runs, (await client.get(key)).value

        reads = [lambda tx, key: tx.get(key), lambda tx, key: anext(tx.list(key), None)]
        with mock.patch("trivet._turns.LONGEST_TURN", 600):
            for key, read in zip(self.keys, reads, strict=False):
                self.assertEqual(asyncio.run(race(key, read)), (["holder", "holder", "late"], 2))

    def test_two_updates_that_conflict_at_each_others_keys_do_not_wait_for_each_other(self):
        async def race():
            async def change(other, _, tx):
                await tx.get(other)
                runs.append(other)
                if len(runs) == 2:
                    both_have_read.set()
                await both_have_read.wait()
                if runs.count(other) == 1:
                    await asyncio.to_thread(self.rival.put, other, 0)
                return 1

            runs, both_have_read, (a, b, _) = [], asyncio.Event(), self.keys
            async with AsyncClient(timeout=600) as client:
                updates = client.update(a, partial(change, b)), client.update(b, partial(change, a))
                return await asyncio.wait_for(asyncio.gather(*updates), 20)

        with mock.patch("trivet._turns.LONGEST_TURN", 600):
            self.assertEqual(asyncio.run(race()), [1, 1])

    def test_a_read_that_is_not_awaited_to_its_end_prevents_a_partial_commit(self):
        async def forget(tx):
            self.addCleanup(tx.get(b).close)

        async def forget_many(tx):
            self.addCleanup(tx.get_many([b]).close)

        async def forget_page(tx):
            self.addCleanup(tx.query_page(self.name).close)

        async def forget_listing(tx):
            tx.list(b)

        async def forget_query(tx):
            tx.query(self.name)

        async def forget_gather(tx):
            tasks.append(asyncio.gather(write_after_read(tx), write_after_read(tx)))

        async def write_after_read(tx):
            with suppress(TypeError):
                await tx.get(b)
                tx.put(b, 1)

        async def outlive(tx):
            tasks.append(asyncio.create_task(write_after_read(tx)))
            await asyncio.sleep(0)

        async def cancel(tx):
            await outlive(tx)
            tasks[-1].cancel()
            await asyncio.wait(tasks)

        async def transact(mistake):
            async def body(tx):
                tx.put(a, 1)
                await mistake(tx)

            tasks.clear()
            async with AsyncClient(timeout=60) as client:
                await client.transaction(body)

        tasks, (a, b, _) = [], self.keys
        for mistake, expected in [
            (forget, "not awaited"),
            (forget_many, "not awaited"),
            (forget_page, "not awaited"),
            (forget_listing, "not awaited"),
            (forget_query, "not awaited"),
            (forget_gather, "after its function"),
            (outlive, "after its function"),
            (cancel, "^aborted"),
        ]:
            with self.subTest(mistake.__name__), self.assertRaisesRegex((TrivetError, TypeError), expected):
                asyncio.run(transact(mistake))
        self.assertEqual(self.values(), [None] * 3)

    def test_reads_may_be_awaited_together(self):
        async def increment(tx, key):
            tx.put(key, 1 if await tx.get(key) is None else 2)

        async def transact():
            async with AsyncClient(timeout=60) as client:
                await client.transaction(lambda tx: asyncio.gather(*(increment(tx, key) for key in self.keys)))

        asyncio.run(transact())
        self.assertEqual(self.values(), [1, 1, 1])

    def test_a_write_through_the_client_that_starts_after_the_function_is_not_repeated(self):
        async def transact():
            async def body(tx):
                self.assertIsNone(await tx.get(a))
                self.rival.put(a, 10)  # the addition alone races with the commit
                tx.put(b, 1)
                tasks.append(asyncio.create_task(client.add(a, 1)))

            async def later(tx):
                await tx.get(c)
                tasks.append(asyncio.create_task(add_when_committed()))

            async def add_when_committed():
                await committed.wait()
                await client.add(c, 1)

            tasks, committed = [], asyncio.Event()
            async with AsyncClient(timeout=60) as client:
                with self.assertRaisesRegex(TypeError, "must not write it through the client"):
                    await client.transaction(body)
                await client.transaction(later)
                committed.set()
                await asyncio.gather(*tasks, return_exceptions=True)

        a, b, c = self.keys
        asyncio.run(transact())
        self.assertEqual(self.values(), [11, None, 1])

    def test_a_put_does_not_move_ahead_of_a_touch_of_its_key(self):
        def body(tx):
            tx.put(self.name, 1, ttl=3600)
            tx.ops.append({"op": "touch", "key": self.name, "ttl": "60s"})
            tx.put(self.name, 2, ttl=3600)

        with self.assertRaises(TrivetError) as raised:
            self.client.transaction(body)
        self.assertEqual(raised.exception.code, "duplicate_key")

    def test_the_writes_keep_their_order_if_operations_are_removed_from_ops(self):
        def body(tx):
            tx.ops += [dropped, one, dropped]
            tx.enqueue(self.name, 2)
            tx.ops = [op for op in tx.ops if op is not dropped]
            tx.enqueue(self.name, 3)
            tx.ops.append(four)
            tx.enqueue(self.name, 5)
            tx.ops.append(four)

        one, four, dropped = ({"op": "enqueue", "queue": self.name, "json": n} for n in (1, 4, 0))
        self.client.transaction(body)
        received = self.client.request("POST", f"/v1/queues/{self.name}/receive?values=json", body={"limit": 10})
        self.assertEqual([job["json"] for job in received["jobs"]], [1, 2, 3, 4, 5, 4])

    def test_a_write_stays_after_earlier_operations_if_one_is_prepended_to_ops(self):
        def body(tx):
            tx.ops.append({"op": "put", "key": self.name, "json": "old"})
            tx.put(self.name, "new")
            tx.ops.insert(0, {"op": "delete", "key": f"{self.name}/other"})

        self.client.transaction(body)
        self.assertEqual(self.client.get(self.name).value, "new")

    def test_a_timeout_cancels_only_the_function_and_a_cancellation_is_no_timeout(self):
        async def hang(_):
            started.set()
            await asyncio.Event().wait()

        async def transact():
            async with AsyncClient(timeout=60) as client:
                task = asyncio.create_task(client.transaction(hang))
                await started.wait()
                task.cancel()
                await asyncio.wait([task])
                self.assertTrue(task.cancelled())
                with self.assertRaises(TrivetError):
                    await client.transaction(hang, timeout=0.05)
                await client.put(self.keys[0], 1)

        started = asyncio.Event()
        asyncio.run(transact())
        self.assertEqual(self.values(), [1, None, None])

    def test_no_commit_starts_just_before_the_deadline(self):
        with skipping(skipped := []), self.assertRaisesRegex(TrivetError, "^timeout: the function"):
            self.client.transaction(lambda tx: tx.put(self.keys[0], 1) or skipped.append(999.95), timeout=1000)
        self.assertEqual(self.values(), [None] * 3)

    def test_an_update_that_has_lost_pauses_for_at_most_four_rounds_and_one_that_has_won_yields(self):
        self.assertEqual([conflict_pause(0.125, conflicts) for conflicts in (1, 5, 10_000)], [0.03125, 0.5, 0.5])
        (a, b, _), yields = self.keys, self.client._api.process.turns.yields
        self.client.update(a, lambda n: n or self.rival.put(a, 1).version)
        with mock.patch("trivet._fairness.monotonic", lambda: 0):
            self.assertGreater(yields.before([a]), 0)
            self.assertEqual(yields.before([b]), 0)

    def test_a_function_that_fails_while_another_of_its_reads_waits_for_a_turn_leaves_no_turn_behind(self):
        async def race():
            async def hold(tx):
                await tx.get(key)
                if not conflicted.is_set():
                    conflicted.set()
                    self.rival.put(key, 0)
                else:
                    holding.set()
                    await failed.wait()
                tx.put(key, 1)

            async def fail(tx):
                await holding.wait()
                reads.append(asyncio.create_task(tx.get(key)))
                await asyncio.sleep(0)
                failed.set()
                raise LookupError

            key, reads, (conflicted, holding, failed) = self.keys[0], [], (asyncio.Event() for _ in range(3))
            async with AsyncClient(timeout=60) as client:
                await asyncio.gather(client.transaction(hold), client.transaction(fail), return_exceptions=True)
                await asyncio.wait(reads)
                return client._api.process.turns.read_of(key)

        self.assertIsNone(asyncio.run(race()))

    def test_a_slow_attempt_is_repeated_after_a_conflict_if_the_time_left_suffices_for_another(self):
        def update(key, duration):
            def change(n):
                if n is None:
                    self.rival.put(key, 1)
                skipped.append(duration)
                return (n or 0) + 1

            skipped = []
            with skipping(skipped):
                return self.client.update(key, change, timeout=1000)

        self.assertEqual(update(self.keys[0], 350), 2)
        with self.assertRaisesRegex(TrivetError, "^precondition_failed"):
            update(self.keys[1], 480)
