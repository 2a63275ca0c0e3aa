"""Run by tools/scripts/sdk-stored: "write RELEASE" with the package of that release, and "read RELEASE" with today's."""

import sys
import threading
from datetime import timedelta

import django
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore as CacheSessionStore
from django.core.cache import cache

import trivet

action, release = sys.argv[1:]
YEAR = timedelta(days=365)

settings.configure(SECRET_KEY="compat", CACHES={"default": {"BACKEND": "trivet.django.cache.TrivetCache"}})
django.setup()

from trivet.django.sessions import SessionStore  # noqa: E402 (it needs the settings)

if action == "write":
    session = SessionStore()
    session.update({"_auth_user_id": "7", "cart": ["mug"]})
    session.set_expiry(10 * YEAR)
    session.save()
    cache.set_many(
        {"session": session.session_key, "count": 41, "a page/ü": {"tags": ("a", b"\xff")}}, 10 * YEAR.total_seconds()
    )
else:
    assert cache.get("a page/ü") == {"tags": ("a", b"\xff")}
    assert cache.incr("count") == 42
    key = cache.get("session")
    assert SessionStore(key)["cart"] == ["mug"]
    SessionStore.clear_expired()
    with trivet.Client() as client:
        assert key not in repr(list(client.list("sessions/"))), "the cookie is still a key"
    assert SessionStore(key)["cart"] == ["mug"]
    assert SessionStore().delete_all_of("7") == 1
    assert not SessionStore().exists(key), "the session has survived a logout everywhere"

if action == "write":
    cached = CacheSessionStore()
    cached["cart"] = ["cup"]
    cached.set_expiry(10 * YEAR)
    cached.save()
    cache.set("cached-session", cached.session_key, 10 * YEAR.total_seconds())
elif release not in ("0.7", "0.8", "0.9", "0.10"):  # their fixtures have no such session
    assert CacheSessionStore(cache.get("cached-session"))["cart"] == ["cup"]


def deposit(_: list[object]) -> tuple[list[int], dict[str, int]]:
    assert action == "write", "the update ran again"
    return [5], {"balance": 5}


with trivet.Client() as client:
    stop = threading.Event()
    threading.Timer(1, stop.set).start()
    client.every("python-report", 50 * YEAR, stop=stop)
    assert client.request("GET", "/v1/queues/python-report")["ready"] == 1, "a period must have one job"

    if release != "0.7":  # it had no update_once
        once = trivet.Once("python-requests/", "key", "deposit 5", YEAR)
        assert client.update_once(once, ["python-account"], deposit) == {"balance": 5}
