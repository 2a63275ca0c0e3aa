"""Run by tools/scripts/compat/adapters: "write" with the package of a release, and then "read" with today's."""

import sys

import django
from django.conf import settings
from django.core.cache import cache

settings.configure(SECRET_KEY="compat", CACHES={"default": {"BACKEND": "trivet.django.cache.TrivetCache"}})
django.setup()

from trivet.django.sessions import SessionStore  # noqa: E402 (it needs the settings)

if sys.argv[1] == "write":
    session = SessionStore()
    session.update({"_auth_user_id": "7", "cart": ["mug"]})
    session.save()
    cache.set_many({"session": session.session_key, "count": 41, "a page/ü": {"tags": ("a", b"\xff")}}, 3600)
else:
    assert cache.get("a page/ü") == {"tags": ("a", b"\xff")}
    assert cache.incr("count") == 42
    key = cache.get("session")
    assert SessionStore(key)["cart"] == ["mug"]
    SessionStore().delete_all_of("7")
    assert not SessionStore().exists(key), "the session has survived a logout everywhere"
