"""Updates that depend on queries, jobs that move with them, and evictable keys. These tests need trivet in the PATH."""

import asyncio
import functools
import itertools
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from datetime import date, datetime, timezone
from pathlib import Path
from types import MethodType
from typing import Any
from unittest import mock

from trivet import AsyncClient, AsyncTx, Client, Deleted, Once, Tx
from trivet._transport import Transport
from trivet.testing import start_server

GUIDE = (Path(__file__).parents[3] / "docs/typescript-and-python.md").read_text()
EXAMPLE = GUIDE.split("## Depend on a query")[1].split("```python\n")[1].split("```")[0]


class TakenError(Exception):
    pass


def at(hour: int) -> datetime:
    return datetime(date.today().year + 2, 1, 1, hour, tzinfo=timezone.utc)


def traced(fn: Callable[..., Any]) -> Callable[..., Any]:
    return functools.wraps(fn)(lambda *arguments: fn(*arguments))


class BookingTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.server = start_server()
        cls.addClassCleanup(cls.server.stop)
        cls.client = Client(cls.server.endpoint, token="", timeout=60)
        cls.addClassCleanup(cls.client.close)
        fields = [{"field": "/room", "type": "text"}, {"field": "/end", "type": "time"}]
        cls.client.create_index("bookings", prefix="bookings/", fields=fields)

    def jobs(self, queue: str, state: str = "delayed") -> Any:
        return self.client.request("GET", f"/v1/queues/{queue}/jobs?state={state}")["jobs"]

    def test_the_guides_booking_goes_to_one_of_twelve_callers_and_its_reminder_moves_and_ends_with_it(self) -> None:
        def book(key: str, start: datetime, end: datetime, function: str = "book") -> str | None:
            names = {"trivet": self.client, "Tx": Tx, "datetime": datetime, "TakenError": TakenError}
            code = EXAMPLE.replace("transaction(book)", f"transaction({function})")
            try:
                exec(code, names | {"key": key, "room": "blue", "start": start, "end": end})
            except TakenError:
                return None
            return key

        with ThreadPoolExecutor(12) as threads:
            [key] = filter(None, threads.map(lambda i: book(f"bookings/{i}", at(i % 2), at(2)), range(12)))
        self.assertRaisesRegex(ValueError, "must end after", book, key, at(6), at(5))
        book(key, at(5), at(6), "move")
        self.assertEqual(
            [(job["unique"], job["run_at"][:19]) for job in self.jobs("reminders")], [(key, at(5).isoformat()[:19])]
        )
        book(key, at(5), at(6), "cancel")
        self.assertRaisesRegex(LookupError, "canceled", book, key, at(5), at(6), "move")
        self.assertEqual((self.jobs("reminders"), self.client.get(key)), ([], None))

    def test_every_kind_of_update_runs_again_if_and_only_if_what_it_read_through_tx_has_changed(self) -> None:
        def check(update: Callable[..., object], read: Callable[[Tx, str], object], inside: bool) -> None:
            def change(_: object, tx: Tx) -> int:
                read(tx, room)
                if (run := next(runs)) == 1:
                    written = room if inside else str(uuid.uuid4())
                    Context().run(
                        client.put, f"bookings/{written}/a", {"room": written, "end": at(0)}
                    )  # as another caller
                tx.ops.append({"op": "add", "key": f"{room}/commits", "delta": 1})
                return run

            room, runs = str(uuid.uuid4()), itertools.count(1)
            update(room, change)
            self.assertEqual([item.value for item in client.get_many([room, f"{room}/commits"])], [1 + inside, 1])

        client = self.client
        updates = [
            client.update,
            lambda key, change: client.update_many([key], lambda old, tx: [change(old, tx)]),
            lambda key, change: client.update_once(Once("r/", key), [key], lambda old, tx: ([change(old, tx)], None)),
        ]
        reads = [
            lambda tx, room: list(tx.list(f"bookings/{room}/")),
            lambda tx, room: list(tx.query("bookings", equal=[room])),
            lambda tx, room: tx.query_page("bookings", equal=[room]),
        ]
        for case in itertools.product(updates, reads, (True, False)):
            check(*case)

    def test_tasks_that_race_for_a_room_get_it_once(self) -> None:
        async def book(_: object, tx: AsyncTx) -> object:
            if [other async for other in tx.query("bookings", equal=["red"])]:
                raise TakenError
            return {"room": "red", "end": at(0)}

        async def race() -> list[object]:
            async with AsyncClient(self.server.endpoint, token="", timeout=60) as client:
                calls = [client.update(f"bookings/red-{i}", book) for i in range(12)]
                return await asyncio.gather(*calls, return_exceptions=True)

        self.assertEqual(sum(isinstance(result, TakenError) for result in asyncio.run(race())), 11)

    def test_concurrent_queries_share_a_request(self) -> None:
        async def query() -> list[object]:
            async with AsyncClient(self.server.endpoint, token="", timeout=60) as client:
                return await asyncio.gather(*(client.query_page("bookings", equal=[room]) for room in rooms))

        self.client.put("bookings/green", {"room": "green", "end": at(0)})
        rooms = ("green", "none")
        alone = [self.client.query_page("bookings", equal=[room]) for room in rooms]
        with mock.patch.object(Transport, "send", autospec=True, side_effect=Transport.send) as sent:
            self.assertEqual((asyncio.run(query()), sent.call_count), (alone, 1))

    def test_only_a_function_that_needs_a_tx_gets_one_and_cannot_use_it_later(self) -> None:
        key, kept = str(uuid.uuid4()), list[Tx]()
        self.assertEqual(self.client.update(key, lambda _, step=1: step), 1)
        self.assertEqual(self.client.update(key, str), "1")
        self.client.update(key, lambda _, tx: kept.append(tx) or 1)
        with self.assertRaises(AttributeError):
            kept[0].ops.append({"op": "delete", "key": key})

    def test_a_decorator_with_its_own_parameters_decides_whether_a_function_gets_a_tx(self) -> None:
        cases = [
            (lambda step, old: 0, lambda old: 1),
            (lambda old: 0, lambda old, tx: 1),
            (lambda old, tx: 0, lambda *arguments: len(arguments) - 1),
        ]
        for wrapped, wrapper in cases:
            decorated = functools.wraps(wrapped)(wrapper)
            for fn in (decorated, traced(decorated)):
                self.assertEqual(self.client.update("decorated", fn), 1)
        method = functools.wraps(lambda self, step, old: 0)(lambda self, old: 1)
        self.assertEqual(self.client.update("decorated", MethodType(traced(method), self)), 1)

    def test_a_key_stays_evictable_through_updates_and_a_watch_reports_its_eviction(self) -> None:
        client, keys = self.client, ["cache/a", "cache/b"]
        for key in keys:
            client.put(key, 1, evictable=True)
        client.update(keys[0], lambda _: 2)
        client.update_many(keys, lambda _: [3, 3])
        client.put(keys[1], 4)
        self.assertEqual([item.evictable for item in client.get_many(keys)], [True, False])
        with client.watch(key=keys[0]) as watch:
            next(watch)
            client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": 5000})
            for i in range(100):
                client.put(f"cache/{i}", 1, evictable=True)
            self.assertEqual(next(watch).events, [Deleted(keys[0], "evicted")])
