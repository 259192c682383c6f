#!/usr/bin/env python3
"""The parameters and the ACL file of redis-server mode, compared with Redis 7.4."""

from reference import Redis, fetch  # noqa: I001 - it finds the others

import harness
from harness import Client
from redis_mode import Case
from redis_parameters import get, recorded, set_one

VALUES = ("yes", "NO", "0", "7", "-1", "65", "2mb", "4294967296", "nonsense")
# Options and protections. They have their own ranges and errors, and test_redis_parameters.py covers them.
OWN = ("bind", "client-output-buffer-limit", "client-query-buffer-limit", "hide-user-data-from-log", "latency-", "maxclients",
       "min-replicas-to-write", "min-slaves-to-write", "notify-keyspace-events", "port", "proto-max-bulk-len", "requirepass",
       "slowlog-", "stream-node-max-entries", "timeout", "tls-auth", "tls-c", "tls-key", "tls-port", "tls-protocols", "tracking-")
# Redis checks these against its process or its cluster, or would act on them. Here they are only text.
UNCHECKED = ("activedefrag", "appendonly", "cluster-announce-h", "locale-collate", "maxmemory", "oom-score-adj",
             "proc-title-template", "tls-replication", "watchdog-period", "key-load-delay")
# FlashKV reports what is in force.
NOT_REPEATED = ("appendfsync", "masterauth", "replica-read-only", "sanitize-dump-payload", "slave-read-only", "tcp-keepalive",
                "tls-prefer-server-ciphers", "tls-session-caching")
# Redis adjusts these after it has accepted them.
ADJUSTED = ("hz", "repl-backlog-size")


class LikeRedis(Case):
    def real(self, *flags):
        """Redis with its defaults, which reference.Redis changes."""
        self.program.unlink()
        self.program.symlink_to(fetch("7.4"))
        return self.enterContext(Client(self.start(*flags).port, 20))

    def test_the_recorded_list_is_that_of_redis(self):
        client = self.real()
        values = get(client)
        table = {name: (set_one(client, name, value) == "OK", None if name in ("bind", "dir", "port") else value)
                 for name, value in values.items()}
        self.assertEqual(table, recorded())

    def test_values_are_checked_and_reported_alike(self):
        ours = self.enterContext(Client(self.start().port, 20))
        theirs = self.enterContext(Client(self.enterContext(Redis("7.4")).port, 20))
        names = [name for name, row in recorded().items() if row.is_live and not name.startswith(OWN + UNCHECKED)]
        self.assertGreater(len(names), 110)
        differences = []
        for name in names:
            for value in VALUES:
                results = [[set_one(client, name, value) == "OK", get(client, name)] for client in (ours, theirs)]
                is_repeated = results[1][0] and name not in NOT_REPEATED + ADJUSTED
                if results[0][:1 + is_repeated] != results[1][:1 + is_repeated]:
                    differences.append((name, value, *results))
        self.assertEqual(differences, [])

    def test_each_loads_the_acl_file_of_the_other(self):
        path = self.dir / "users.acl"
        path.write_text("")
        ours = self.enterContext(Client(self.start("--aclfile", path).port, 20))
        theirs = self.enterContext(Client(self.enterContext(Redis("7.4", ("--aclfile", path))).port, 20))
        for name, writer, reader in (("a", ours, theirs), ("b", theirs, ours)):
            writer.call("ACL", "SETUSER", name, "on", ">secret", "%R~a:*", "&news", "+@read", "-keys", "(~b:* +set)")
            writer.call("ACL", "SAVE")
            reader.call("ACL", "LOAD")
            self.assertEqual(*[[line.replace(b" sanitize-payload", b"") for line in client.call("ACL", "LIST")]
                               for client in (ours, theirs)])


if __name__ == "__main__":
    harness.main()
