"""What the conformance suite cannot check of conditions and bulk changes. These tests need the member of test_client.py."""

import asyncio
import threading
import unittest
import uuid
from contextvars import ContextVar
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from unittest import mock

from trivet import AsyncClient, CallInfo, Client
from trivet._api import target


class WhereTest(unittest.TestCase):
    def setUp(self) -> None:
        self.name, self.calls = str(uuid.uuid4()), list[CallInfo]()
        self.prefix, self.client = f"{self.name}/", Client(timeout=60, on_call=self.calls.append)
        self.addCleanup(self.client.close)

    def fill(self, count: int) -> None:
        self.client.txn(then=[{"op": "put", "key": f"{self.prefix}{n:03}", "json": {"n": n}} for n in range(count)])

    def test_an_operand_is_encoded_like_the_value_that_it_is_compared_with(self) -> None:
        noon = datetime(2030, 5, 1, 12, tzinfo=timezone.utc)
        document = {"id": uuid.uuid4(), "price": Decimal("0.10000000000000000001"), "day": date(2030, 5, 1), "at": noon}
        self.client.put(self.prefix + "a", document)
        self.client.put(self.prefix + "b", {"id": "b", "price": 0.1, "day": "2030-05-02", "at": "noon"})
        document["at"] = noon.astimezone(timezone(timedelta(hours=3)))
        for name, value in document.items():
            for condition in (f"/{name}", "==", value), (f"/{name}", "in", {value}):
                found = [item.key for item in self.client.list(self.prefix, where=[condition])]
                self.assertEqual(found, [self.prefix + "a"], condition)

    def test_a_count_covers_the_keys_or_the_matches_under_its_prefix(self) -> None:
        self.fill(5)
        self.client.put(self.name, {"n": 9})
        self.assertEqual(self.client.count(self.prefix), 5)
        for where, expected in ([], 5), ([("/n", ">", 2)], 2), ([("/n", ">", 4)], 0):
            self.assertEqual(self.client.count(self.prefix, where=where), expected)
        self.assertEqual(self.calls[-1].examined, 5)
        self.assertRaisesRegex(TypeError, "prefix is None", self.client.count, None)

    def test_a_count_with_conditions_lets_the_member_scan_for_its_whole_timeout(self) -> None:
        self.client.create_index(self.name, prefix=self.prefix, fields=[{"field": "/n", "type": "decimal"}])
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.name}")
        where = [("/other", "is_null")]
        with mock.patch("trivet._api.target", wraps=target) as targets:
            self.client.count(self.prefix, where=where, timeout=30)
            self.client.count(self.prefix, where=where, timeout=3600)
            self.client.query_page(self.name, where=where, count=True)
            self.client.query_page(self.name, where=where)
        sent = [call.args[1].get("timeout") for call in targets.call_args_list]
        self.assertEqual(sent, ["30000ms", "60000ms", "60000ms", None])

    def test_a_slow_count_gets_no_second_attempt(self) -> None:
        self.client.put(self.prefix + "large", {"n": [1] * 400_000 + [2]})
        with mock.patch("trivet._router.Balancer._limit", return_value=0.05):
            self.assertEqual(self.client.count(self.prefix, where=[("/n", "contains", 2)] * 12), 1)
        self.assertEqual(self.calls[-1].failed_attempts, 0)

    def test_a_naive_time_and_an_iterator_of_conditions_are_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "time zone"):
            self.client.delete_all(self.prefix, where=[("/at", "<", datetime(2030, 5, 1))])
        with self.assertRaisesRegex(TypeError, "where must be a list"):
            self.client.query(self.name, where=iter([("/n", "==", 1)]))

    def test_the_hook_gets_the_examined_documents_of_a_request_of_its_own_and_of_a_batch(self) -> None:
        async def query_at_once() -> None:
            async with AsyncClient(timeout=60, on_call=self.calls.append) as client:
                await asyncio.gather(*(client.query_page(self.name, where=where) for _ in range(8)))

        self.fill(5)
        self.client.create_index(self.name, prefix=self.prefix, fields=[{"field": "/n", "type": "decimal"}])
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.name}")
        where = [("/n", ">=", 2), ("/other", "is_not_null")]
        self.calls.clear()
        self.client.get(self.name)
        list(self.client.list(self.prefix, where=where))
        self.client.query_page(self.name, where=where)
        asyncio.run(query_at_once())
        reported = [(call.op, call.examined) for call in self.calls]
        self.assertEqual(reported, [("get", None), ("list", 5), *[("query", 3)] * 9])

    def test_the_threads_of_a_bulk_change_run_the_hooks_in_the_callers_context(self) -> None:
        def on_call(_: CallInfo) -> None:
            seen.append((threading.current_thread(), caller.get(None)))

        self.fill(400)
        seen, caller = list[tuple[threading.Thread, object]](), ContextVar[str]("caller")
        caller.set("test")
        with Client(timeout=60, on_call=on_call) as client:
            self.assertEqual(client.delete_all(self.prefix), 400)
        self.assertGreater(len({thread for thread, _ in seen}), 1)
        self.assertEqual({value for _, value in seen}, {"test"})

    def test_a_canceled_bulk_change_starts_no_further_group(self) -> None:
        async def cancel_after_the_first_group() -> None:
            async with AsyncClient(timeout=60, on_call=lambda call: call.op == "txn" and task.cancel()) as client:
                task = asyncio.create_task(client.delete_all(self.prefix))
                await asyncio.wait([task])
                self.assertTrue(task.cancelled())
                self.assertEqual(asyncio.all_tasks(), {asyncio.current_task()})

        self.fill(20)
        with mock.patch("trivet._bulk.GROUP_KEYS", 2):
            asyncio.run(cancel_after_the_first_group())
        self.assertGreaterEqual(len(list(self.client.list(self.prefix))), 12)
