"""A lock with fencing tokens, which protects a resource outside FlashKV from an owner that has stalled.

    pip install redis
    python3 fenced_lock.py

REDIS_URL selects another node than 127.0.0.1:7001.
"""
# mypy: disable-error-code="import"

import os
import sqlite3
import sys
import uuid

import redis


class Owner:
    def __init__(self, client: redis.Redis, name: str, ttl_ms: int) -> None:
        """Waits for the lock."""
        self.client, self.name, self.id = client, name, f"{name}-{uuid.uuid4().hex}"
        self.token = client.execute_command("KV.LOCK", "report-lock", ttl_ms, self.id, "WAIT", 30_000)
        if self.token is None:
            sys.exit("another owner still holds report-lock; try again later")
        print(f"{name} holds the lock with token {self.token}")

    def write(self, database: sqlite3.Connection) -> None:
        # The resource remembers the highest token that it has seen, and rejects lower ones.
        cursor = database.execute("UPDATE report SET author = :name, token = :token WHERE token <= :token",
                                  {"name": self.name, "token": self.token})
        print(f"{self.name}'s write is {'accepted' if cursor.rowcount else 'rejected'}")

    def unlock(self) -> None:
        self.client.execute_command("KV.UNLOCK", "report-lock", self.id)


def main() -> None:
    client = redis.Redis.from_url(os.environ.get("REDIS_URL", "redis://127.0.0.1:7001"), socket_timeout=60)
    database = sqlite3.connect(":memory:")
    database.execute("CREATE TABLE report AS SELECT '' AS author, 0 AS token")

    alice = Owner(client, "alice", ttl_ms=500)
    alice.write(database)
    # Alice stalls, as in a long GC pause. Her lock expires, and Bob acquires it.
    bob = Owner(client, "bob", ttl_ms=10_000)
    bob.write(database)
    # Alice resumes, and still believes that she holds the lock.
    alice.write(database)
    bob.unlock()


if __name__ == "__main__":
    main()
