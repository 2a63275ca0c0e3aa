"""Django's backends, through their blocking and their async methods. These tests need the member of test_client.py."""

import asyncio
import fnmatch
import random
import tempfile
import traceback
import unittest
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.contrib.sessions.backends.cache import SessionStore as CacheSessionStore
from django.core.cache.backends.base import CacheKeyWarning
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings

from tests.test_recovery import until
from trivet import CallInfo, Client, TrivetError
from trivet.django import _clients, _cull, _entries, _session_keys
from trivet.django._pattern import Pattern
from trivet.django.cache import LockError, LockNotOwnedError, TrivetCache
from trivet.django.sessions import SessionStore
from trivet.testing import start_server

settings.configure(SECRET_KEY="test")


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

    def have_fixed_ends(self) -> list[bool]:
        """Reports for each key whether it has an expiry time that no outage or restore postpones."""
        items = self.client.request("GET", "/v1/kv", query={"prefix": self.prefix})["items"]
        return ["expires_at" in self.client.request("GET", f"/v1/leases/{item['lease']}") for item in items]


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
        self.assertEqual(self.have_fixed_ends(), [True] * 4)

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


class FullCacheTest(BackendTest):
    def setUp(self) -> None:
        super().setUp()
        self.cache = self.wrap(TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "TIMEOUT": 3600}))

    def test_culls_only_when_it_is_full_and_only_large_old_entries_of_its_own(self) -> None:
        self.set_quota(100_000)
        foreign = {self.prefix + "document": ["x" * 20_000], self.prefix[:-1] + "0": b"\x80" * 20_000}
        for key, value in foreign.items():
            self.client.put(key, value)
        self.cache.set("small", [1])
        self.assertEqual(len(self.calls), 1)
        self.assertTrue(all(self.cache.add(n, bytes(5000)) for n in range(40)))
        kept = list(self.cache.get_many(range(40)))
        self.assertEqual(kept, list(range(kept[0], 40)))
        self.assertGreater(len(kept), 8)
        self.assertEqual(self.cache.get("small"), [1])
        self.assertTrue(all(self.client.get_many(foreign)))
        self.assertFalse(stores(self.cache, "huge", bytes(90_000)))
        self.assertEqual(list(self.cache.get_many(range(40))), kept)

    def test_spares_an_application_with_a_longer_prefix(self) -> None:
        inner = TrivetCache("", {"OPTIONS": {"prefix": self.prefix + "staff/"}})
        inner.set("report", bytes(20_000))
        self.set_quota(60_000)
        self.assertTrue(all(stores(self.cache, f"reports/{n}", bytes(5000)) for n in range(12)))
        self.assertIsNotNone(inner.get("report"))

    def test_culls_whatever_form_its_keys_have(self) -> None:
        forms: list[dict[str, Any]] = [
            {"KEY_PREFIX": "shop"},
            {"KEY_PREFIX": "shop/v2"},
            {"KEY_FUNCTION": lambda key, prefix, version: key},
            {"KEY_FUNCTION": lambda key, prefix, version: f"{key}:{version}"},
            {"KEY_FUNCTION": lambda key, prefix, version: key if "/" in key else f"{prefix}:{version}:{key}"},
        ]
        self.set_quota(30_000)
        for form in forms:
            cache = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, **form})
            cache.clear()
            with self.subTest(keys=[cache.make_key("a"), cache.make_key("a/b")]):
                self.assertTrue(all(stores(cache, f"reports/{n}", bytes(5000)) for n in range(8)))

    def test_drops_a_value_if_its_token_may_not_cull(self) -> None:
        grant = {"name": "shop", "rules": [{"keys": self.prefix + "shop:", "right": "write"}]}
        token = self.client.request("POST", "/v1/tokens", body=grant, repeatable=True)["token"]
        self.set_quota(30_000)
        with override_settings(TRIVET={**settings.TRIVET, "token": token}):
            cache = self.wrap(TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "shop"}))
            self.assertEqual([stores(cache, n, bytes(12_000)) for n in range(3)], [True, True, False])
            self.close_clients()

    def test_finds_large_entries_among_more_small_ones_than_it_lists(self) -> None:
        self.set_quota(1_500_000)
        small = {f"{name}{n}": n for name in "az" for n in range(600)}
        self.cache.set_many(small)
        self.assertTrue(all(stores(self.cache, f"m{n}", bytes(20_000)) for n in range(100)))
        self.assertEqual(self.cache.get_many(small), small)

    def test_culls_large_entries_of_another_kind_although_only_throttles_are_written(self) -> None:
        self.check_throttles_outlast("allauth:", "report:", "throttle_")

    def test_culls_large_entries_whose_names_begin_with_a_capital(self) -> None:
        self.check_throttles_outlast("Allauth:", "Report:", "Throttle_")

    def check_throttles_outlast(self, idle: str, large: str, written: str) -> None:
        throttles = {f"{name}{n}": n for name in (idle, written) for n in range(1000)}
        self.set_quota(600_000)
        self.cache.set_many({f"{large}{n}": bytes(20_000) for n in range(10)})
        self.cache.set_many(throttles)
        for batch in range(8):
            added = {f"{written}{batch}-{n}": n for n in range(50)}
            self.cache.set_many(added)
            throttles |= added
        self.assertLess(len(self.cache.keys(f"{large}*")), 10)
        self.assertEqual(self.cache.get_many(throttles), throttles)

    def test_culls_the_pages_of_a_previous_key_prefix_before_throttles(self) -> None:
        previous = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "KEY_PREFIX": "previous"})
        previous.set_many({f"views.decorators.cache.cache_page.{n}": bytes(100_000) for n in range(20)})
        self.check_first_cull_spares_throttles(previous)

    def test_culls_the_large_entries_of_a_previous_version_before_throttles(self) -> None:
        previous = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "VERSION": 0})
        previous.set_many({f"report:{n}": bytes(100_000) for n in range(20)})
        self.check_first_cull_spares_throttles(previous)

    def test_does_not_sort_a_cache_of_many_keys(self) -> None:
        self.client.put(self.prefix + "zz/document", "x" * 900_000)
        self.cache.set_many(dict.fromkeys(range(1000), 1))
        self.set_quota(1_000_000)
        with (
            mock.patch.object(_cull, "_MAX_SORTED_KEYS", 513),
            mock.patch.object(_cull, "read", wraps=_cull.read) as read,
        ):
            self.cache.set("new", 1)
        self.assertTrue(read.called)
        self.assertEqual([op for call in read.call_args_list for op in call.args[1] if "sort" in op], [])

    def check_first_cull_spares_throttles(self, previous: TrivetCache) -> None:
        throttles = {f"throttle_{n}": n for n in range(1000, 2000)}
        self.cache.set_many(throttles)
        previous.set_many({f"throttle_{n}": n for n in range(100)})
        self.set_quota(2**30)
        quotas = self.client.request("GET", "/v1/quotas")["quotas"]
        self.set_quota(next(quota["used_bytes"] for quota in quotas if quota["prefix"] == self.prefix))
        self.assertTrue(stores(self.cache, "throttle_1500-new", 1))
        self.assertEqual(len(self.cache.get_many(throttles)), len(throttles))

    def test_lists_its_candidates_once_if_one_cull_makes_room(self) -> None:
        self.cache.set_many(dict.fromkeys(range(1000, 3000), 1))
        self.set_quota(2000 * _cull.charged_bytes(self.prefix + ":1:1000", _entries.dumps(1)))
        with mock.patch.object(_cull, "read", wraps=_cull.read) as read:
            self.assertTrue(stores(self.cache, "new", bytes(3000)))
        listed = sum(op.get("limit", 0) for call in read.call_args_list for op in call.args[1])
        self.assertAlmostEqual(listed, 512, delta=1)

    def test_its_sweep_reaches_old_entries_in_the_middle_of_the_keys(self) -> None:
        self.set_quota(500_000)
        self.cache.set_many({f"k5{n}": bytes(20_000) for n in range(5)})
        self.cache.set_many({f"k{digit}{n}": n for digit in "19" for n in range(1000)})
        for batch in range(30):
            self.assertEqual(self.cache.set_many({f"kz{batch}-{n}": n for n in range(50)}), [])
        self.assertLess(len(self.cache.keys("k5*")), 5)

    def test_culls_pages_although_throttles_take_most_of_the_cache(self) -> None:
        throttles = {f"throttle{n}": n for n in range(300)}
        self.set_quota(65_000)
        self.cache.set_many(throttles)
        self.assertTrue(
            all(stores(self.cache, f"views.decorators.cache.cache_page.{n}", bytes(300)) for n in range(40))
        )
        self.assertLess(len(self.cache.keys("views.*")), 40)
        self.assertEqual(self.cache.get_many(throttles), throttles)

    def test_a_large_page_replaces_small_pages_although_throttles_are_the_oldest_and_newest_keys(self) -> None:
        page = "views.decorators.cache.cache_page."
        idle, active = ({f"throttle-{n}-{name}": n for n in range(520)} for name in ("idle", "active"))
        for entries in (idle, {f"{page}{n}": bytes(1000) for n in range(1000)}, active):
            self.cache.set_many(entries)
        self.set_quota(1_450_000)
        self.assertTrue(stores(self.cache, page + "large", bytes(120_000)))
        self.assertEqual(len(self.cache.keys("throttle*")), len(idle | active))

    def test_makes_room_for_a_counter_and_keeps_locks(self) -> None:
        with self.cache.lock("report"):
            self.cache.set("n", 9)
            self.cache.set_many(dict.fromkeys(range(30), 1))
            self.set_quota(3000)
            self.assertEqual(self.cache.incr("n"), 10)

    def test_a_session_that_does_not_fit_is_an_error(self) -> None:
        key = "django.contrib.sessions.cache" + "a" * 32
        self.cache.set(key, {})
        self.set_quota(1)
        self.assertRaises(TrivetError, self.cache.set, key, {"cart": "mug"})
        self.assertRaises(TrivetError, self.cache.add, key + "b", {})
        self.assertEqual(self.cache.get(key), {})


class FullStoreTest(BackendTest):
    def test_does_not_cull_for_other_data(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            binary = Path(directory, "small-trivet")
            binary.write_text('#!/bin/sh\nexec trivet "$@" --quota 1MiB\n')
            binary.chmod(0o700)
            with mock.patch("shutil.which", return_value=str(binary)):
                server = start_server()
            with server, mock.patch.dict("os.environ", clear=True):
                cache = TrivetCache(server.endpoint, {})
                entries = dict.fromkeys(range(20), 1)
                cache.set_many(entries)
                server.client.put("other", bytes(900_000))
                self.assertFalse(stores(cache, "new", bytes(200_000)))
                self.assertEqual(cache.get_many(entries), entries)
                self.close_clients()


class ConcurrentCullTest(BackendTest):
    def test_fifty_workers_neither_empty_the_cache_nor_lose_a_throttle(self) -> None:
        def work(worker: int) -> None:
            for n in range(4):
                cache.set(f"large{worker}-{n}", bytes(4000))
                cache.set(f"throttle{worker}", [*cache.get(f"throttle{worker}", []), n])

        cache = TrivetCache("", {"OPTIONS": {"prefix": self.prefix}, "TIMEOUT": 3600})
        self.set_quota(850_000)
        cache.set("idle-throttle", [0])
        cache.set_many({f"large{n}": bytes(4000) for n in range(200)})
        with ThreadPoolExecutor(50) as threads:
            list(threads.map(work, range(50)))
        self.assertEqual(cache.get("idle-throttle"), [0])
        self.assertEqual([cache.get(f"throttle{worker}") for worker in range(50)], [[0, 1, 2, 3]] * 50)
        self.assertGreater(len(cache.keys("large*")), 80)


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
        self.assertEqual(self.have_fixed_ends(), [True, True])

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

    def test_unused_old_sessions_move_by_themselves_and_other_data_stays(self) -> None:
        keys = [self.old_login("7") for _ in range(5)]
        others = {"e" * 32: {"data": '{"cookie":{}}'}, "shop/" + "d" * 32: {"data": "signed"}, "other-value": b"x"}
        for name, value in others.items():
            self.client.put(self.prefix + name, value, ttl=7200)
        _session_keys._next_migrations[self.prefix] = 0
        with mock.patch.object(_session_keys, "_LISTED_AT_ONCE", 2):
            self.open().exists("another-visitor")
            until(lambda: not any(self.client.get_many(self.prefix + key for key in keys)))
        self.assertEqual([self.open(key).get("_auth_user_id") for key in keys], ["7"] * 5)
        self.assertTrue(all(self.client.get_many(self.prefix + name for name in others)))
        self.assertEqual((self.remaining(), sum(self.have_fixed_ends())), ([2] * 8, 5))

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

    def test_a_logout_everywhere_ignores_other_values_and_fails_for_logins_that_it_cannot_find(self) -> None:
        self.addCleanup(self.client.request, "DELETE", f"/v1/indexes/{self.prefix[:-1]}")
        self.client.put(self.prefix + "text", b"not JSON")
        self.client.put(self.prefix + "number", {"owner": 7})
        session = self.open()
        session.update({"account": {"id": 7}})
        session.save()
        self.assertRaisesRegex(LookupError, "django.contrib.auth", session.delete_all_of, 7)
        session.delete_all_of(8)
        self.login("9")
        session.delete_all_of(7)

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
        check("index_not_ready", lambda: session.delete_all_of(7))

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


class AsyncSessionTest(SessionTest):
    wrap = AsyncMethods
