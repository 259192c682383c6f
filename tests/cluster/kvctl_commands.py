"""kvctl_commands.py - every command of kvctl is in READ_ONLY, or has at least one row in CHANGING.

test_kvctl_commands.py generates its tests from the rows. A command may change only its own keys, which begin with
data:, and only once: between two runs, the test writes those keys as a client."""

import dataclasses
import json
import os
import re
from collections.abc import Callable
from typing import Any

from harness import Node, free_port, wait_until
from kvctl_world import PATIENCE, World
from test_corrupt_collections import KEYS, plant
from undoing import now

READ_ONLY = {"status", "doctor", "top", "get", "type", "history", "ttl", "scan", "watch", "leader", "member list", "user list",
             "database list", "shard list", "autopilot status", "disk", "backup verify", "backup list", "dump", "help", "complete",
             "upgrade status", "debug bundle"}

# More than the copy engine writes in one transaction.
DATA = {f"data:{i:04}": b"good" for i in range(1100)}
FIRST_BATCH = "(SET|RESTORE) data:", "EXEC"
FILE_SIZE_LIMIT = ()  # In place of requests, for a command that sends none.


@dataclasses.dataclass
class Row:
    line: str  # The placeholders are those of World.names.
    interrupt_after: str | tuple[str, ...] | None  # Patterns for Tripwire.arm(). None: the command must refuse.
    setup: tuple[Callable[[World], Any], ...] = ()
    is_done: Callable[[World], Any] = lambda world: True  # Whether the command has had its effect.
    stdin: str = ""
    runs_until: str = ""  # The command gets SIGTERM once it has printed this.
    afterwards: Callable[[World], Any] = lambda world: None  # What an operator does once it has succeeded.
    node_count: int = 1
    is_upgraded: bool = False  # Release 0.5 creates the cluster.
    variant: str = ""


# ---- setup -------------------------------------------------------------------------------------------------

def kvctl(line):
    return lambda world: world.kvctl(line)


def call(*words):
    return lambda world: world.main.call(*words)


# These writes bypass the ledger, because the command is asked to change them.
FILL = "MSET", *(word for pair in DATA.items() for word in pair)
data = call(*FILL)
deletion = call("DEL", *DATA)
backup = kvctl("backup save {dir}/backup")
user = kvctl("user add app --generate")
shard = kvctl("shard add --yes")
lone_shard = kvctl("shard add --replicas node2 --yes")
split = kvctl("database split 0 --yes")


def note_time(world):
    world.names["time"] = now(world.main)


def note_commit(world):
    world.names["commit"] = json.loads(world.kvctl("-o json history data:0000 --count 1"))["commit"]


def flush(world):
    world.main.call("FLUSHALL")
    world.main.values.clear()


def rename(world):
    world.main.call("RENAME", "old:0", "data:renamed")
    world.main.values["data:renamed"] = world.main.values.pop("old:0")


def corruption(world):
    plant(world.cluster)


def garbage(world):
    """Too little for a compaction to start by itself."""
    world.main.call("CONFIG", "SET", "retention", "1mb")
    world.main.run(0, [("SET", f"data:big:{i % 60}", os.urandom(30_000)) for i in range(70)])
    world.main.run(0, [("SET", f"data:more:{i}", os.urandom(30_000)) for i in range(60)])


def joiner(world):
    node = world.configure(world.cluster.joiner("node2"))
    world.names["peer"] = f"127.0.0.1:{node.peer_port}"
    return node


def learner(world):
    node = joiner(world)
    world.kvctl("member add node2 {peer} --learner --yes")
    node.start().wait_serving(PATIENCE)
    world.cluster.wait_converged(PATIENCE)


def note_follower(world):
    world.names["follower"] = world.cluster.followers()[0].name


def lose_node(world):
    world.kvctl("leader transfer node1")
    world.cluster.node("node2").kill()
    world.names["peer"] = f"127.0.0.1:{free_port()}"
    wait_until("the node counts as down", lambda: not all(row["up"] for row in world.cluster.listing()["nodes"]), PATIENCE)


def start_joiner(world):
    world.cluster.node("node2").start().wait_serving(PATIENCE)


def stalled_split(world):
    world.cluster.add_shard(world.cluster.node("node2"))
    world.kvctl("leader transfer node1")
    world.cluster.node("node2").kill()
    world.cluster.submit("SPLIT", 0)


def redis_source(world):
    world.add_redis().write(DATA)


def redis_target(world):
    world.target = world.add_redis()


def standby(world):
    world.spawn("backup stream file://{dir}/archive")
    wait_until("the archive is current", lambda: "the archive is current" in world.log(), PATIENCE)
    node = world.add_cluster(cluster_token="standby").nodes[0]
    world.target = world.add_ledger(node.client_port)
    world.names["nodes"] = node.options["advertise-client"]


def promote(world):
    world.target.call("DEL", *world.target.call("KEYS", "kvctl-import:*"))


def start_restored(world):
    node = Node("restored", world.directory / "node", {}, world.directory / "restored")
    world.callback(node.kill)
    world.target = world.add_ledger(node.start().wait_serving(PATIENCE).client_port)
    world.target.values.update(DATA)


# ---- effects -----------------------------------------------------------------------------------------------

def replies(expected, *words):
    return lambda world: world.main.call(*words) == expected


def prints(line, text):
    return lambda world: text.format(**world.names) in world.kvctl(line)


def lacks(line, text):
    return lambda world: text not in world.kvctl(line)


def has_file(name):
    return lambda world: (world.directory / name).exists()


def has_data(world):
    keys = [key for key in DATA if key not in world.target.values]
    return set(world.target.call("MGET", *keys)) == {b"good"}


def is_repaired(world):
    return world.main.call("LLEN", KEYS["list"]) == 2 and world.main.call("LRANGE", KEYS["list"], 0, -1) == [b"1001", b"1002"] and world.kvctl("check")


def is_compacted(world):
    return int(re.search(rb"compaction_bytes_freed:(\d+)", world.main.call("INFO"))[1]) >= 300_000


def has_role(role):
    return lambda world: world.cluster.members().get("node2") == role


def has_keys_in(*ids):
    """Only database 0 counts."""
    def has_keys(world, number):
        with world.cluster.route(number) as client:
            return client.call("DBSIZE") > 0
    return lambda world: tuple(number for number in world.cluster.shards() if has_keys(world, number)) == ids


def has_shards(world):
    return len(world.cluster.shards()) > 1


def executes(command):
    """kvctl asks for the plan first."""
    return command + "(?!.*DRYRUN)"


has_key = replies(1, "EXISTS", "named")

CHANGING = [
    Row("set named 1", ".* named", is_done=has_key),
    Row("del named", ".* named", (call("SET", "named", 1),), replies(0, "EXISTS", "named")),
    Row("incr named", ".* named", is_done=has_key),
    Row("txn", ".* named", is_done=has_key, stdin="if\nabsent named\nthen\nset named 1\nend\n"),
    Row("shell", ".* named", is_done=has_key, stdin="set named 1\n"),
    Row("lock named --ttl 2s -- touch {dir}/ran", ".*KV.LOCK", is_done=has_file("ran")),
    Row("lock old:0 --wait 10ms -- true", None, variant="of an ordinary key"),
    Row("elect named --ttl 2s -- touch {dir}/ran", ".*KV.LOCK", is_done=has_file("ran")),

    Row("user add app --generate", ".*ACL SETUSER", is_done=prints("user list", "app")),
    Row("user rules app +get", ".*ACL SETUSER", (user,), prints("user list", "+get")),
    Row("user password app", ".*ACL SETUSER", (user,), replies("OK", "AUTH", "app", "a-new-password"), stdin="a-new-password\n"),
    Row("user remove app", ".*ACL DELUSER", (user,), lacks("user list", "app")),

    Row("leader transfer {follower}", "KV.* node", (note_follower,), prints("leader", "{follower}"), node_count=3),
    Row("member add node2 {peer} --yes", executes("KV.MEMBER ADD"), (joiner,), prints("member list", "node2"), afterwards=start_joiner),
    Row("member promote node2 --yes", executes("KV.MEMBER PROMOTE"), (learner,), has_role("voter")),
    Row("member remove node2 --yes", executes("KV.MEMBER REMOVE"), is_done=has_role(None), node_count=3),
    Row("member remove node1 --yes", None, variant="of the last member"),
    Row("member replace node2 {peer} --yes", executes("KV.MEMBER RE"), (lose_node,), prints("member list", "{peer}"), node_count=3),
    Row("member address node2 {peer} --yes", executes("KV.MEMBER ADDRESS"), (lose_node,), prints("member list", "{peer}"), node_count=3),
    Row("upgrade finalize --yes", executes("KV.FINALIZE"), (shard, split), prints("-o json upgrade status", '"can_roll_back":false'), is_upgraded=True),
    Row("upgrade finalize", None, is_upgraded=True, variant="without confirmation"),
    Row("debug unblock --yes", "KV.CRASHES"),
    Row("debug unblock", None, variant="without confirmation"),

    Row("database set 0 --max-bytes 512mb", executes(".*KV.BUDGET 0"), is_done=prints("-o json database list", str(512 << 20))),
    Row("database set 0 --max-bytes 512", None, variant="without a unit"),
    Row("database move 0 1 --yes", executes("KV.SHARD MOVE"), (shard,), has_keys_in(1)),
    Row("database split 0 --yes", executes("KV.SHARD SPLIT"), (shard,), has_keys_in(0, 1)),
    Row("database merge 0 1 --yes", executes("KV.SHARD MERGE"), (shard, split), has_keys_in(1)),
    Row("database group 0 app: --yes", executes("KV.SHARD GROUP"), (shard, split), prints("-o json database list", "app:")),
    Row("database ungroup 0 app: --yes", executes("KV.SHARD UNGROUP"), (shard, kvctl("database group 0 app: --yes"), split),
        lacks("-o json database list", "app:")),
    Row("shard add --yes", executes("KV.SHARD ADD"), is_done=has_shards),
    Row("shard remove 1 --yes", executes("KV.SHARD REMOVE"), (shard, split), lambda world: not has_shards(world)),
    Row("shard remove 1 --force --yes", None, (shard, split), variant="of a healthy shard by force"),
    Row("shard cancel", "KV.SHARD CANCEL", (stalled_split,), prints("shard list", "cancelled"), node_count=3),
    Row("rebalance --yes", executes("KV.SHARD REBALANCE"), (lone_shard, split), lambda world: len(world.cluster.shards()[1]["replicas"]) == 2, node_count=2),
    Row("grow 0 --group none --yes", executes("KV.SHARD ADD"), is_done=has_shards, node_count=4),
    Row("shrink node2 --yes", executes("KV.MEMBER REMOVE"), (lone_shard, split), has_role(None), node_count=2),
    Row("autopilot pause", "KV.* PAUSE", is_done=prints("autopilot status", "pause, because")),
    Row("autopilot resume", "KV.* RESUME", (kvctl("autopilot pause"),), prints("autopilot status", "resume, because")),

    Row("check --repair", "KV.CHECK", (corruption,), is_repaired),
    Row("compact", "KV.COMPACT", (garbage,), is_compacted),
    Row("backup save {dir}/backup", "KV.BACKUP READ", is_done=kvctl("backup verify {dir}/backup")),
    Row("backup stream file://{dir}/archive", "KV.BACKUP READ", is_done=kvctl("backup verify file://{dir}/archive"), runs_until="the archive is current"),
    Row("backup restore {dir}/backup --data {dir}/restored --name restored", FILE_SIZE_LIMIT, (data, backup), has_file("restored/identity"),
        afterwards=start_restored),
    Row("backup restore {dir}/backup --data {data} --name node1", None, (backup,), variant="over a running node"),

    Row("import {redis} --idle 50ms", FIRST_BATCH, (redis_source,), has_data, variant="from Redis"),
    Row("import {redis} --prune --idle 50ms", None, (World.add_redis,), variant="from an empty Redis"),
    Row("import {dir}/dump.rdb", FIRST_BATCH, (data, kvctl("export {dir}/dump.rdb"), deletion), has_data, variant="from an RDB file"),
    Row("import {dir}/backup --prefix data: --prune", FIRST_BATCH, (data, backup, deletion), has_data, variant="from a backup"),
    Row("import file://{dir}/archive --follow", FIRST_BATCH, (data, standby), has_data, runs_until="following changes", variant="to a standby"),
    Row("import file://{dir}/archive --follow --prune", FIRST_BATCH, (data, standby), has_data, runs_until="following changes", afterwards=promote,
        variant="to a promoted standby"),
    Row("export {dir}/dump.rdb", "KV.BACKUP READ", is_done=has_file("dump.rdb"), variant="to a file"),
    Row("export {redis} --prefix data:", FIRST_BATCH, (data, redis_target), has_data, variant="to Redis"),
    Row("export {redis} --prefix data: --follow --prune", FIRST_BATCH, (data, redis_target), has_data, runs_until="following changes",
        variant="to Redis for a cutover"),

    Row("undo flush --overwrite --yes", FIRST_BATCH, (data, flush), has_data),
    # use_keys() spares the named key: after a write to it, the same command line asks to undo that write.
    Row("undo key data:1099 --yes", FIRST_BATCH, (data, deletion), has_data),
    Row("undo commit {commit} --overwrite --yes", FIRST_BATCH, (data, deletion, note_commit), has_data),
    Row("undo since {time} --prefix data: --yes", FIRST_BATCH, (data, note_time, deletion), has_data),
    Row("undo since {time} --prefix data: --source {dir}/backup --overwrite --yes", FIRST_BATCH,
        (shard, split, data, backup, note_time, deletion), has_data, variant="from a backup"),
    Row("undo since {time} --prefix data: --yes", None, (note_time, rename), variant="after a rename"),
    Row("undo since {time} --prefix data: --source {dir}/backup --save-conflicts data:saved: --yes", FIRST_BATCH,
        (data, call("SET", "cart", "only copy"), backup, note_time, deletion, call("RENAME", "cart", "data:cart")),
        replies(b"only copy", "GET", "data:saved:data:cart"), variant="that saves a value"),
]
