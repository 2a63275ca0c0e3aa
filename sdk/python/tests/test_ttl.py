"""The kinds of TTL. These tests need the same member as test_client.py."""

import unittest
import uuid

from trivet import Client, Once


class TtlTest(unittest.TestCase):
    def test_a_ttl_pauses_only_on_request_and_keeps_its_kind(self) -> None:
        prefix = f"{uuid.uuid4()}/"
        with Client(timeout=60) as client:
            client.put(prefix + "real", 1, ttl=3600)
            client.put(prefix + "a", 1, ttl=3600, ttl_pauses=True)
            client.txn(then=[{"op": "put", "key": prefix + "b", "json": 1, "ttl": "1h", "ttl_pauses": True}])
            client.update(prefix + "c", lambda _: 1, ttl_if_new=3600, ttl_pauses=True)
            client.update_many([prefix + "d", prefix + "real"], lambda _: [2, 2], ttl_if_new=3600, ttl_pauses=True)
            client.update_once(Once(prefix, "record"), [prefix + "a"], lambda _: ([2], None))
            client.touch(prefix + "b", ttl=7200)
            pausing = [
                item["key"].removeprefix(prefix)
                for item in client.request("GET", "/v1/kv", query={"prefix": prefix})["items"]
                if "deadline" not in client.request("GET", f"/v1/leases/{item['lease']}")
            ]
            self.assertEqual(pausing, ["a", "b", "c", "d", "record"])
            with self.assertRaisesRegex(TypeError, "needs a ttl"):
                client.update(prefix + "a", lambda _: 3, ttl_pauses=True)
