"""The guide's booking, and the tx of an update. These tests need trivet in the PATH."""

import asyncio
import functools
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, timezone
from pathlib import Path
from types import MethodType
from typing import Any

from trivet import AsyncClient, AsyncTx, Client, Tx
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
