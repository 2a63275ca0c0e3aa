"""Measures the requests per second of a Django page with a session, on Trivet and on Django's Redis backend.

`make sdk-check ARGS=bench` runs it, and it needs wrk. gunicorn imports this file as the site.
"""

import contextlib
import os
import random
import re
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path

RUNS, SECONDS, THREADS = 3, 5, 8


def reads(request: HttpRequest) -> HttpResponse:
    return HttpResponse(request.session["seen"])


def writes(request: HttpRequest) -> HttpResponse:
    request.session["seen"] = random.random()
    return HttpResponse()


urlpatterns = [path("reads", reads), path("writes", writes)]


def application(engine: str) -> WSGIHandler:
    settings.configure(
        SECRET_KEY="bench",
        ALLOWED_HOSTS=["127.0.0.1"],
        ROOT_URLCONF=__name__,
        MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
        SESSION_ENGINE=engine,
        CACHES={
            "default": {
                "BACKEND": "django.core.cache.backends.redis.RedisCache",
                "LOCATION": f"redis://127.0.0.1:{os.environ['REDIS_PORT']}",
            }
        },
    )
    return get_wsgi_application()


@contextlib.contextmanager
def site(engine: str) -> Iterator[Callable[[str], int]]:
    """Yields a function that measures a page."""

    def measure(page: str) -> int:
        command = ["wrk", "-t1", f"-c{THREADS}", f"-d{SECONDS}s", "-H", f"Cookie: {cookie}", f"{url}/{page}"]
        report = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        if re.search("Non-2xx|Socket errors", report):
            raise RuntimeError(report)
        return round(float(re.findall(r"Requests/sec: *(\S+)", report)[0]))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        options = [
            f"--threads={THREADS}",
            f"--bind=fd://{fd}",
            "--log-level=warning",
            f"--pythonpath={Path(__file__).parent}",
        ]
        with subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options, f"sessions:application({engine!r})"], pass_fds=[fd]
        ) as server:
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                    f"{url}/writes", timeout=60
                ) as login:
                    cookie = login.headers["set-cookie"].partition(";")[0]
                yield measure
            finally:
                server.terminate()


if __name__ == "__main__":
    with site("trivet.django.sessions") as trivet, site("django.contrib.sessions.backends.cache") as redis:
        for page in ("reads", "writes"):
            trivet(page), redis(page)  # warms up
            for _ in range(RUNS):
                ours, theirs = trivet(page), redis(page)
                print(f"Django {page}: {ours} requests/s, {theirs} with its Redis backend, ratio {ours / theirs:.2f}")
