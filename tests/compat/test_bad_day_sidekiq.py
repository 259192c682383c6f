#!/usr/bin/env python3
"""The scenarios of test_bad_day.py for Sidekiq.

Its client allows 5 s for the one ZADD of 100,000 jobs, which keeps three nodes busy. So tests/run starts no other cluster
next to this program."""

import unittest

from test_bad_day import SIDEKIQ, Scenarios, harness


class Sidekiq(Scenarios, unittest.TestCase):
    library = SIDEKIQ


if __name__ == "__main__":
    harness.main()
