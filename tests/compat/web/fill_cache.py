"""Writes pages of 4 KiB to Django's cache in database 1, and prints each one's number, until it is killed."""

import os
import time

from django.conf import settings
from django.core.cache import cache
from redis import ResponseError

settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache",
                                       "LOCATION": f"redis://127.0.0.1:{os.environ['PORT']}/1"}})
for number in range(1_000_000):
    try:
        cache.set(f"page:{number}", os.urandom(4096))
        print(number, flush=True)
    except ResponseError as error:
        # A write in flight when the leader dies has an unknown outcome. Any rejection ends the program.
        if not str(error).startswith("UNCERTAIN"):
            raise
    time.sleep(0.001)
