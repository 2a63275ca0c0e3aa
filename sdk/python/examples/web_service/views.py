"""It shows storage only: a real service checks passwords, permissions and CSRF tokens."""

import random
import time
from collections.abc import Callable
from datetime import datetime, timezone
from typing import Any

from django.contrib.auth import SESSION_KEY
from django.core.cache import cache
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import URLPattern, path

from trivet import Client, Tx

trivet = Client()
urlpatterns: list[URLPattern] = []


def route(pattern: str) -> Callable[[Callable[..., HttpResponse]], None]:
    return lambda view: urlpatterns.append(path(pattern, view))


# need: sessions
@route("login/<user>")
def login(request: HttpRequest, user: str) -> HttpResponse:
    request.session.cycle_key()  # django.contrib.auth.login does both
    request.session[SESSION_KEY] = user
    return HttpResponse()


@route("me")
def me(request: HttpRequest) -> HttpResponse:
    return (
        JsonResponse({"user": request.session[SESSION_KEY]})
        if SESSION_KEY in request.session
        else HttpResponse(status=401)
    )


@route("logout-all")
def logout_all(request: HttpRequest) -> HttpResponse:
    request.session.delete_all_of(request.session.get(SESSION_KEY, ""))
    request.session.flush()  # as django.contrib.auth.logout does
    return HttpResponse()


# need: cache
@route("price/<id>")
def price(request: HttpRequest, id: str) -> HttpResponse:
    return JsonResponse(cache.get_or_set(f"price:{id}", random.random, 60), safe=False)


# need: rate
@route("limited/<key>")
def limited(request: HttpRequest, key: str) -> HttpResponse:
    return HttpResponse(status=200 if trivet.add(f"rate/{key}", ttl=600).value <= 50 else 429)


# need: jobs
@route("orders/<customer>/<id>")
def order(request: HttpRequest, customer: str, id: str) -> HttpResponse:
    document = {"id": id, "customer": customer, "created": datetime.now(timezone.utc), "mails": 0}

    def store(tx: Tx) -> None:
        tx.put(f"orders/{id}", document)
        tx.enqueue("mail", id)

    trivet.transaction(store)
    return HttpResponse()


# need: transfer
@route("transfer/<source>/<target>")
def transfer(request: HttpRequest, source: str, target: str) -> HttpResponse:
    def move(accounts: list[Any]) -> list[Any]:
        return [
            account | {"balance": account["balance"] + change}
            for account, change in zip(accounts, (-1, 1), strict=True)
        ]

    trivet.update_many([f"accounts/{source}", f"accounts/{target}"], move)
    return HttpResponse()


# need: pages
trivet.create_index(
    "orders", prefix="orders/", fields=[{"field": "/customer", "type": "text"}, {"field": "/created", "type": "time"}]
)


@route("orders/<customer>")
def orders(request: HttpRequest, customer: str) -> HttpResponse:
    after = request.GET.get("after") or None
    page = trivet.query_page("orders", where=[("/customer", "==", customer)], reverse=True, limit=20, after=after)
    return JsonResponse({"items": [item.value for item in page.items], "next": page.next})


# need: migration
@route("migrate")
def migrate(request: HttpRequest) -> HttpResponse:
    trivet.patch_all("orders/", {"currency": "EUR"}, where=[("/currency", "is_null")])
    return HttpResponse()


# need: none
@route("logout")
def logout(request: HttpRequest) -> HttpResponse:
    request.session.flush()
    return HttpResponse()


@route("ready")
def ready(request: HttpRequest) -> HttpResponse:
    return HttpResponse()


@route("slow")
def slow(request: HttpRequest) -> HttpResponse:
    """The tests log out while this request runs."""
    drafts = request.session.get("drafts", 0)
    trivet.put("orders/slow-started", 1)
    while not trivet.get("orders/slow-finish"):
        time.sleep(0.1)
    request.session["drafts"] = drafts + 1
    return HttpResponse()
