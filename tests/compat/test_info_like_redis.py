#!/usr/bin/env python3
"""info_of_redis.txt, which test_info.py uses, has exactly the fields of a real Redis 7.4. RECORD=1 rewrites it."""

import os
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness
import info_fields
from harness import Client, wait_until
from reference import Redis


class Recording(unittest.TestCase):
    def test_is_what_redis_reports(self):
        with Redis("7.4", ["--appendonly", "yes", "--repl-diskless-sync-delay", 0]) as first, \
                Redis("7.4", ["--appendonly", "yes"]) as second, Client(first.port) as master, Client(second.port) as replica:
            master.pipeline(info_fields.PREPARATION)  # First, so that the full sync has the key.
            replica.pipeline([*info_fields.PREPARATION, ("REPLICAOF", "127.0.0.1", first.port)])
            wait_until("the replica has the key", lambda: b"link_status:up" in replica.call("INFO") and
                       b"state=online" in master.call("INFO") and b"aof_enabled:1" in replica.call("INFO"))
            of_master, of_replica = info_fields.describe(master), info_fields.describe(replica)

        if os.environ.get("RECORD"):
            with open(info_fields.RECORDING, "w", encoding="ascii") as file:
                print("# Written by RECORD=1 tests/compat/test_info_like_redis.py: role, section, field, form", file=file)
                for line in dict.fromkeys(of_master + of_replica):
                    print("replica" if line not in of_master else "both" if line in of_replica else "master", line, file=file)
        self.assertCountEqual(info_fields.recorded("master"), of_master)
        self.assertCountEqual(info_fields.recorded("replica"), of_replica)


if __name__ == "__main__":
    harness.main()
