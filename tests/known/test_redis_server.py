#!/usr/bin/env python3
"""Known issues of redis-server mode."""

import shutil

from known import PATIENCE, Case, ask, expected_failure, harness

import redis_mode
from harness import Client, wait_until
from reference import Redis

# What SystemCallFilter=~@resources does to the two calls that the server uses.
NO_PRIORITIES = """
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
__attribute__((constructor)) static void install(void)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_ioprio_set, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_setpriority, 1, 0),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET, SECCOMP_RET_KILL_PROCESS)};
    struct sock_fprog filter = {sizeof rules / sizeof rules[0], rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) abort();
}
"""


class RdbFiles(redis_mode.Case):
    def place_dump(self, value):
        with Redis() as redis, Client(redis.port, PATIENCE) as client:
            client.call("SET", "key", value)
            client.call("SAVE")
            shutil.copy(f"{redis.directory}/dump.rdb", self.dir)

    def test_save_replaces_the_dump(self):
        self.place_dump("outdated")
        server = self.start("--ignore-redis-files", "yes")
        server.call("SET", "key", "current")
        server.call("SAVE")
        with expected_failure("outdated"):
            self.assertIn(b"current", (self.dir / "dump.rdb").read_bytes())

    def test_a_restored_dump_is_loaded(self):
        server = self.start()
        server.call("SET", "key", "damaged")
        server.stop()
        self.place_dump("restored")
        server = self.start(port=server.port)
        with expected_failure("damaged"):
            self.assertEqual(server.call("GET", "key"), b"restored")


class ChangedPort(redis_mode.Case):
    def test_the_port_does_not_select_the_data(self):
        usual, other = harness.free_port(), harness.free_port()
        starts = []
        for port in usual, other, usual:
            server = self.start("--appendonly", "yes", port=port)
            starts.append(server.call("INCR", "starts"))
            server.stop()
        with expected_failure(r"\[1, 2, 2\]"):
            self.assertEqual(starts, [1, 2, 3])


class AclFile(redis_mode.Case):
    def test_the_file_is_the_complete_list_of_users(self):
        path, rules = self.dir / "users", "user default on nopass ~* &* +@all\n"
        path.write_text(rules)
        server = self.start("--aclfile", path)
        server.call("ACL", "SETUSER", "guest", "on", "nopass")
        server.call("ACL", "SAVE")
        with expected_failure("not found"):
            self.assertIn("guest", path.read_text())

        path.write_text(rules)
        server.call("ACL", "LOAD")
        with expected_failure("guest"):
            self.assertEqual(server.call("ACL", "USERS"), [b"default"])


class PasswordVariables(redis_mode.Case):
    def test_the_entrypoint_applies_redis_args(self):
        self.drop_privileges()
        self.prefix += ["bash", shutil.copy(f"{harness.TOP}/deploy/entrypoint", self.top)]
        server = self.start(REDIS_ARGS="--requirepass secret")
        client = self.enterContext(Client(server.port, PATIENCE))
        with expected_failure("PONG"):
            self.assertIn("NOAUTH", ask(client, "PING"))


class Launchers(redis_mode.Case, Case):
    def startup_error(self, *flags, **more):
        server = self.spawn(*flags, **more)

        def serves():
            with Client(server.port, PATIENCE) as client:
                return ask(client, "ACL", "SETUSER", "app", ">secret") == "OK"
        wait_until("the server serves or exits", lambda: server.process.poll() is not None or serves(), PATIENCE)
        return server.process.poll() and f"exit code {server.process.returncode}: {server.log.read_text()}"

    def test_common_directives_are_accepted(self):
        with expected_failure("exit code 1.*rename-command"):
            self.assertIsNone(self.startup_error("--rename-command", "KEYS", ""))
        with expected_failure("exit code 1.*databases"):
            self.assertIsNone(self.startup_error("--databases", 32))

    def test_the_server_survives_the_filter_of_debians_unit(self):
        with expected_failure("exit code -31"):
            self.assertIsNone(self.startup_error(**self.preload(NO_PRIORITIES)))

    def test_the_group_may_have_access_to_the_volume(self):
        server = self.start()
        server.stop()
        for path in self.dir.rglob("*"):
            path.chmod(0o770 if path.is_dir() else 0o660)
        with expected_failure("other users can access"):
            self.assertIsNone(self.startup_error(port=server.port))

    def test_the_log_has_the_line_that_testcontainers_awaits(self):
        log = self.start().log.read_text()
        with expected_failure("not found"):
            self.assertIn(f"* {redis_mode.READY}", log)


if __name__ == "__main__":
    harness.main()
