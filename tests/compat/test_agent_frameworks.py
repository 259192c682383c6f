#!/usr/bin/env python3
"""LiteLLM, openai-agents, langchain-community and LlamaIndex, all unmodified. They take too long to install for CI."""

import os
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from agent_scenarios import scenarios_in  # noqa: E402

# LlamaIndex requires older versions of redisvl and redis-py, and so an environment of its own.
Frameworks = scenarios_in("agent-frameworks", "llamaindex")


class Whole(Frameworks, unittest.TestCase):
    pass


class Split(Frameworks, unittest.TestCase):
    shards = 3


if __name__ == "__main__":
    harness.main()
