"""What a write costs when fifty processes share a cache at the quota of the guide. It needs `trivet` in the PATH."""

import collections
import multiprocessing
import os
import unittest
import uuid
from base64 import b64encode
from unittest import mock

from django.conf import settings

from trivet._transport import Transport
from trivet.django._entries import dumps
from trivet.django.cache import TrivetCache
from trivet.testing import start_server

QUOTA_BYTES = 64 * 2**20
WORKERS = 50
WRITES = 5
PAGE = "views.decorators.cache.cache_page."

settings.configure(SECRET_KEY="test", TRIVET={"timeout": 60})
fork = multiprocessing.get_context("fork")
barrier = fork.Barrier(WORKERS)


def work(endpoint, name, value):
    """Runs in a process of its own. It counts a request once, however often a busy machine makes the client send it."""

    async def counted(transport, call, deadline):
        cost.update(requests=1, bytes=len(call.body), scans=b'"sort"' in call.body or b'_mod_revision"' in call.body)
        response, attempt = await send(transport, call, deadline)
        cost.update(bytes=len(response.content))
        return response, attempt

    cache, cost, send = TrivetCache(endpoint, {}), collections.Counter(), Transport.send
    cache.delete("connect")
    barrier.wait(120)
    with mock.patch.object(Transport, "send", counted):
        for _ in range(WRITES):
            cost.update(dropped=len(cache.set_many({name + uuid.uuid4().hex: value})))
    return cost


class QuotaTest(unittest.TestCase):
    def setUp(self):
        for name in [name for name in os.environ if name.startswith("TRIVET_")]:
            del os.environ[name]
        self.server = start_server()
        self.addCleanup(self.server.stop)

    def used_bytes(self):
        return self.server.client.request("GET", "/v1/quotas")["quotas"][0]["used_bytes"]

    def fill(self, name, value):
        """Leaves less room than one entry needs."""
        stored = dumps(value)
        entry_bytes = len(f"cache/:1:{name}") + 32 + len(stored) + 128
        put = {"op": "put", "value64": b64encode(stored).decode()}
        while count := min((QUOTA_BYTES - self.used_bytes()) // entry_bytes, 2**21 // entry_bytes, 512):
            puts = [{**put, "key": f"cache/:1:{name}{uuid.uuid4().hex}"} for _ in range(count)]
            self.server.client.txn(then=puts, timeout=120)

    def check(self, name, value):
        client = self.server.client
        client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": QUOTA_BYTES})
        self.fill(name, value)
        with fork.Pool(WORKERS) as pool:
            costs = pool.starmap(work, [(self.server.endpoint, name, value)] * WORKERS, 1)
        cost = sum(costs, collections.Counter())
        self.assertEqual((cost["dropped"], cost["scans"]), (0, 0))
        self.assertLess(cost["requests"] / (WORKERS * WRITES), 8)
        self.assertLess(cost["bytes"] / (WORKERS * WRITES), 1.5 * 2**20)
        self.assertGreater(self.used_bytes(), QUOTA_BYTES / 2)

    def test_small_entries(self):
        self.check("profile:", bytes(60))

    def test_pages_of_100_kb(self):
        self.check(PAGE, bytes(100_000))
