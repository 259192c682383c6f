#!/usr/bin/env python3
"""LangGraph with its checkpointer conformance suite, redisvl, redis-om and langchain-redis, all unmodified."""

import os
import pathlib
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from agent_scenarios import python_of, scenarios_in, variables  # noqa: E402

AGENT = os.path.join(harness.TOP, "client", "examples", "python", "agent.py")


class Agents(scenarios_in("agents")):
    def test_the_example_agent_resumes_after_it_and_all_nodes_were_killed(self):
        command = [python_of("agents"), "-u", AGENT, "otters"]
        log = pathlib.Path(self.cluster.directory, "agent.log")
        agent = harness.spawn(command, log, variables(REDIS_URL=self.url), stdin=subprocess.PIPE)
        with agent.stdin:
            harness.wait_until("the agent asks", lambda: "Publish" in log.read_text() or agent.poll() is not None, 120)
            self.assertIsNone(agent.poll(), log.read_text())
            for process in [*(node.process for node in self.cluster.nodes), agent]:
                process.kill()
            agent.wait()
        *steps, question = log.read_text().splitlines()[-3:]
        self.assertEqual(["researching", "drafting"], steps)
        for node in self.cluster.nodes:
            node.wait_exit()
        self.cluster.start()

        done = subprocess.run(command, input="yes\n", env=variables(REDIS_URL=self.url), capture_output=True, text=True,
                              timeout=120 * harness.SLOW, check=False)
        # The draft has a random number, so only the checkpoint can reproduce it.
        draft = question.split('"')[1]
        self.assertEqual(["resuming at review", f"{question}published: {draft}"], done.stdout.splitlines(), done.stderr)


class Whole(Agents, unittest.TestCase):
    pass


class Split(Agents, unittest.TestCase):
    shards = 3


if __name__ == "__main__":
    harness.main()
