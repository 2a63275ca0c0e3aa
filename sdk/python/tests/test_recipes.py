"""Runs the recipes of docs/sql.md as they are printed. These tests need trivet in the PATH."""

import re
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from trivet import Client, Once, TrivetError, Tx
from trivet.testing import start_server

RECIPES = {
    "test_" + section.split("\n")[0].lower().replace(" ", "_"): code[1]
    for section in (Path(__file__).parents[3] / "docs/sql.md").read_text().split("\n### ")
    if (code := re.search("```python\n(.*?)```", section, re.DOTALL))
}


class RecipeTest(unittest.TestCase):
    """Each test is named after the heading of its recipe."""

    @classmethod
    def setUpClass(cls):
        server = start_server()
        cls.addClassCleanup(server.stop)
        cls.client = Client(server.endpoint, token="", timeout=60)
        cls.addClassCleanup(cls.client.close)

    def recipe(self, **variables):
        scope = {"trivet": self.client, "Tx": Tx, "Once": Once, "timedelta": timedelta, "partial": partial} | variables
        exec(RECIPES[self._testMethodName], scope)
        return scope

    def values(self, prefix):
        return [item.value for item in self.client.list(prefix)]

    def jobs(self, queue):
        return self.client.request("GET", f"/v1/queues/{queue}")["ready"]

    def test_each_recipe_has_a_test(self):
        self.assertLessEqual(set(RECIPES), set(dir(self)))

    def test_take_from_stock(self):
        self.client.put("items/mug", {"stock": 5})
        order = {"lines": [{"item": "mug", "count": 1}, {"item": "mug", "count": 2}]}
        self.recipe(id="a", order=order)
        self.assertRaisesRegex(TrivetError, "^key_exists", self.recipe, id="a", order=order)
        self.assertRaisesRegex(TrivetError, "^out_of_bounds", self.recipe, id="ab", order=order)
        self.assertEqual(
            (self.values("items/"), self.values("sales/a"), self.jobs("mail")), ([{"stock": 2}], [order], 1)
        )

    def test_apply_a_webhook_once(self):
        def deliver(id):
            self.recipe(event={"id": id, "customer": "ann", "cents": 5})

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(deliver, "aaba"))
        self.assertRaises(ValueError, deliver, None)
        self.assertEqual((self.values("balances/"), self.jobs("receipts")), ([10], 2))

    def test_limit_a_rate(self):
        for _ in range(100):
            self.recipe(user="ann")
        self.assertRaisesRegex(TrivetError, "^out_of_bounds", self.recipe, user="ann")

    def test_keep_a_field_unique(self):
        self.recipe()
        self.client.put("users/1", {"email": "ann@example.com"})
        self.assertRaisesRegex(TrivetError, "^not_unique", self.client.put, "users/2", {"email": "Ann@example.com"})

    def test_generate_ids(self):
        for n in (1, 2):
            self.recipe(order={"n": n})
        self.assertEqual(self.client.get("sales/000000000002").value, {"n": 2})

    def test_filter_without_an_index(self):
        for i, more in enumerate([{}, {"packer": None}, {"packer": "bob"}, {"labels": []}]):
            self.client.put(f"sales/g{i}", {"labels": ["gift"]} | more)
        self.assertEqual(self.recipe()["unpacked"], 2)

    def test_add_a_field(self):
        self.client.put("users/plan1", {"plan": "pro"})
        self.client.put("users/plan2", {})
        self.recipe()
        self.assertEqual(self.values("users/plan"), [{"plan": "pro"}, {"plan": "free"}])

    def test_fetch_the_next_page(self):
        types = {"/customer": "text", "/status": "text", "/created": "time"}
        self.client.create_index("sales", prefix="sales/", fields=[{"field": f, "type": t} for f, t in types.items()])
        days = [datetime(2026, 1, day, tzinfo=timezone.utc) for day in range(1, 23)]
        for i, day in enumerate(days):
            self.client.put(f"sales/p{i}", {"customer": "ann", "status": "paid", "created": day})
        cursor = self.recipe(since=days[1], cursor=None)["page"].next
        self.assertEqual([item.key for item in self.recipe(since=days[1], cursor=cursor)["page"].items], ["sales/p1"])

    def test_delete_a_parent_with_its_children(self):
        for keys in (["sales/7", "lines/70/a"], [f"lines/7/{i}" for i in range(511)]):
            self.client.update_many(keys, lambda old: [{}] * len(old))
        self.recipe(id=7)
        self.assertEqual((self.client.get("sales/7"), self.values("lines/")), (None, [{}]))

    def test_rename_a_field(self):
        def listed_before_traffic(prefix):
            items = list(self.client.list(prefix))
            self.client.put("tickets/2", {"assignee": 9, "owner": 9})
            self.client.delete("tickets/3")
            return items

        for n in (1, 2, 3):
            self.client.put(f"tickets/{n}", {"assignee": n})
        self.recipe(trivet=SimpleNamespace(list=listed_before_traffic, transaction=self.client.transaction))
        self.assertEqual(self.values("tickets/"), [{"assignee": n, "owner": n} for n in (1, 9)])
