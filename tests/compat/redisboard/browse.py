"""browse.py PORT - opens every page of django-redisboard as an administrator, and checks what it shows."""

import html
import re
import sys
import time

import django
import redis
from django.conf import settings

settings.configure(
    SECRET_KEY="test", ROOT_URLCONF=__name__, ALLOWED_HOSTS=["testserver"], STATIC_URL="/static/", USE_TZ=True,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    INSTALLED_APPS=[*(f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions", "messages")),
                    "redisboard"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware",
                "django.contrib.auth.middleware.AuthenticationMiddleware",
                "django.contrib.messages.middleware.MessageMiddleware"],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "OPTIONS": {
        "context_processors": ["django.template.context_processors.request", "django.contrib.auth.context_processors.auth",
                               "django.contrib.messages.context_processors.messages"]}}])
django.setup()

from django.contrib import admin  # noqa: E402
from django.contrib.auth.models import User  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.test import Client  # noqa: E402
from django.urls import path  # noqa: E402

urlpatterns = [path("admin/", admin.site.urls)]
TOP = "/admin/redisboard/redisserver/"
URL = f"redis://127.0.0.1:{sys.argv[1]}/0"
KEY_COUNT = 2500  # Three pages. Their values are negative, because Redis has no idle time for its shared integers.


def fill():
    """Returns a text that the page of each key must show."""
    with redis.Redis.from_url(URL) as store:
        store.mset({f"key{number}": -number for number in range(KEY_COUNT)})
        store.set("string", "in-string", ex=9999)
        store.rpush("list", "in-list")
        store.sadd("set", "in-set")
        store.zadd("zset", {"in-zset": 1})
        store.hset("hash", mapping={f"field{number}": "in-hash" for number in range(1500)})
        store.xadd("stream", {"field": "value"})
        time.sleep(2.5)
    return {**{name: f"in-{name}" for name in ("string", "list", "set", "zset", "hash")}, "stream": "Unsupported type"}


def main():
    call_command("migrate", verbosity=0)
    browser = Client()
    browser.force_login(User.objects.create_superuser("admin"))
    contents = fill()

    def page(url):
        response = browser.get(url)
        assert response.status_code == 200, (url, response.status_code)
        return html.unescape(response.content.decode())

    page(TOP + "add/")
    assert browser.post(TOP + "add/", {"label": "store", "url": URL}).status_code == 302
    page(TOP + "1/change/")
    servers = page(TOP)
    assert re.search(r'field-status">UP<', servers) and re.search(r"cpu utilization.*?%", servers, re.S | re.I), servers
    assert not re.search(r"<td>[^<]*\?[^<]*</td>", servers), "a field of INFO is missing"
    assert f"<td>{KEY_COUNT + len(contents)}</td>" in servers
    assert "used_cpu_sys_children" in page(TOP + "1/details/").replace(" ", "_")
    page(TOP + "1/inspect/")

    rows, url = {}, TOP + "1/inspect/0/"
    while url:
        text = page(url)
        for row in re.findall(r"<tr.*?</tr>", text, re.S):
            if match := re.search(r'/key/([^/"]+)/"', row):
                rows[match[1]] = [cell.strip() for cell in re.findall(r"<td[^>]*>([^<]*)</td>", row)]
        cursors = [cursor for cursor in re.findall(r'/inspect/0/(\d+)/(?:\?[^"]*)?"', text) if cursor != "0"]
        url = f"{TOP}1/inspect/0/{cursors[-1]}/" if cursors and cursors[-1] not in url.split("/") else None
    assert len(rows) == KEY_COUNT + len(contents), len(rows)
    kind, ttl, encoding, length, idle = rows["key1"]
    assert (kind, ttl, encoding, length) == ("string", "-", "int", "2"), rows["key1"]
    assert re.fullmatch(r"0:0\d:\d\d", idle) and idle > "0:00:00", idle

    for key, wanted in contents.items():
        assert wanted in page(f"{TOP}1/inspect/0/key/{key}/"), key
    assert "key not found" in page(f"{TOP}1/inspect/0/key/nothing/")
    print("all pages work")


main()
