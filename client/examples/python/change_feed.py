"""Prints every change to the keys with a prefix, exactly once, even if nodes fail.

    pip install redis
    python3 change_feed.py config: 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003

Then run `redis-cli -p 7002 set config:color blue`, kill the node that the feed reads from, and write again.
"""
# mypy: disable-error-code="import"

import itertools
import sys
import time

import redis


def follow(prefix: str, addresses: list[str]) -> None:
    revision = None
    for address in itertools.cycle(addresses):
        host, _, port = address.rpartition(":")
        # An idle feed sends a progress message every second, so a timeout means that the node has failed.
        connection = redis.Connection(host=host, port=int(port), protocol=2, socket_timeout=10, decode_responses=True)
        try:
            start = () if revision is None else ("FROM", revision)
            connection.send_command("KV.WATCH", "PREFIX", prefix, "PROGRESS", 1000, *start)
            _, revision = connection.read_response()
            print("reading from", address, file=sys.stderr)
            while True:
                kind, _, *message = connection.read_response()
                if kind == "kv.closed":
                    sys.exit(f"the feed has ended: {message[0]} {message[1]}")
                if kind == "kv.watch":
                    for event, key, value, *_ in message[1]:
                        print(*(word for word in (event, key, value) if word), flush=True)
                # Save this with your own data to resume after a restart of this program, too.
                revision = message[0]
        except (redis.ConnectionError, redis.TimeoutError, redis.exceptions.ClusterDownError) as error:
            print(f"{address}: {error}", file=sys.stderr)
            time.sleep(0.2)
        finally:
            connection.disconnect()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    follow(sys.argv[1], sys.argv[2:])
