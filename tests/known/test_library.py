#!/usr/bin/env python3
"""Known issues of libkvclient."""

import subprocess
import time

from known import PATIENCE, Case, expected_failure, happens, harness, info

from harness import wait_until

PROGRAM = """
#include <stdio.h>
#include "client/kv.h"
int main(int count, char **words)
{
    struct kv_options options;
    struct kv_pool *pool;
    struct kv *kv;
    kv_options_init(&options);
    options.nodes = words[1];
    options.timeout_ms = 60000;
    if (kv_pool_create(&options, 1, &pool) || kv_pool_take(pool, 60000, &kv)) return 1;
    %s
}
"""


class Program(Case):
    def start(self, node, statements):
        folder = f"{harness.BIN}/../lib"
        program = self.compile(PROGRAM % statements, "-I", harness.TOP, "-L", folder, "-lkvclient", f"-Wl,-rpath,{folder}",
                               *harness.sanitizer_flags())
        process = self.enterContext(subprocess.Popen([program, f"{node.host}:{node.client_port}"], stdout=subprocess.PIPE, text=True))
        self.addCleanup(process.kill)
        return process


class LockWaiter(Program):
    LOCK = 'struct kv_lock lock; kv_lock(kv, kv_text("lock"), 600000, %d, &lock);'

    def test_a_long_wait_keeps_its_place(self):
        cluster, holder = self.single()
        (node,) = cluster.nodes
        holder.call("KV.LOCK", "lock", 600_000, "holder")
        self.start(node, self.LOCK % 600_000)
        wait_until("the program waits", lambda: info(holder)["blocked_clients"] == "1")
        self.connect(node).send("KV.LOCK", "lock", 600_000, "latecomer", "WAIT", 600_000)

        time.sleep(33)
        wait_until("both wait", lambda: info(holder)["blocked_clients"] == "2")
        holder.call("KV.UNLOCK", "lock", "holder")
        owner = wait_until("the lock is passed on", lambda: holder.call("GET", "lock"))
        with expected_failure("unexpectedly found"):
            self.assertNotIn(b"latecomer", owner)

    def test_the_timeout_of_the_next_call_applies(self):
        cluster, client = self.single()
        client.call("CLIENT", "PAUSE", 600_000, "WRITE")
        process = self.start(cluster.nodes[0], "kv_next_timeout(kv, 100);" + self.LOCK % 0)
        wait_until("the program has sent its request", lambda: process.poll() is not None or info(client)["connected_clients"] == "2")
        with expected_failure("still waits"):
            self.assertTrue(happens(lambda: process.poll() is not None, 3), "it still waits")


class PooledRoute(Program):
    def test_the_next_user_of_a_handle_sees_the_whole_database(self):
        (node,) = self.sharded().nodes
        node.call("SET", "key", 1)
        process = self.start(node, """
            const struct kv_bytes route[] = {kv_text("KV.ROUTE"), kv_text("1")}, size = kv_text("DBSIZE");
            const struct kv_reply *reply;
            if (kv_command(kv, 0, route, 2, &reply)) return 1;
            kv_pool_give(pool, kv);
            if (kv_pool_take(pool, 60000, &kv) || kv_command(kv, 0, &size, 1, &reply)) return 1;
            printf("%d", (int)reply->integer);""")
        output, _ = process.communicate(timeout=PATIENCE)
        with expected_failure("^'0' != '1'"):
            self.assertEqual(output, "1")


if __name__ == "__main__":
    harness.main()
