"""The routes of test_django_packages.py."""

import uuid

from django.http import HttpRequest, HttpResponse
from django.urls import include, path
from django.views.decorators.cache import cache_page
from rest_framework.decorators import api_view, throttle_classes
from rest_framework.throttling import AnonRateThrottle


@api_view()
@throttle_classes([AnonRateThrottle])
def api(request: HttpRequest) -> HttpResponse:
    return HttpResponse()


@cache_page(3600)
def page(request: HttpRequest, size: int) -> HttpResponse:
    return HttpResponse(uuid.uuid4().hex.ljust(size))


def me(request: HttpRequest) -> HttpResponse:
    return HttpResponse(request.user.username)


urlpatterns = [
    path("accounts/", include("allauth.account.urls")),
    path("api", api),
    path("page/<int:size>", page),
    path("me", me),
]
