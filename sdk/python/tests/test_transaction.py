"""Transactions, and the updates that build on them. These tests need the same member as test_client.py."""

import asyncio
import unittest
import uuid
from contextlib import suppress
from functools import partial
from unittest import mock

from trivet import AsyncClient, Client, TrivetError


class TransactionTest(unittest.TestCase):
    def setUp(self):
        self.name, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)
        self.prefix = f"{self.name}/"
        self.keys = [self.prefix + name for name in "abc"]

    def values(self):
        return [item and item.value for item in self.client.get_many(self.keys)]

    def test_a_get_sees_earlier_puts_and_deletes_and_each_write_has_the_options_of_the_client(self):
        def body(tx):
            tx.enqueue(queue, 2, delay=3600, unique="new")
            tx.cancel_job(queue, unique="old")
            self.assertEqual(len(list(tx.list(self.prefix))), 2)
            tx.put(a, value := {"n": 1}, ttl=3600)
            value["n"] += 1
            tx.get(a).value["n"] += 1
            tx.put(a, tx.get(a).value, keep_ttl=True)
            tx.delete(b)
            tx.add(c, -3, field="/stock", min=0)
            return [item and item.value for item in tx.get_many([a, b])]

        client, queue, (a, b, c) = self.client, self.name, self.keys
        client.put(b, 1)
        client.put(c, {"stock": 5})
        client.enqueue(queue, 1, unique="old")
        self.assertEqual((client.transaction(body), self.values()), ([{"n": 1}, None], [{"n": 1}, None, {"stock": 2}]))
        self.assertGreater(client.get(a).remaining, 0)
        self.assertEqual(client.add(c, field="/stock").value, 3)
        self.assertEqual([client.cancel_job(queue, unique=unique) for unique in ("old", "new")], [False, True])

    def test_a_call_that_fails_prevents_the_commit_even_if_the_function_catches_its_error(self):
        def body(mistake, tx):
            tx.put(a, 1)
            with suppress(Exception):
                mistake(tx)

        a, b, _ = self.keys
        for mistake, expected in [
            (lambda tx: list(tx.list(self.prefix)), "^bad_request"),
            (lambda tx: tx.ops.append({"op": "delete", "prefix": b}) or tx.get(b), "^bad_request"),
            (lambda tx: tx.add(b) or tx.get(b), "^bad_request"),
            (lambda tx: tx.patch(a, {}), "^duplicate_key"),
            (lambda tx: tx.query_page("missing"), "^not_found"),
            (lambda tx: tx.get("k" * 5000), "key"),
            (lambda tx: tx.put(b, {1}), "no JSON form"),
            (lambda tx: tx.put(b, 1, if_revision=0), "if_revision"),
        ]:
            self.assertRaisesRegex((TrivetError, TypeError), expected, self.client.transaction, partial(body, mistake))
        self.assertEqual(self.values(), [None] * 3)

    def test_an_update_deletes_its_key_or_leaves_it_missing(self):
        client, (a, b, c) = self.client, self.keys
        client.update_many([a, b], lambda _: [1, 1])
        client.update_many([a, c], lambda old: [n and n + 1 for n in old])
        self.assertEqual(self.values(), [2, 1, None])
        client.update(a, lambda _, tx: tx.delete(a))
        client.update(b, lambda old, tx: tx.ops.append({"op": "delete", "key": b}) or old)
        self.assertEqual(self.values(), [None] * 3)

    def test_a_transaction_does_not_race_the_holder_of_a_turn_who_has_made_the_same_read(self):
        async def race(key, read):
            async def hold(tx):
                await read(tx, key)
                runs.append("holder")
                if len(runs) == 1:
                    await client.put(key, 0)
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
