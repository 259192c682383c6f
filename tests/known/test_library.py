#!/usr/bin/env python3
"""Known issues of libkvclient."""

import subprocess

from known import PATIENCE, Case, expected_failure, harness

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
