"""Django's backends, through their blocking and their async methods. These tests need the member of test_client.py."""

import asyncio
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from typing import Any
from unittest import mock

from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.core.cache.backends.base import CacheKeyWarning
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings

from tests.test_recovery import until
from trivet import CallInfo, Client, TrivetError
from trivet.django import _clients
from trivet.django.cache import TrivetCache
from trivet.django.sessions import SessionStore

settings.configure(SECRET_KEY="test")


class AsyncMethods:
    """Runs `aget` for `get`, and so on."""

    def __init__(self, backend: object) -> None:
        self._backend = backend

    def __getattr__(self, name: str) -> Any:
        if method := getattr(self._backend, f"a{name}", None):
            return lambda *arguments, **options: asyncio.run(method(*arguments, **options))
        return getattr(self._backend, name)


class BackendTest(unittest.TestCase):
    wrap: Callable[[Any], Any] = staticmethod(lambda backend: backend)

    def setUp(self) -> None:
        self.prefix, self.client = f"{uuid.uuid4()}/", Client(timeout=60)
        self.addCleanup(self.client.close)
        self.calls: list[CallInfo] = []
        options = override_settings(
            TRIVET={"timeout": 60, "on_call": self.calls.append}, TRIVET_SESSION_PREFIX=self.prefix
        )
        options.enable()
        self.addCleanup(options.disable)
        self.addCleanup(self.close_clients)

    def close_clients(self) -> None:
        for client in _clients._clients.values():
            asyncio.run(client.close())

    def remaining(self) -> list[int | None]:
        """Returns the hours that each key has left."""
        items = [self.client.get(item.key) for item in self.client.list(self.prefix)]
        return [item.remaining and round(item.remaining / 3600) for item in items]


class CacheTest(BackendTest):
    def setUp(self) -> None:
        super().setUp()
        self.cache = self.wrap(TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "TIMEOUT": 3600}))

    def test_keeps_any_value_under_any_key(self) -> None:
        values = [None, True, 0, -(2**63), 10**5000, 1.5, "7", b"7", {1: (2,)}]
        self.assertEqual(self.cache.set_many(dict(enumerate(values))), [])
        found = self.cache.get_many(range(len(values) + 1))
        self.assertTrue(
            [(type(value), value) for value in found.values()] == [(type(value), value) for value in values]
        )
        keys = ["a" * 5000, "a" * 5001, "\ud800", "\udcff", "é/../\0"]
        with self.assertWarns(CacheKeyWarning):
            self.assertTrue(all(self.cache.add(key, n) for n, key in enumerate(keys)))
            self.assertEqual(list(map(self.cache.get, keys)), list(range(len(keys))))

    def test_sets_replaces_and_removes_timeouts(self) -> None:
        self.cache.set("k", 1.5)
        self.assertEqual((self.cache.add("k", 2), self.remaining()), (False, [1]))
        for timeout, hours in ((None, [None]), (7200, [2]), (10**12, [3650 * 24]), (0, [])):
            self.assertEqual(
                (self.cache.get("k"), self.cache.touch("k", timeout), self.remaining()), (1.5, True, hours)
            )
        self.assertEqual([self.cache.touch("k", None), self.cache.touch("k"), self.cache.delete("k")], [False] * 3)
        self.cache.set("k", 1)
        self.cache.set("k", 2, -1)
        self.assertEqual(self.cache.get_or_set("k", lambda: 3), 3)

    def test_counts_exactly_and_keeps_the_timeout(self) -> None:
        self.assertRaises(ValueError, self.cache.incr, "n")
        for start in (0, 2**63 - 5, Decimal("0.1")):
            self.cache.set("n", start, 7200)
            with ThreadPoolExecutor(4) as threads:
                counts = set(threads.map(self.cache.incr, ["n"] * 12))
            self.assertEqual(
                (counts, self.cache.decr("n", 12), self.remaining()), ({start + n + 1 for n in range(12)}, start, [2])
            )
        self.cache.set("n", "text")
        self.assertRaises(TypeError, self.cache.incr, "n")

    def test_a_value_that_does_not_fit_removes_the_one_before_it(self) -> None:
        self.cache.set_many(dict.fromkeys("abcd", "old"))
        with self.assertLogs("trivet", "WARNING"), mock.patch.object(TrivetCache, "_warned", -1e9):
            self.assertEqual(self.cache.set_many({"a": bytes(2**21), "b": "new", "c": bytes(2**25)}), ["a", "c"])
        self.assertEqual(self.cache.get_many("abcd"), {"b": "new", "d": "old"})

        self.client.request("PUT", "/v1/quotas", query={"prefix": self.prefix}, body={"limit_bytes": 1})
        self.addCleanup(self.client.request, "DELETE", "/v1/quotas", query={"prefix": self.prefix})
        until(lambda: not self.cache.add(str(uuid.uuid4()), 1))
        self.cache.set("b", "a longer value")
        self.assertEqual(self.cache.set_many({"d": "a longer value"}), ["d"])
        self.assertEqual((self.cache.get_many("abcd"), self.cache.get_or_set("a", 5)), ({}, 5))

    def test_handles_more_keys_than_a_request_and_clears_only_its_prefix(self) -> None:
        neighbors = [self.prefix[:-1] + end for end in ("", ".", "0")]
        for key in neighbors:
            self.client.put(key, 1)
        self.assertEqual(self.cache.set_many(dict.fromkeys(range(1200), 1)), [])
        self.cache.delete_many([*range(600), 1])
        self.assertEqual(list(self.cache.get_many(range(1200))), list(range(600, 1200)))
        with mock.patch("trivet.django.cache._CLEARED_AT_ONCE", 100):
            self.cache.clear()
        self.assertEqual([item.key for item in self.client.list(self.prefix[:-1])], neighbors)
        for prefix in ("", "cache", None):
            self.assertRaises(ImproperlyConfigured, TrivetCache, "", {"OPTIONS": {"prefix": prefix}})
        self.assertRaisesRegex(
            ImproperlyConfigured, "PREFIX", TrivetCache, "", {"OPTIONS": {"PREFIX": "other/", "MAX_ENTRIES": 5}}
        )


class SessionTest(BackendTest):
    def open(self, key: str | None = None) -> Any:
        return self.wrap(SessionStore(key))

    def login(self, user: str) -> Any:
        session = self.open()
        session.update({"_auth_user_id": user})
        session.save()
        return session

    def test_a_login_is_one_write_and_a_page_one_read(self) -> None:
        key = self.login("7").session_key
        self.assertEqual(self.open(key).get("_auth_user_id"), "7")
        self.assertEqual([call.op for call in self.calls], ["txn", "get"])
        self.assertRaises(CreateError, self.open(key).save, must_create=True)

    def test_ends_with_its_cookie(self) -> None:
        session = self.login("7")
        for expiry, hours in ((None, [14 * 24]), (3600, [1]), (timedelta(hours=2), [2]), (0, [14 * 24]), (-1, [])):
            session.set_expiry(expiry)
            session.save()
            self.assertEqual(self.remaining(), hours)

    def test_a_running_request_does_not_undo_a_logout(self) -> None:
        running = self.login("7")
        first = running.session_key
        running.cycle_key()
        self.assertEqual((running.exists(first), self.open(running.session_key).get("_auth_user_id")), (False, "7"))
        self.open(running.session_key).flush()
        self.assertRaises(UpdateError, running.save)
        running.cycle_key()
        running.save()
        self.assertEqual((running.get("_auth_user_id"), self.open(running.session_key).load()), (None, {}))

    def test_logs_a_user_out_everywhere(self) -> None:
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.prefix[:-1]}")
        sessions = [self.login(user) for user in ("7", "7", "7", "70", "\ud83d" * 2000)]
        with mock.patch("trivet.django.sessions._DELETED_AT_ONCE", 2):
            self.open().delete_all_of(7)
        self.assertEqual(
            [session.exists(session.session_key) for session in sessions], [False, False, False, True, True]
        )
        for wrong in (None, mock.Mock(pk=7)):
            self.assertRaises(TypeError, self.open().delete_all_of, wrong)

    def test_a_bad_cookie_is_no_session_but_an_outage_is_an_error(self) -> None:
        self.client.put(f"{self.prefix}foreign-value", [1])
        for cookie in ("a" * 5000, "../../\udcff\0\r\n", "unknown-but-valid", "foreign-value"):
            session = self.open(cookie)
            session.save()
            self.assertRegex(session.session_key, "^[a-z0-9]{32}$")
            self.assertFalse(session.exists(cookie))
        self.close_clients()
        with override_settings(TRIVET={"endpoints": "https://127.0.0.1:1", "timeout": 0.1}):
            key = session.session_key
            session = self.open(key)
            self.assertRaises(TrivetError, session.get, "user")
            self.assertEqual(session.session_key, key)


class AsyncCacheTest(CacheTest):
    wrap = AsyncMethods


class AsyncSessionTest(SessionTest):
    wrap = AsyncMethods
