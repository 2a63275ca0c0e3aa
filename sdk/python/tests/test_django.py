"""Django's backends, through their blocking and their async methods. These tests need the member of test_client.py."""

import asyncio
import fnmatch
import pickle
import random
import tempfile
import traceback
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.contrib.sessions.backends.cache import KEY_PREFIX as CACHE
from django.contrib.sessions.backends.cache import SessionStore as CacheSessionStore
from django.core.cache import caches
from django.core.cache.backends.base import CacheKeyWarning
from django.core.cache.utils import make_template_fragment_key
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpResponse
from django.test import RequestFactory, override_settings
from django.views.decorators.cache import cache_page

from trivet import CallInfo, Client, TrivetError
from trivet.django import _clients, _entries, _session_keys
from trivet.django._pattern import Pattern
from trivet.django.cache import LockError, LockNotOwnedError, TrivetCache
from trivet.django.sessions import SessionStore
from trivet.testing import start_server

settings.configure(SECRET_KEY="test")
CACHED_DB = "django.contrib.sessions.cached_db"  # importing that engine needs its app


class AsyncMethods:
    """Runs `aget` for `get`, and so on."""

    def __init__(self, backend: object) -> None:
        self._backend = backend

    def __getattr__(self, name: str) -> Any:
        if method := getattr(self._backend, f"a{name}", None):
            return lambda *arguments, **options: asyncio.run(method(*arguments, **options))
        return getattr(self._backend, name)


def stores(cache: Any, key: object, value: object) -> bool:
    return not cache.set_many({key: value})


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

    def set_quota(self, limit_bytes: int) -> None:
        quota = {"limit_bytes": limit_bytes, "indexes": True}
        self.client.request("PUT", "/v1/quotas", query={"prefix": self.prefix}, body=quota)

    def remaining(self) -> list[int | None]:
        """Returns the hours that each key has left."""
        items = [self.client.get(item.key) for item in self.client.list(self.prefix)]
        return [item.remaining and round(item.remaining / 3600) for item in items]

    def run_in_real_time(self) -> list[bool]:
        """Reports for each key whether it has a TTL that no outage or restore postpones."""
        items = self.client.request("GET", "/v1/kv", query={"prefix": self.prefix})["items"]
        return ["deadline" in self.client.request("GET", f"/v1/leases/{item['lease']}") for item in items]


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
        self.assertTrue([(type(v), v) for v in map(self.cache.get, found)] == [(type(v), v) for v in values])
        keys = ["a" * 5000, "a" * 5001, "\ud800", "\udcff", "é/../\0"]
        with self.assertWarns(CacheKeyWarning):
            self.assertTrue(all(self.cache.add(key, n) for n, key in enumerate(keys)))
            self.assertEqual(list(map(self.cache.get, keys)), list(range(len(keys))))

    def test_stores_a_page_without_padding_and_reads_a_padded_one(self) -> None:
        key, stored = "views.decorators.cache.cache_header.a", pickle.dumps(["HTTP_COOKIE"], 5)
        self.cache.set(key, ["HTTP_COOKIE"])
        (item,) = self.client.list(self.prefix)
        self.assertEqual(item.value, stored)
        self.client.put(item.key, stored.ljust(1024, b"\0"))  # as release 0.11 stored it
        self.assertTrue(self.cache.touch(key, None))
        self.assertEqual([self.cache.get(key), self.cache.get_many([key])[key]], [["HTTP_COOKIE"]] * 2)

    def test_set_returns_nothing_unless_it_has_a_condition(self) -> None:
        results = [self.cache.set("k", 1, nx=True), self.cache.set("k", 2), self.cache.set("k", 3, nx=True)]
        self.assertEqual((results, self.cache.get("k")), ([True, None, False], 2))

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

    def test_no_outage_postpones_a_timeout(self) -> None:
        self.cache.set_many({"counted": 1, "set": 1})
        self.cache.incr("counted")
        self.cache.add("added", 1)
        self.cache.set("touched", "text", None)
        self.cache.touch("touched")
        self.assertEqual(self.run_in_real_time(), [True] * 4)

    def test_the_timeout_of_a_lock_pauses(self) -> None:
        with self.cache.lock("k", timeout=60) as lock:
            lock.extend(60)
            self.assertEqual(self.run_in_real_time(), [False])

    def test_a_touch_renews_an_entry_that_has_a_fixed_end(self) -> None:
        self.cache.set("k", 1)
        (item,) = self.client.list(self.prefix)
        self.client.put(item.key, 1, expires_at=datetime.now(timezone.utc) + timedelta(hours=1), evictable=True)
        self.assertEqual((self.cache.touch("k", 7200), self.remaining(), self.run_in_real_time()), (True, [2], [True]))
        self.assertTrue(self.client.get(item.key).evictable)

    def test_a_touch_undoes_no_concurrent_write(self) -> None:
        self.cache.set("n", 0)
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda n: (self.cache.incr if n % 2 else self.cache.touch)("n"), range(40)))
        self.assertEqual(self.cache.get("n"), 20)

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

    def test_a_value_that_is_too_large_removes_the_one_before_it(self) -> None:
        self.cache.set_many(dict.fromkeys("abcd", "old"))
        with self.assertLogs("trivet", "WARNING"), mock.patch.object(TrivetCache, "_warned", -1e9):
            self.assertEqual(self.cache.set_many({"a": bytes(2**21), "b": "new", "c": bytes(2**25)}), ["a", "c"])
        self.assertEqual(self.cache.get_many("abcd"), {"b": "new", "d": "old"})

    def test_a_large_value_travels_as_it_is_and_keeps_its_conditions(self) -> None:
        large = random.randbytes(100_000)
        self.cache.set("first", 1)
        self.calls.clear()
        self.assertEqual([self.cache.add("k", large), self.cache.add("k", large + b"2")], [True, False])
        self.assertEqual((self.cache.touch("k", None), self.cache.get("k"), self.remaining()), (True, large, [1, None]))
        self.assertEqual({call.op for call in self.calls}, {"put", "get"})
        self.assertEqual((self.cache.touch("k", 7200), self.cache.get("k"), self.remaining()), (True, large, [1, 2]))
        self.assertEqual(self.run_in_real_time(), [True, True])
        self.cache.set("k", large, 0)
        self.assertIsNone(self.cache.get("k"))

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


class FullCacheTest(BackendTest):
    def setUp(self) -> None:
        super().setUp()
        self.cache = self.wrap(TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "TIMEOUT": 3600}))

    def marks(self) -> dict[str, bool]:
        return {item.key.removeprefix(self.prefix + ":1:"): item.evictable for item in self.client.list(self.prefix)}

    def test_marks_every_entry_but_no_lock(self) -> None:
        self.cache.set_many({"counter": 1, "float": 1.5, "touched": "a"})
        self.cache.add("large", bytes(10_000))
        self.cache.lock("lock", timeout=60).acquire()
        for key in ("counter", "float"):
            self.cache.incr(key)
        for key in ("touched", "lock"):
            self.cache.touch(key)
        self.assertEqual([key for key, marked in self.marks().items() if not marked], ["lock"])

    def test_a_write_to_a_full_cache_is_one_request_and_evicts_the_oldest_entries(self) -> None:
        self.set_quota(100_000)
        self.cache.set("small", [1])
        with self.cache.lock("report"):
            self.calls.clear()
            self.assertTrue(all(self.cache.add(n, bytes(5000)) for n in range(40)))
            self.assertEqual(len(self.calls), 40)
        self.assertEqual(list(self.cache.get_many(["small", *range(40)])), [*range(21, 40)])
        self.assertEqual(self.cache.set_many({f"many{n}": bytes(5000) for n in range(40)}), [])

    def test_a_record_that_is_in_use_outlasts_many_pages(self) -> None:
        self.set_quota(100_000)
        view = cache_page(3600)(lambda request: HttpResponse(bytes(12_000)))
        options = {"BACKEND": "trivet.django.cache.TrivetCache", "OPTIONS": {"prefix": self.prefix}}
        with override_settings(CACHES={"default": options}, ALLOWED_HOSTS=["*"]):
            self.cache.set("idle", 1)
            self.cache.set("throttle", 0)
            for n in range(80):  # ten times the quota
                view(RequestFactory().get(f"/?n={n}"))
                self.cache.incr("throttle")
        self.assertLess(len(self.cache.keys("*cache_page*")), 9)
        self.assertEqual(self.cache.get_many(["idle", "throttle"]), {"throttle": 80})

    def test_evicts_although_its_token_covers_only_a_part_of_the_prefix(self) -> None:
        grant = {"name": "shop", "rules": [{"keys": self.prefix + "shop:", "right": "write"}]}
        token = self.client.request("POST", "/v1/tokens", body=grant, repeatable=True)["token"]
        self.set_quota(30_000)
        with override_settings(TRIVET={**settings.TRIVET, "token": token}):
            cache = self.wrap(TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "shop"}))
            self.assertTrue(all(stores(cache, n, bytes(12_000)) for n in range(3)))
            with self.assertRaisesRegex(TrivetError, "quota"):
                cache.set("huge", bytes(40_000))
            self.close_clients()

    def test_a_write_that_finds_no_room_raises_and_changes_nothing(self) -> None:
        self.client.put(self.prefix + "document", ["x" * 20_000])
        self.cache.set("throttle", [1])
        self.set_quota(21_000)
        for write in (self.cache.set, self.cache.add, self.cache.get_or_set):
            self.assertRaisesRegex(TrivetError, "quota", write, "new", bytes(2000))
        self.assertRaisesRegex(TrivetError, "quota", self.cache.set, "throttle", bytes(2000))
        self.assertEqual((self.cache.get("throttle"), self.marks()[self.prefix + "document"]), ([1], False))

    def test_an_entry_without_the_mark_is_read_and_gets_it_when_it_is_replaced(self) -> None:
        self.client.put(self.prefix + ":1:old", _entries.dumps([1]))
        self.assertEqual((self.cache.get("old"), self.marks()), ([1], {"old": False}))
        self.cache.set("old", [2])
        self.assertEqual(self.marks(), {"old": True})


class CachedSessionTest(BackendTest):
    """Django's engines `cache` and `cached_db`. test_django_packages.py has the database that the second needs."""

    def setUp(self) -> None:
        super().setUp()
        backend = {"BACKEND": "trivet.django.cache.TrivetCache", "OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "a"}
        options = override_settings(CACHES={"default": backend}, ALLOWED_HOSTS=["*"], USE_I18N=False)
        options.enable()
        self.addCleanup(options.disable)
        self.cache = self.wrap(caches["default"])

    def open(self, key: str | None = None) -> Any:
        return self.wrap(CacheSessionStore(key))

    def login(self, size: int = 0) -> str:
        session = self.open()
        session.update({"user": "ann", "token": "x" * size})
        session.save()
        return session.session_key

    def store_old(self, name: str) -> None:
        """Stores a session as release 0.10 does."""
        self.client.put(f"{self.prefix}a:1:{name}", _entries.dumps({"user": "old"}), ttl=7200, evictable=True)

    def stored(self) -> dict[str, bool]:
        return {item.key.removeprefix(f"{self.prefix}a:1:"): item.evictable for item in self.client.list(self.prefix)}

    def test_no_key_is_a_cookie_but_a_listed_key_can_be_deleted(self) -> None:
        cookie = self.login()
        self.cache.set(CACHED_DB + cookie, {"user": "ann"})
        self.assertEqual(self.open(cookie).get("user"), "ann")
        names = self.cache.keys("django.contrib.sessions.*")
        self.assertEqual(list(self.stored().items()), [(names[0], True), (names[1], False)])
        self.assertNotIn(cookie, repr(names))
        for name in names:
            self.assertFalse(any(self.open().exists(name[start:]) for start in range(len(name))))
        self.assertEqual((self.cache.delete_many(names), self.stored()), (2, {}))
        self.open().delete("../\udcff" * 3)

    def test_a_listed_session_can_be_read_and_changed(self) -> None:
        cookie = self.login()
        (name,) = self.cache.keys(f"{CACHE}*")
        session = self.cache.get(name)
        self.assertEqual((session, self.cache.get_many([name])), (self.open(cookie).load(), {name: session}))
        self.assertGreater(self.cache.ttl(name), 0)
        self.cache.set(name, {"user": "bob"})
        self.assertEqual((self.open(cookie).get("user"), self.stored()), ("bob", {name: False}))
        self.assertEqual(self.open(name.removeprefix(CACHE)).load(), {})

    def test_an_old_session_keeps_its_key_until_its_logout(self) -> None:
        cookie = "c" * 32
        self.store_old(CACHE + cookie)
        self.assertRaises(CreateError, self.open(cookie).save, must_create=True)
        self.assertEqual((self.cache.touch(CACHE + cookie, 3600), self.cache.ttl(CACHE + cookie) > 0), (True, True))
        session = self.open(cookie)
        session.update({"cart": "mug"})
        session.save()
        self.assertEqual(self.open(cookie).load(), {"user": "old", "cart": "mug"})
        self.assertEqual(self.stored(), {CACHE + cookie: False})
        session.flush()
        self.assertEqual(self.stored(), {})

    def test_a_logout_deletes_both_keys_and_the_old_key_of_a_copy_is_never_read(self) -> None:
        for name in (CACHE + "c" * 32, CACHED_DB + "c" * 32):
            for delete in (self.cache.delete, lambda name: self.cache.delete_many([name])):
                self.cache.set(name, {"user": "new"})
                self.store_old(name)
                self.assertEqual((self.cache.get(name), delete(name), self.stored()), ({"user": "new"}, 1, {}))
        self.store_old(name)
        self.assertEqual((self.cache.get(name), self.cache.get_many([name])), (None, {}))

    def test_pages_evict_no_session_and_are_served_while_sessions_fill_the_quota(self) -> None:
        self.set_quota(30_000)
        view = cache_page(3600)(lambda request: HttpResponse(bytes(3000)))
        cookie = self.login(1500)
        for n in range(20):
            view(RequestFactory().get(f"/?n={n}"))
        self.assertEqual(self.open(cookie).get("user"), "ann")
        with self.assertRaisesRegex(TrivetError, "quota"):
            for _ in range(100):
                self.login(500)
        with self.assertLogs("trivet", "WARNING"), mock.patch.object(TrivetCache, "_warned", -1e9):
            self.assertEqual(view(RequestFactory().get("/")).status_code, 200)
            for name in (make_template_fragment_key("menu"), CACHED_DB + cookie):
                self.assertFalse(stores(self.cache, name, bytes(3000)))
        self.assertRaisesRegex(TrivetError, "quota", self.cache.set, "throttle", bytes(3000))
        self.assertEqual(self.open(cookie).get("user"), "ann")


class WholeStoreTest(BackendTest):
    def start(self, flags: str) -> tuple[Client, TrivetCache]:
        with tempfile.TemporaryDirectory() as directory:
            binary = Path(directory, "trivet")
            binary.write_text(f'#!/bin/sh\nexec trivet "$@" {flags}\n')
            binary.chmod(0o700)
            with mock.patch("shutil.which", return_value=str(binary)):
                server = start_server()
        self.addCleanup(server.stop)
        environment = mock.patch.dict("os.environ", clear=True)
        environment.start()
        self.addCleanup(environment.stop)
        self.addCleanup(self.close_clients)
        return server.client, TrivetCache(server.endpoint, {})

    def test_a_cache_without_a_quota_gives_way_to_other_data(self) -> None:
        client, cache = self.start("--quota 1MiB")
        cache.set("throttle", [1])
        self.assertTrue(all(stores(cache, n, bytes(50_000)) for n in range(40)))
        client.put("order", bytes(900_000))
        self.assertEqual(list(cache.get_many(["throttle", *range(40)])), [38, 39])


class RedisMethodsTest(BackendTest):
    def setUp(self) -> None:
        super().setUp()
        self.cache = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "a*"})

    def test_sets_once_and_reports_the_time_left(self) -> None:
        self.assertEqual([self.cache.set("k", n, "7200", nx=True) for n in (1, 2)], [True, False])
        self.assertEqual((self.cache.get("k"), round(self.cache.ttl("k") / 3600)), (1, 2))
        self.cache.touch("k", None)
        self.assertEqual((self.cache.ttl("k"), self.cache.ttl("missing")), (None, 0))

    def test_a_pattern_covers_one_key_prefix_and_version(self) -> None:
        other = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "ab"})
        for cache, version in ((self.cache, 1), (self.cache, 2), (other, 1)):
            cache.set_many(dict.fromkeys(["u:1", "u:2", "u:*", "v"], 1), version=version)
        with mock.patch("trivet.django._entries._LISTED_AT_ONCE", 2):
            self.assertEqual((self.cache.keys(r"u:\*"), self.cache.delete_pattern("u:[0-9]")), (["u:*"], 2))
        self.assertEqual(self.cache.keys("*"), ["u:*", "v"])
        self.assertEqual((self.cache.delete_pattern("*", 2), self.cache.delete_pattern("*", prefix="ab")), (4, 4))

    def test_a_pattern_that_only_hashed_keys_could_match_is_an_error(self) -> None:
        def make_key(key: str, prefix: str, version: int) -> str:
            return f"{prefix}#{version}#{key}"

        cache = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_FUNCTION": make_key})
        for method in (cache.keys, cache.delete_pattern):
            self.assertRaisesRegex(ValueError, "KEY_PREFIX", method, "*")

    def test_patterns_agree_with_fnmatch(self) -> None:
        draw = random.Random(1)
        for _ in range(5000):
            glob = "".join(draw.choices(["a", "b", ".", "*", "*", "?", "[a-b]", "[^a]"], k=draw.randrange(6)))
            text = "".join(draw.choices("ab.\n", k=draw.randrange(6)))
            expected = fnmatch.fnmatchcase(text, glob.replace("^", "!"))
            self.assertEqual(Pattern(glob).matches(text), expected, (glob, text))

    def test_a_lock_excludes_other_threads(self) -> None:
        def increment(_: int) -> None:
            with lock:
                self.cache.set("n", self.cache.get("n", 0) + 1)

        lock = self.cache.lock("lock", sleep=0.01)
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(increment, range(12)))
        self.assertEqual((self.cache.get("n"), lock.locked()), (12, False))

    def test_only_its_holder_extends_or_releases_a_lock(self) -> None:
        first, second = self.cache.lock("lock", timeout=3600), self.cache.lock("lock", blocking_timeout=0)
        self.assertEqual((first.acquire(), second.acquire(blocking=False)), (True, False))
        self.assertRaises(LockError, second.__enter__)
        self.assertRaises(LockError, second.release)
        self.assertEqual((first.extend(3600), self.remaining()), (True, [2]))
        self.assertEqual((first.reacquire(), self.remaining()), (True, [1]))
        self.cache.delete("lock")
        with second:
            self.assertRaises(LockNotOwnedError, first.release)
            self.assertEqual((first.owned(), second.owned()), (False, True))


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

    def old_login(self, user: str) -> str:
        """Stores a session as release 0.9 does. stored.py reads sessions that the releases themselves stored."""
        key = self.login(user).session_key
        hashed = self.prefix + _session_keys.hashed_name(key)
        self.client.put(self.prefix + key, self.client.get(hashed).value, ttl=7200)
        self.client.delete(hashed)
        return key

    def test_nothing_in_the_store_is_a_login(self) -> None:
        session = self.open()
        session.update({"cart": "mug"})
        session.save()
        session.cycle_key()
        items = list(self.client.list(self.prefix))
        self.assertNotIn(session.session_key, repr(items))
        for text in (text for item in items for text in (item.key, str(item.value))):
            self.assertFalse(any(session.exists(text[start:]) for start in range(len(text))))
        self.assertEqual(self.run_in_real_time(), [True, True])

    def test_an_old_session_is_shared_with_older_instances_and_can_be_ended(self) -> None:
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.prefix[:-1]}")
        saved, flushed, cycled, everywhere = sessions = [self.open(self.old_login(user)) for user in "1234"]
        keys = [session.session_key for session in sessions]
        saved.update({"cart": "mug"})
        saved.save()
        flushed.flush()
        cycled.cycle_key()
        everywhere.delete_all_of(4)
        self.assertEqual(saved.decode(self.client.get(self.prefix + keys[0]).value["data"])["cart"], "mug")
        self.assertEqual([saved.exists(key) for key in keys], [True, False, False, False])
        self.assertEqual(self.open(cycled.session_key).get("_auth_user_id"), "3")
        self.assertRaises(CreateError, self.open(keys[0]).save, must_create=True)

    def test_old_sessions_move_only_on_request_and_other_data_stays(self) -> None:
        keys = [self.old_login("7") for _ in range(5)]
        others = {"e" * 32: {"data": '{"cookie":{}}'}, "shop/" + "d" * 32: {"data": "signed"}, "other-value": b"x"}
        for name, value in others.items():
            self.client.put(self.prefix + name, value, ttl=7200, ttl_pauses=True)
        self.assertEqual(self.open(keys[0]).get("_auth_user_id"), "7")
        self.assertTrue(all(self.client.get_many(self.prefix + key for key in keys)))
        with mock.patch.object(_session_keys, "_LISTED_AT_ONCE", 2):
            self.open().clear_expired()
        self.assertFalse(any(self.client.get_many(self.prefix + key for key in keys)))
        self.assertEqual([self.open(key).get("_auth_user_id") for key in keys], ["7"] * 5)
        self.assertTrue(all(self.client.get_many(self.prefix + name for name in others)))
        self.assertEqual((self.remaining(), sum(self.run_in_real_time())), ([2] * 8, 5))

    def test_a_migration_between_any_two_requests_undoes_no_save_or_logout(self) -> None:
        def after_call(_: CallInfo) -> None:
            if steps and steps.pop():
                interruption()

        def save() -> None:
            session = SessionStore(key)
            session["cart"] = "mug"
            session.save()

        steps: list[bool] = []
        migrate, logout = SessionStore.clear_expired, lambda: SessionStore().delete(key)
        self.close_clients()
        with override_settings(TRIVET={"timeout": 60, "on_call": after_call}):
            for write, expected in ((save, {"_auth_user_id": "7", "cart": "mug"}), (logout, {})):
                for first, interruption in ((write, migrate), (migrate, write)):
                    for calls in range(4):
                        key = self.old_login("7")
                        steps[:] = [True] + [False] * calls
                        first()
                        if steps:
                            steps.clear()
                            interruption()
                        self.assertEqual(self.open(key).load(), expected)
                        self.assertIsNone(self.client.get(self.prefix + key))
            self.close_clients()

    def test_a_logout_everywhere_ignores_other_values_and_anonymous_sessions(self) -> None:
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.prefix[:-1]}")
        self.client.put(self.prefix + "text", b"not JSON")
        self.client.put(self.prefix + "number", {"owner": 7})
        session = self.open()
        session.update({"cart": {"mug": 7}})
        session.save()
        self.assertEqual((session.delete_all_of(7), session.exists(session.session_key)), (0, True))

    def test_a_logout_everywhere_uses_an_existing_index_of_either_kind(self) -> None:
        index = self.prefix[:-1]
        for strict in (True, False):
            self.client.create_index(
                index, prefix=self.prefix, fields=[{"field": "/owner", "type": "text"}], strict=strict
            )
            self.login("7")
            self.assertEqual(self.open().delete_all_of(7), 1)
            self.client.request("DELETE", f"/v1/indexes/{index}")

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
            self.assertEqual(self.open().delete_all_of(7), 3)
        self.assertEqual(
            [session.exists(session.session_key) for session in sessions], [False, False, False, True, True]
        )
        for wrong in (None, mock.Mock(pk=7)):
            self.assertRaises(TypeError, self.open().delete_all_of, wrong)

    def test_a_logout_everywhere_spares_an_application_with_a_longer_prefix(self) -> None:
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.prefix[:-1]}")
        own = self.login("7").session_key
        with override_settings(TRIVET_SESSION_PREFIX=f"{self.prefix}-staff/"):  # it sorts before all session keys
            staff = [self.login("7").session_key for _ in range(3)]
        with mock.patch("trivet.django.sessions._DELETED_AT_ONCE", 2):
            self.open().delete_all_of(7)
        self.assertFalse(self.open().exists(own) or self.open().exists(f"-staff/{staff[0]}"))
        self.assertEqual(len(self.remaining()), 3)

    def test_a_second_login_keeps_the_cart_unless_the_first_has_logged_out(self) -> None:
        first = self.open()
        first.update({"cart": "mug"})
        first.save()
        second, third = self.open(first.session_key), self.open(first.session_key)
        self.assertEqual((second.get("cart"), third.get("cart")), ("mug", "mug"))
        first.cycle_key()
        second.cycle_key()
        first.flush()
        third.cycle_key()
        self.assertEqual([self.open(s.session_key).load() for s in (second, third)], [{"cart": "mug"}, {}])

    def test_the_hook_reports_a_logout_as_a_delete(self) -> None:
        self.login("7").delete()
        self.assertEqual(self.calls[-1].op, "delete")

    def test_the_key_from_before_a_login_never_reaches_the_user(self) -> None:
        victim = self.open()
        victim.update({"cart": "mug"})
        victim.save()
        old_key = victim.session_key
        running = self.open(old_key)
        running.get("cart")
        victim.cycle_key()
        victim.update({"_auth_user_id": "7"})
        victim.save()
        running.cycle_key()
        keys = [old_key, old_key + ".next", running.session_key]
        self.assertEqual([self.open(key).load() for key in keys], [{}, {}, {"cart": "mug"}])

    def test_no_error_or_hook_has_a_session_id(self) -> None:
        def check(code: str, *calls: Callable[[], object]) -> None:
            for call in calls:
                with self.assertRaises(TrivetError) as raised:
                    call()
                error = raised.exception
                self.assertEqual(error.code, code)
                self.assertNotIn(key, repr([error, traceback.format_exception(error), self.calls]))

        session = self.login("7")
        key = session.session_key
        grant = {"name": "elsewhere", "rules": [{"keys": "elsewhere/", "right": "write"}]}
        token = self.client.request("POST", "/v1/tokens", body=grant, repeatable=True)["token"]
        for code, options in (("permission_denied", {"token": token}), ("unavailable", {"timeout": 1e-9})):
            self.close_clients()
            with override_settings(TRIVET={**settings.TRIVET, **options}):
                check(code, session.load, session.save, session.cycle_key, session.delete)
                self.close_clients()
        session.update({"cart": random.randbytes(2**20).hex()})
        check("too_large", session.save, session.cycle_key)
        self.set_quota(1)
        session.update({"cart": "mug"})
        check("quota_exceeded", session.save, session.cycle_key)
        session.delete_all_of(7)  # a full prefix does not fail the build of the index
        self.assertFalse(session.exists(key))

    def test_no_error_has_the_id_of_a_session_whose_key_is_not_hashed(self) -> None:
        old = self.open(self.old_login("7"))
        grant = {"name": "elsewhere", "rules": [{"keys": "elsewhere/", "right": "write"}]}
        token = self.client.request("POST", "/v1/tokens", body=grant, repeatable=True)["token"]
        caches = {"default": {"BACKEND": "trivet.django.cache.TrivetCache", "OPTIONS": {"prefix": self.prefix}}}
        self.close_clients()
        with override_settings(TRIVET={**settings.TRIVET, "token": token}, CACHES=caches):
            cached = CacheSessionStore(old.session_key)
            for call in (cached.save, cached.delete, lambda: old.save(must_create=True)):
                with self.assertRaises(TrivetError) as raised:
                    call()
                error = raised.exception
                self.assertEqual(error.code, "permission_denied")
                self.assertNotIn(old.session_key, repr([error.problem, traceback.format_exception(error), self.calls]))
            self.close_clients()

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


class AsyncFullCacheTest(FullCacheTest):
    wrap = AsyncMethods


class AsyncCachedSessionTest(CachedSessionTest):
    wrap = AsyncMethods


class AsyncSessionTest(SessionTest):
    wrap = AsyncMethods
