"""What the instances of a Django service share: see docs/web-services.md. The backends read the TRIVET_ variables of the environment."""

import os

SECRET_KEY = os.environ.get("SECRET_KEY", "insecure: only for trying the example")
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "views"
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler", "level": "WARNING"}},
    "root": {"handlers": ["stderr"]},
}

# need: sessions
SESSION_ENGINE = "trivet.django.sessions"

# need: cache
CACHES = {"default": {"BACKEND": "trivet.django.cache.TrivetCache"}}
