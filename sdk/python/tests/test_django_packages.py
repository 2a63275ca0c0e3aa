"""A site with django-allauth and Django REST framework, through a full cache and an outage.

It has settings of its own, so it runs in its own process. It needs `trivet` in the PATH.
"""

import contextlib
import os
import signal
import unittest
import uuid
from collections.abc import Iterator
from unittest import mock

import django
from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.cache import cache
from django.core.management import call_command
from django.test import Client, override_settings

from trivet import _config
from trivet.django import _clients
from trivet.testing import start_server

LIMIT = 5  # allauth's default for failed logins, and the rate of the API

settings.configure(
    SECRET_KEY="test",
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF="tests.apps.throttled_site",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    INSTALLED_APPS=[
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "django.contrib.sessions",
        "allauth",
        "allauth.account",
    ],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "allauth.account.middleware.AccountMiddleware",
    ],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
    AUTHENTICATION_BACKENDS=["allauth.account.auth_backends.AuthenticationBackend"],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    REST_FRAMEWORK={"DEFAULT_THROTTLE_RATES": {"anon": f"{LIMIT}/hour"}},
    SESSION_ENGINE="trivet.django.sessions",
    CACHES={"default": {"BACKEND": "trivet.django.cache.TrivetCache"}},
    TRIVET={"timeout": 60},
)
django.setup()
call_command("migrate", verbosity=0)


class Visitor(Client):
    def __init__(self, address: str) -> None:
        super().__init__(raise_request_exception=False, REMOTE_ADDR=address)
        self.name = get_user_model().objects.create_user(uuid.uuid4().hex, password="right").username

    def log_in(self) -> int:
        return self.post("/accounts/login/", {"login": self.name, "password": "right"}).status_code

    def admitted(self, tries: int) -> tuple[int, int]:
        """Returns how many wrong passwords were checked, and how many API calls were served."""
        guesses = [self.post("/accounts/login/", {"login": self.name, "password": "wrong"}) for _ in range(tries)]
        calls = [self.get("/api") for _ in range(tries)]
        return sum(b"not correct" in r.content for r in guesses), sum(r.status_code == 200 for r in calls)


class PackagesTest(unittest.TestCase):
    def setUp(self) -> None:
        for name in [name for name in os.environ if name.startswith("TRIVET_")]:
            del os.environ[name]
        self.server = start_server()
        self.addCleanup(self.server.stop)
        self.addCleanup(_clients.discard, self.server.endpoint)
        _config.test_endpoint = self.server.endpoint
        self.server.client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": 2**16})

    def flood(self, pages: int, page_bytes: int) -> None:
        crawler = Client()
        for _ in range(pages):
            url = f"/page/{page_bytes}?campaign={uuid.uuid4()}"
            page = crawler.get(url).content
        self.assertEqual(crawler.get(url).content, page, "the last page is cached")

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        group = self.server._supervisor.pid
        _clients.discard(self.server.endpoint)
        with override_settings(TRIVET={"timeout": 0.2}):
            os.killpg(group, signal.SIGSTOP)
            try:
                yield
            finally:
                os.killpg(group, signal.SIGCONT)
                _clients.discard(self.server.endpoint)

    def test_a_sustained_flood_neither_prevents_nor_resets_a_throttle(self) -> None:
        # The member reports reads at intervals, so the cache must not turn over within a few requests.
        self.server.client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": 2**20})
        self.flood(200, 5000)
        visitor = Visitor("192.0.2.1")
        self.assertEqual(visitor.admitted(LIMIT + 2), (LIMIT, LIMIT))
        for _ in range(80):  # twice the quota; a refused request only reads its throttle
            self.flood(5, 5000)
            self.assertEqual(visitor.admitted(1), (0, 0))

    @override_settings(SESSION_ENGINE="django.contrib.sessions.backends.cache")
    def test_a_flood_spares_the_sessions_in_the_cache(self) -> None:
        users = [Visitor("192.0.2.1"), Visitor("192.0.2.2")]
        for user in users:
            self.assertEqual(user.log_in(), 302)
            self.flood(30, 5000)
        self.assertEqual([user.get("/me").content.decode() for user in users], [user.name for user in users])

    @override_settings(SESSION_ENGINE="django.contrib.sessions.backends.cached_db")
    def test_a_session_in_the_database_has_a_hashed_copy_and_needs_no_room_for_it(self) -> None:
        user = Visitor("192.0.2.1")
        self.assertEqual(user.log_in(), 302)
        keys = " ".join(item.key for item in self.server.client.list("cache/"))
        self.assertIn("sessions.cached_db", keys)
        self.assertNotIn(user.cookies["sessionid"].value, keys)
        cache.clear()
        self.server.client.request("PUT", "/v1/quotas", query={"prefix": "cache/"}, body={"limit_bytes": 1})
        with mock.patch("trivet.django.cache.log"):
            self.assertEqual(user.get("/me").content.decode(), user.name)

    def test_an_outage_admits_nobody_and_forgets_nothing(self) -> None:
        user, throttled = Visitor("192.0.2.1"), Visitor("192.0.2.2")
        self.assertEqual((user.log_in(), throttled.admitted(LIMIT)), (302, (LIMIT, LIMIT)))
        with self.outage(), self.assertLogs("django.request", "ERROR") as logs:
            self.assertEqual((user.get("/me").status_code, throttled.log_in()), (500, 500))
            self.assertEqual(throttled.admitted(1), (0, 0))
        self.assertNotIn(user.cookies["sessionid"].value, "".join(logs.output))
        self.assertEqual((user.get("/me").content.decode(), throttled.admitted(1)), (user.name, (0, 0)))
