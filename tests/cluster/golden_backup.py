#!/usr/bin/env python3
"""Makes the backup files that test_restore.py restores. Run it once per release, with that release's programs:

    python3 tests/cluster/golden_backup.py BIN tests/cluster/golden/backup-VERSION.tar.gz

The archive holds `plain`, a backup with golden.content() after a compaction; `flushed`, a backup after a FLUSHALL and
more writes; and `revision`, the revision of `plain`. Since 0.4, it also holds `sharded`, an encrypted backup of split
databases with the content of release_data.py."""

import json
import os
import sys
from pathlib import Path

import golden
import harness
import release_data
from archiving import KEYS
from sharding import PATIENT, ShardedCluster


def save_sharded(path, release):
    with ShardedCluster(1, shards=2, split=[0, release_data.DATABASE], zone="golden",
                        **golden.OPTIONS | {"max_value": "64mb", "park": PATIENT["park"]}) as cluster:
        cluster.run("GROUP", 0, 1, "list:")
        release_data.fill(cluster.nodes[0], release)
        cluster.kvctl("compact").check_returncode()
        cluster.kvctl("backup", "save", path, "--recipient", KEYS[0][0]).check_returncode()


def main():
    harness.BIN = os.path.abspath(sys.argv[1])
    with harness.Cluster(1, **golden.OPTIONS) as cluster:
        node, folder = cluster.nodes[0], Path(cluster.directory, "backups")
        folder.mkdir()
        for operation in golden.operations():
            node.call(*operation)
        cluster.kvctl("compact").check_returncode()
        node.call("SET", "counter", golden.content()["counter"][0])
        saved = cluster.kvctl("-o", "json", "backup", "save", folder / "plain")
        (folder / "revision").write_text(str(json.loads(saved.stdout)["revision"]))
        node.call("FLUSHALL")
        for number in range(150):
            node.call("SET", "later", number)
        cluster.kvctl("backup", "save", folder / "flushed").check_returncode()
        save_sharded(folder / "sharded", Path(sys.argv[2]).name.removeprefix("backup-").removesuffix(".tar.gz"))
        golden.pack(folder, sys.argv[2])


if __name__ == "__main__":
    main()
