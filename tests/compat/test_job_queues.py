#!/usr/bin/env python3
"""Job queues, as rounds.py runs them. Each job notes that it ran, so that a lost or a doubled one shows."""

import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from mirroring import Background  # noqa: E402
from reference import Redis  # noqa: E402
from rounds import PYTHON, Application, prepared  # noqa: E402


class JobQueues(Application):
    def test_bullmq(self):
        self.check("bull", [7], "node with_bullmq.js", "node with_bullmq.js work")

    def test_bullmq_moves_to_valkey(self):
        def play(phase, port):
            subprocess.run(["node", "cut_over.js", phase], cwd=prepared("bull"), env={**os.environ, "PORT": str(port)},
                           timeout=300 * harness.SLOW, check=True)

        with Redis("valkey") as valkey, harness.Cluster(1) as cluster:
            export = Background(self, cluster, "export", f"redis://127.0.0.1:{valkey.port}", "--follow")
            export.wait_for("all keys are copied")
            play("before", cluster.nodes[0].client_port)
            export.finish()
            play("after", valkey.port)

    def test_bull(self):
        self.check("bull", [8], "node with_bull.js", "node with_bull.js work")

    def test_celery(self):
        self.check("queues", [1, 2], f"{PYTHON} with_celery.py",
                   f"{PYTHON} -m celery --app with_celery worker --concurrency 2 --hostname worker@test --events",
                   timed_scripts=True)

    def test_rq(self):
        self.check("queues", [3], f"{PYTHON} with_rq.py", "environment/bin/rq worker --with-scheduler")

    def test_faststream(self):
        self.check("faststream", [0], f"{PYTHON} with_faststream.py")

    def test_arq(self):
        self.check("arq", [4], f"{PYTHON} with_arq.py", f"{PYTHON} -m arq with_arq.Settings")

    def test_sidekiq(self):
        self.check("sidekiq", [5], "ruby jobs.rb", "sidekiq --require ./jobs.rb --concurrency 10")

    def test_laravel(self):
        self.only_long()
        self.check("laravel", [13], "php queue.php", "php queue.php work")


if __name__ == "__main__":
    harness.main()
