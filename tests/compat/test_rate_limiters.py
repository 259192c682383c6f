#!/usr/bin/env python3
"""Rate limiters, as rounds.py runs them.

Each limiter allows 300 requests, and gets none back while the test runs. In each round 200 are asked for, side by side
through two nodes. So exactly 200 are granted in the first, 100 in the second, and none in the third."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "deploy"))

import balancer  # noqa: E402
import clients  # noqa: E402
import harness  # noqa: E402
import tools  # noqa: E402
from harness import free_port, wait_until  # noqa: E402
from layout import new_cluster  # noqa: E402
from rounds import PYTHON, Application, working  # noqa: E402

TRAEFIK = "traefik=3.7.1"


def status(port, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20 * harness.SLOW)) as connection:
        connection.request("GET", path)
        return connection.getresponse().status


def traefik(program, node, port, redis_port):
    """A proxy that answers /limited and /open by itself, and connects only to redis_port."""
    seconds = f"{20 * harness.SLOW}s"
    redis = {"endpoints": [f"127.0.0.1:{redis_port}"], "db": 14, "readTimeout": seconds, "writeTimeout": seconds}
    routes = os.path.join(node.directory, "routes.yml")
    with open(routes, "w", encoding="ascii") as file:
        json.dump({"http": {
            "middlewares": {"limit": {"rateLimit": {"average": 1, "period": "1h", "burst": 300, "redis": redis}}},
            "routers": {"limited": {"rule": "Path(`/limited`)", "service": "ping@internal", "middlewares": ["limit"]},
                        "open": {"rule": "Path(`/open`)", "service": "ping@internal"}}}}, file)
    settings = os.path.join(node.directory, "traefik.yml")
    with open(settings, "w", encoding="ascii") as file:
        json.dump({"global": {"checkNewVersion": False, "sendAnonymousUsage": False},
                   "entryPoints": {"web": {"address": f"127.0.0.1:{port}"}},
                   "ping": {"entryPoint": "web", "manualRouting": True},
                   "providers": {"file": {"filename": routes, "watch": False}}}, file)
    return working([program, "--configFile", settings], node.directory, {}, os.path.join(node.directory, "traefik.log"))


class RateLimiters(Application):
    def test_rate_limiter_flexible(self):
        self.check("bull", [14], "node with_limiter.js")

    def test_limits(self):
        self.check("web", [14], f"{PYTHON} with_limits.py")

    def test_redis_rate(self):
        self.check("limits-go", [14], "./driver")

    def test_redisson(self):
        self.only_long()
        self.check("redisson", [12], " ".join([*clients.JAVA, "limiters"]))

    def test_traefik(self):
        self.only_long()
        tools.fetch("traefik", TRAEFIK, exact=True)
        program = tools.program("traefik", TRAEFIK, exact=True)
        with new_cluster([14]) as cluster, contextlib.ExitStack() as stack:
            followers, ports = cluster.followers(), [free_port(), free_port()]
            for node, port in zip(followers, ports):
                stack.enter_context(traefik(program, node, port, balancer.port(*followers)))
                wait_until("Traefik has its routes", lambda: status(port, "/open") == 200, 60)

            def play(number):
                with concurrent.futures.ThreadPoolExecutor(8) as pool:
                    answers = sorted(pool.map(lambda port: status(port, "/limited"), ports * 100))
                granted = (200, 100, 0)[number - 1]
                self.assertEqual([200] * granted + [429] * (200 - granted), answers)

            self.rounds(cluster, followers, [14], play)


if __name__ == "__main__":
    harness.main()
