"""Values, `update` and arguments. These tests need the member of test_client.py."""

import copy
import dataclasses
import math
import unittest
import uuid
from datetime import date, timedelta
from decimal import Decimal

import pydantic

from trivet import Client, Item, TrivetError
from trivet._json import Base64, decoder, encode
from trivet._values import staleness_ms


class ValuesTest(unittest.TestCase):
    def setUp(self) -> None:
        self.key, self.client = str(uuid.uuid4()), Client(timeout=timedelta(minutes=1), decimals=True)
        self.addCleanup(self.client.close)

    def test_stores_dicts_dataclasses_and_models_alike(self) -> None:
        fields = {"price": Decimal("1234567890.123456780"), "id": uuid.UUID(int=1), "day": date(2030, 1, 2)}
        model = pydantic.create_model("Order", **{name: (type(value), ...) for name, value in fields.items()})
        for kind in (dict, dataclasses.make_dataclass("Order", fields), model):
            self.client.put(self.key, [kind(**fields)])
            self.assertEqual(self.client.get_bytes(self.key).decode(), f'[{{"price":1234567890.123456780,"id":"{fields["id"]}","day":"2030-01-02"}}]')
            self.assertEqual(model.model_validate(self.client.get(self.key).value[0]), model(**fields))

    def test_refuses_what_would_be_read_as_something_else(self) -> None:
        deep: object = 1
        for _ in range(32):
            deep = [deep]
        self.client.put(self.key, deep)
        cycle: list[object] = []
        cycle.append(cycle)
        model = pydantic.create_model("Model", secret=(pydantic.SecretStr | None, None), number=(object, 0))
        for value in ([deep], cycle, {7: 1, "7": 2}, "\ud83d", Decimal("NaN"), [b"a"], model(secret="a"), model(number=math.inf), model):
            self.assertRaises((TypeError, ValueError), self.client.put, self.key, value)
            self.assertRaises((TypeError, ValueError), self.client.update, self.key, lambda _, value=value: value)
            self.assertRaises((TypeError, ValueError, TrivetError), self.client.txn, then=[{"op": "put", "key": self.key, "json": value}])
        self.assertEqual(self.client.get(self.key).value, deep)

    def test_update_keeps_the_ttl_and_the_text_of_numbers(self) -> None:
        numbers = b"1234567890.12345678,1.50,1e999,-0,1E2," + b"9" * 5000
        for decimals in (False, True):
            with Client(timeout=60, decimals=decimals) as client:
                client.put(self.key, b"[%s]" % numbers, ttl=timedelta(hours=1))
                client.update(self.key, lambda old: [1.5, *copy.deepcopy(old)])
                self.assertRaises(TypeError, client.update, self.key, lambda old: old.clear())
                self.assertEqual(client.get_bytes(self.key), b"[1.5,%s]" % numbers)
                self.assertGreater(client.get(self.key).remaining, 3000)

    def test_encodes_base64_like_any_text_also_beside_exact_numbers(self) -> None:
        value = {"a": [Base64.of(b"\xff\xfe"), Decimal("1.50"), Base64.of(b"")], "b": Base64.of(b"12")}
        self.assertEqual(encode(value), b'{"a":["//4=",1.50,""],"b":"MTI="}')

    def test_decodes_only_one_whole_document(self) -> None:
        decode = decoder(False)
        self.assertEqual([decode(text) for text in (b"[1]", b"[1]\n", b" [1] \r\n")], [[1]] * 3)
        for text in (b"", b"[1]<html>", b"[1]\n[2]"):
            self.assertRaises(ValueError, decode, text)

    def test_an_item_that_is_read_has_all_the_fields_of_one_that_is_constructed(self) -> None:
        revision = self.client.put(self.key, 1).revision
        self.assertEqual(vars(self.client.get(self.key)), vars(Item(self.key, 1, 1, revision, revision)))

    def test_a_bound_is_never_rounded_up(self) -> None:
        self.assertEqual([staleness_ms(bound) for bound in (timedelta(seconds=2), 0.0019, 0.0009)], [2000, 1, 0])

    def test_get_many_exceeds_the_limits_of_a_transaction(self) -> None:
        self.client.txn(then=[{"op": "put", "key": self.key, "json": 1, "ttl": timedelta(hours=1)}])
        self.assertEqual([item and item.value for item in self.client.get_many([self.key, "missing\udcff"] * 300)], [1, None] * 300)
        self.client.put(self.key, b"x" * 2**20)
        self.assertEqual([len(item.value) for item in self.client.get_many([self.key] * 9)], [2**20] * 9)
        self.assertEqual(self.client.get_many([]), [])
        self.assertRaises(TypeError, self.client.get_many, self.key)

    def test_reports_what_has_no_effect(self) -> None:
        self.assertFalse(self.client.txn(if_=[{"key": self.key, "target": "version", "op": ">", "number": 0}]))
        self.assertTrue(self.client.txn())
        self.assertRaisesRegex(TypeError, "count", self.client.query, "index", count=True)
        with self.assertWarnsRegex(UserWarning, "client_key") as caught:
            Client(client_key="key")
        self.assertEqual(caught.filename, __file__)
        self.assertRaisesRegex(TrivetError, "bad_request", self.client.request, "GET", "/v1/status", headers={"a": "b\r\nc: d"})

    def test_a_revision_that_is_text_cannot_add_a_header(self) -> None:
        key = str(uuid.uuid4())
        revision = self.client.put(key, 1).revision
        self.assertRaisesRegex(TrivetError, "bad_request", self.client.put, key, 2, if_revision=f'{revision}"\r\nother: "')
        self.assertEqual(self.client.put(key, 3, if_revision=str(revision)).version, 2)
