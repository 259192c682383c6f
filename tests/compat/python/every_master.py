"""redis-py's Cluster client, as test_every_master.py describes."""

import os
import sys

import redis
from redis.cluster import ClusterNode

ports = os.environ["CLUSTER_PORTS"].split(",")
client = redis.RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports])
subscribers = []
events = []


def subscribe():
    for node in client.get_primaries():
        subscribers.append(client.get_redis_connection(node).pubsub())
        subscribers[-1].subscribe("__keyevent@0__:set")
        subscribers[-1].get_message(timeout=60)
    return 0


def count_events():
    for subscriber in subscribers:
        events.extend(iter(subscriber.get_message, None))
    return len(events)


def script():
    return sum(client.execute_command("EVAL", "return #redis.call('KEYS', '*')", 0, target_nodes=node)
               for node in client.get_primaries())


ACTIONS = {
    "scan": lambda: len(list(client.scan_iter(count=20))),
    "keys": lambda: len(client.keys(target_nodes=client.PRIMARIES)),
    "dbsize": lambda: client.dbsize(target_nodes=client.PRIMARIES),
    "script": script,
    "flush": lambda: int(not client.flushdb()),
    "subscribe": subscribe,
    "events": count_events,
}
for line in sys.stdin:
    try:
        print(ACTIONS[line.strip()](), flush=True)
    except redis.exceptions.ClusterDownError as error:
        print("CLUSTERDOWN", error, flush=True)
