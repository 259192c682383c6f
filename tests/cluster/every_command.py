"""every_command.py - sends every command of the table to a node, and leaves data of every kind."""

import os
import re
import sys

import harness

sys.path.append(os.path.join(harness.TOP, "tests/bench"))

import command_cases
import command_driver

# The commands that command_cases.py lacks. Each line has a connection of its own. "?" permits an error reply.
OTHERS = """ACL SETUSER app on >secret allkeys +@all ; AUTH app secret | ASKING | BGREWRITEAOF | BGSAVE | CLIENT TRACKING ON
    | ?CLUSTER INFO | COMMAND COUNT | CONFIG SET hnsw approximate | CONFIG SET slowlog-max-len 7
    | ?FT.CONFIG GET DEFAULT_DIALECT | ?FT.CONFIG SET DEFAULT_DIALECT 1
    | ?CONFIG SET data-layout compact | ?DEBUG HELP | ECHO a | ?FAILOVER ABORT | HELLO 2 | INFO | KV.BACKUP CUT
    | KV.BACKUPDONE CLEAR SAVE | KV.BUDGET 9 MAXBYTES 1gb POLICY allkeys-lru | KV.CHECK START | KV.COMPACT | KV.DATABASES
    | KV.CRASHES | KV.CRASHES UNBLOCK
    | KV.DISK | KV.DOCTOR | KV.FINALIZE 9 DRYRUN | KV.INDEX | ?KV.JOIN unknown 127.0.0.1:1 1 9 | KV.LEADER
    | KV.MEMBER LIST | KV.MEMBERS | KV.OVERVIEW | ?KV.REPAIR k | KV.ROUTE 1 | KV.SHARD PAUSE | KV.SLOWLOG | KV.STATUS | ?KV.UNWATCH 1
    | KV.WATCH KEY k | LASTSAVE | LATENCY LATEST | LOLWUT | MODULE LIST | MONITOR | PING | PSUBSCRIBE * | PUBLISH news 1
    | PUBSUB CHANNELS | PUNSUBSCRIBE | QUIT | READONLY | READWRITE | REPLCONF rdb-only 0 | ?SYNC
    | RESET | ROLE | SAVE | SELECT 1 | ?SENTINEL MASTERS
    | ?REPLICAOF NO ONE | ?SLAVEOF NO ONE
    | ?SHUTDOWN ABORT | SLOWLOG RESET | SPUBLISH news 1 | SSUBSCRIBE news | SUBSCRIBE news | SUNSUBSCRIBE | TIME
    | KV.FENCE 5 | KV.RECEIPT PREPARE 1 | KV.RECEIPT COMMIT 1 0 | KV.RECEIPTNOTE 1 | KV.NEWER k 1
    | UNSUBSCRIBE | WAIT 1 100 | WAITAOF 1 0 100 | KV.TRANSFER"""


class Driver(command_driver.Target):
    def __init__(self, client):
        super().__init__()
        self.client, self.sent = client, set()

    def send(self, commands):
        self.sent |= {command[0].lower() for command in commands}
        self.client.send_raw(command_driver.encode(commands) + command_driver.LAST_REQUEST)
        return command_driver.receive(self.client.socket.recv)

    def run(self, dataset):
        """Afterwards, its keys get names that the next dataset does not use."""
        self.size = 3 * dataset.usual_size
        is_loaded = True
        try:
            self.send_all(dataset.load(self.size))
        except command_driver.Failed as error:
            if "kvctl upgrade finalize" not in str(error):
                raise
            is_loaded = False
            yield dataset.name
        for case in dataset.cases:
            try:
                self.run_round(case, 1, is_measured=False)
            except command_driver.Failed as error:
                if not is_loaded:
                    continue
                if "kvctl upgrade finalize" not in str(error):
                    raise
                yield case.request
        self.client.pipeline([("RENAME", key, b"~%s:%s" % (dataset.name.encode(), key))
                              for key in self.client.call("KEYS", "[^~]*")])


def start_of_file(client):
    """SYNC sends empty lines and a file that is no RESP reply, and then closes the connection."""
    client.send("SYNC")
    received = b""
    while not received.lstrip().startswith(b"-") and (more := client.socket.recv(65536)):
        received += more
    assert re.match(rb"\n*\$\d+\r\nREDIS", received), received[:200]
    return b"REDIS"


def send_all(node):
    """Returns the datasets and requests that were rejected until the upgrade is finalized."""
    with node.client(60) as client:
        driver = Driver(client)
        table = driver.commands()
        rejected = [request for dataset in command_cases.DATASETS for request in driver.run(dataset)]
    for line in map(str.strip, OTHERS.split("|")):
        commands = command_driver.parse(line.removeprefix("?"))
        with node.client(60) as client:
            replies = [start_of_file(client)] if line == "?SYNC" else client.pipeline(commands)
        errors = [reply for reply in replies if isinstance(reply, harness.ReplyError)]
        assert line.startswith("?") or not errors, f"{line}: {errors}"
        rejected += [line[1:] for error in errors if "kvctl upgrade finalize" in str(error)]
        driver.sent |= {command[0].lower() for command in commands}
    assert table <= driver.sent, f"add these to OTHERS in every_command.py: {sorted(table - driver.sent)}"
    return rejected
