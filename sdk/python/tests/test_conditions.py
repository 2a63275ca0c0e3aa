"""A condition, bound, guard or filter that is named without a value is refused, and so is an unknown option.

Every option of the client and every field of the API's operations must be classified here.
These tests need the member of test_client.py.
"""

import inspect
import json
import threading
import unittest
import uuid
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from trivet import Client, Job, Once
from trivet._config import Config
from trivet._transport import Transport

ABSENT: list[object] = [None]
ABSENT_OR_EMPTY = [*ABSENT, ""]


def refuse(values: list[object], names: str) -> dict[str, list[object]]:
    return dict.fromkeys(names.split(), values)


REFUSED = {
    **refuse(ABSENT_OR_EMPTY, "if if_revision if_match if_none_match min max unique unchanged once"),
    **refuse([*ABSENT_OR_EMPTY, []], "guard"),
    # An empty filter of a read asks for everything, and an empty list of comparisons is computed, not missing.
    **refuse(ABSENT, "prefix prefix64 equal in where"),
}
REFUSED_IN = {
    "delete": refuse(ABSENT_OR_EMPTY, "key key64 prefix prefix64 start start64 end end64"),
    # An empty value is an operand, and an empty field means the whole value. A JSON null is an operand too.
    "comparison": refuse(ABSENT, "key key64 target op number field value value64"),
}
# The names that may lack a value, by reason.
EXCEPTIONS = {
    "A read's missing cursor or bound means none": """after start start64 start_after end end64 end_at limit offset
        revision min_mod_revision max_mod_revision min_create_revision max_create_revision""",
    "It shapes the result": "reverse count keys_only count_only sort order prev",
    "A missing flag is off, which is the narrower choice": "all dead refund repeatable evictable replace check",
    "The service's caller may send no key, and the client's own retries are still applied once": "idempotency_key seq",
    "It says how to store a write, not whether to apply it": """ttl ttl_if_new ttl_pauses expires_at keep_ttl keep_value keep_lease lease delay run_at
        ttl_ends_at group error owner""",
    "It has a safe default": """timeout stop wait strict concurrency max_attempts visibility job_timeout grace backoff
        max_backoff max_staleness ordered skip_suspects""",
    "It is required, so the client or the member refuses the request without it": """op key key64 value value64 json
        delta field fields queue index id receipt""",
    "Without it, the request does less": "then else add",
    "Its own fields are checked": "query headers body",
}


class ConditionsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.key, self.client = str(uuid.uuid4()), Client(timeout=60)
        self.addCleanup(self.client.close)
        self.client.put(self.key, 1)
        self.write = {"op": "put", "key": self.key, "json": 2}

    def tearDown(self) -> None:
        items = [(item.key, item.value, item.version) for item in self.client.list(self.key)]
        self.assertEqual(items, [(self.key, 1, 1)])
        self.assertEqual(list(self.client.list(f"queues/{self.key}/")), [])

    def missing_values(self, name: str, kind: str = "") -> list[object]:
        """Returns the values that must be refused."""
        values = REFUSED_IN.get(kind, {}).get(name) or REFUSED.get(name, [])
        excepted = any(name in names.split() for names in EXCEPTIONS.values())
        self.assertTrue(values or excepted, f"{name} must be classified as refused, or as an exception")
        return values

    def assert_refused(self, call: Callable[[], object], name: str) -> None:
        with self.assertRaisesRegex(TypeError, f"(?i)^{name} is .*omit it", msg=call):
            call()

    def test_every_call_refuses_unknown_options_and_conditions_without_a_value_before_it_sends_anything(self) -> None:
        client, key = self.client, self.key
        calls: dict[str, Callable[..., object]] = {
            "get": partial(client.get, key),
            "get_many": partial(client.get_many, [key]),
            "get_bytes": partial(client.get_bytes, key),
            "put": partial(client.put, key, 2),
            "update": partial(client.update, key, lambda _: 2),
            "update_many": partial(client.update_many, [key], lambda _: [2]),
            "update_once": partial(client.update_once, Once(key, key), [key], lambda _: ([2], None)),
            "transaction": partial(client.transaction, lambda tx: tx.put(key, 2)),
            "cancel_job": partial(client.cancel_job, key, unique="a"),
            "patch": partial(client.patch, key, {}),
            "patch_all": partial(client.patch_all, key, {"a": 1}),
            "delete": partial(client.delete, key),
            "delete_all": partial(client.delete_all, key),
            "add": partial(client.add, key),
            "touch": partial(client.touch, key),
            "txn": partial(client.txn, then=[self.write]),
            "list": partial(client.list, key),
            "count": partial(client.count, key),
            "create_index": partial(client.create_index, key, prefix=key, fields=[{"field": "", "type": "decimal"}]),
            "query_page": partial(client.query_page, key),
            "query": lambda **options: list(client.query(key, **options)),
            "watch": client.watch,
            "lock": partial(client.lock, key),
            "enqueue": partial(client.enqueue, key, 1),
            "work": partial(client.work, key, print),
            "every": partial(client.every, key, 1),
            "request": partial(client.request, "PUT", f"/v1/kv/{key}", body=2),
            "close": client.close,
        }
        self.assertEqual(sorted(calls), [name for name in dir(Client) if not name.startswith("_")])
        with mock.patch.object(Transport, "send", side_effect=AssertionError("a request was sent")):
            for method, call in calls.items():
                self.assertRaisesRegex(TypeError, "misspelled", call, misspelled=1)
                signature = inspect.signature(getattr(Client, "query_page" if method == "query" else method))
                for option in [p.name for p in signature.parameters.values() if p.kind is p.KEYWORD_ONLY]:
                    for value in self.missing_values(name := option.rstrip("_")):
                        if method == "watch":  # it needs exactly one of key and prefix
                            self.assertRaisesRegex(ValueError, "either a key or a prefix", call, **{option: value})
                        else:
                            self.assert_refused(partial(call, **{option: value}), name)
            self.assertRaisesRegex(TypeError, "the prefix is None", client.list, None)
            self.assertRaisesRegex(TypeError, "the delta is None", client.add, key, None)
            self.assertRaisesRegex(TypeError, "a guard must be", client.put, key, 2, guard=False)

    def test_every_route_for_operations_refuses_their_conditions_without_a_value(self) -> None:
        client, key, write = self.client, self.key, self.write
        schemas = json.loads((Path(__file__).parents[3] / "httpapi/openapi.json").read_text())["components"]["schemas"]

        def variants(schema: dict[str, Any], kind: str, base: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
            return [(n, {**base, n: value}) for n in schema["properties"] for value in self.missing_values(n, kind)]

        cases = []
        for reference in schemas["TxnOp"]["oneOf"] + schemas["BatchOp"]["oneOf"]:
            schema = schemas[reference["$ref"].rpartition("/")[2]]
            kind = schema["properties"]["op"].get("const") or schema["properties"]["op"]["enum"][0]
            target = {"start": key, "end": f"{key}0"} if kind == "delete" else {"key": key}
            cases += variants(schema, kind, {"op": kind, **target})
        comparisons = variants(schemas["Compare"], "comparison", {"key": key, "target": "version", "op": ">"})
        cases += [(name, {"op": "txn", "if": [comparison], "then": [write]}) for name, comparison in comparisons]
        for name, increment in variants(schemas["Increment"], "", {"field": "", "delta": 1}):
            cases.append((name, {"op": "patch", "key": key, "add": [increment]}))
        self.assertIn(("end", "delete"), [(name, op["op"]) for name, op in cases])

        for name, comparison in comparisons:
            self.assert_refused(partial(client.txn, if_=[comparison], then=[write]), name)
        jobs, stop, queue = list[Job](), threading.Event(), str(uuid.uuid4())
        client.enqueue(queue, 1)
        client.work(queue, lambda job: (jobs.append(job), stop.set()), stop=stop)
        routes: list[Callable[[Any], object]] = [
            lambda op: client.txn(then=[write, op]),
            lambda op: client.txn(then=[write], else_=[{"op": "txn", "then": [op]}]),
            lambda op: client.update_once(Once(key, key), [], lambda _: ([], None, [write, op])),
            lambda op: client.request("POST", "/v1/txn", body={"then": [write, op]}),
            lambda op: client.request("POST", "/v1/batch", body={"ops": [write, op]}),
            lambda op: jobs[0].done([write, op]),
        ]
        for route in routes:
            for name, op in cases:
                self.assert_refused(partial(route, op), name)

    def test_a_near_miss_of_a_variable_is_refused_only_if_the_client_would_use_the_default_endpoints(self) -> None:
        def configure(environment: dict[str, str], endpoints: str | None = None) -> None:
            Config(endpoints, None, None, None, None, None, None, 10, environment)

        url = "http://127.0.0.1:1"
        for name in (
            "TRIVET_ENDPOINT",
            "TRIVET_ENDPIONTS",
            "TRIVET_ENDPOINTSS",
            "trivet-endpoints",
            "\ufeffTRIVET_ENDPOINTS",
        ):
            self.assertRaisesRegex(ValueError, "did you mean TRIVET_ENDPOINTS", configure, {name: url})
            configure({name: ""})
            configure({name: url, "TRIVET_ENDPOINTS": url})
            configure({name: url}, url)
        self.assertRaisesRegex(ValueError, "did you mean TRIVET_CERTS", configure, {"TRIVET_CERT": "a"})
        configure({"TRIVET_CERT": "a", "TRIVET_TOKENFILE": "a"}, url)
        configure({"TRIVET_CERT": "a", "TRIVET_TOKENFILE": "a", "TRIVET_ENDPOINTS": url})
        # Kubernetes sets most of these for services named trivet, trivet-ca and trivet-client.
        for name in ("PORT", "SERVICE_HOST", "PORT_7071_TCP", "CA_PORT", "CLIENT_PORT", "TOKENS", "CLIENT_CA", "ID"):
            configure({f"TRIVET_{name}": url})
