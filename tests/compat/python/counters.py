"""redis-py's Cluster client, as test_resharding.py describes."""

import itertools
import os
import time

import redis
from redis.cluster import ClusterNode

ports = os.environ["CLUSTER_PORTS"].split(",")
client = redis.RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports])
for number in itertools.count(1):
    for key in range(16):
        value = client.incr(f"redis-py:{key}")
        assert value == number, (key, number, value)
        time.sleep(0.02)
    print("round", number, flush=True)
