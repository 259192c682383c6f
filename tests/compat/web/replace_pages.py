"""Replaces, reads and deletes groups of pages in Django's cache in $DATABASE, and prints a line for each round, until it
is killed. Exits if it sees only a part of a group."""

import os
import time

from django.conf import settings
from django.core.cache import cache
from redis import ResponseError

PAGES = [f"page:{number}" for number in range(12)]

settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache",
                                       "LOCATION": f"redis://127.0.0.1:{os.environ['PORT']}/{os.environ['DATABASE']}"}})
found = {}
for number in range(1_000_000):
    pages = dict.fromkeys(PAGES, number) if number % 4 else {}
    allowed = [pages]
    try:
        if pages:
            cache.set_many(pages, timeout=3600)
        else:
            cache.delete_many(PAGES)
    except ResponseError as error:
        # A write in flight when a leader dies has an unknown outcome. Any rejection ends the program.
        if not str(error).startswith("UNCERTAIN"):
            raise
        allowed.append(found)
    found = cache.get_many(PAGES)
    assert found in allowed, (number, found)
    print(number, flush=True)
    time.sleep(0.02)
