"""Usage: django_cache.py PORT CALLS. Four threads call set_many() with ten new keys each time, then get_many().
Prints the seconds that each phase took."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from django.conf import settings
from django.core.cache import cache

CONCURRENCY = 4
PORT, CALLS = map(int, sys.argv[1:])


def write(pages: dict[str, str]) -> None:
    cache.set_many(pages, timeout=3600)


def read(pages: dict[str, str]) -> None:
    assert cache.get_many(pages) == pages


settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache",
                                       "LOCATION": f"redis://127.0.0.1:{PORT}"}})
groups = [{f"page:{call}:{part}": "v" * 100 for part in range(10)} for call in range(CALLS)]
cache.get("warmup")  # Django imports its backend on first use.
with ThreadPoolExecutor(CONCURRENCY) as pool:
    for phase in (write, read):
        start = time.monotonic()
        list(pool.map(phase, groups))
        print(time.monotonic() - start, end=" ")
