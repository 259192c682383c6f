"""applications.py - what programs do with a cluster all the time, and what each of them must never see.

Each is a thread with one connection, which it changes only when that ends. It may end when its node was asked to stop
(`Node.terminate()`). Any other end, an error reply and silence are problems; so is an answer that cannot be right."""

import collections
import hashlib
import os
import threading
import time

import harness
from harness import wait_until


class Application(threading.Thread):
    """A subclass has turn(): one round of work, which may raise Lost at any command. It is called again then."""

    PAUSE = 0.005

    def __init__(self, nodes, at=0):
        super().__init__(daemon=True)
        self.nodes, self.at = nodes, at
        self.client, self.process, self.program = None, None, None
        self.stopped = threading.Event()
        self.turns = 0
        self.problem = None

    def connect(self):
        """To the next node that takes connections."""
        deadline = time.monotonic() + 10 * harness.SLOW
        while True:
            node = self.nodes[self.at % len(self.nodes)]
            self.process, self.program = node.process, node.bin
            try:
                self.client = node.client(10)
                return
            except harness.Unsent:
                assert time.monotonic() < deadline, "no node takes connections"
                self.at += 1
                time.sleep(0.02)

    def ask(self, *command):
        if self.client is None:
            self.connect()
        return self.client.call(*command)

    def turn(self):
        raise NotImplementedError

    def run(self):
        try:
            while not self.stopped.is_set():
                try:
                    self.turn()
                    self.turns += 1
                except harness.Lost as error:
                    node = self.nodes[self.at % len(self.nodes)]
                    assert self.process in node.asked_to_stop, f"{node.name} was lost: {error}"
                    self.client.close()
                    self.client = None
                    self.at += 1
                except harness.ReplyError as error:
                    if not harness.is_rejection_of_0_1(self.program, error):
                        raise
                    self.client.close()
                    self.client = None
                self.stopped.wait(self.PAUSE)
        except (AssertionError, harness.ReplyError, OSError) as error:
            node = self.nodes[self.at % len(self.nodes)]
            self.problem = f"{type(self).__name__} at {node.name}, turn {self.turns}: {type(error).__name__} {error}"
        finally:
            if self.client is not None:
                self.client.close()


class Pairs(Application):
    """Two keys get the same number in one transaction, of either kind. They are never seen apart."""

    def __init__(self, nodes, at=0):
        super().__init__(nodes, at)
        self.number = 0
        self.acknowledged = []

    def turn(self):
        self.number += 1
        number = str(self.number)
        if self.number % 2 == 0:
            for command in ("WATCH pair:a", "MULTI", f"SET pair:a {number}", f"SET pair:b {number}"):
                self.ask(*command.split())
            done = self.ask("EXEC") == ["OK", "OK"]
        else:
            command = f"KV.TXN IF 1 ABSENT never THEN 2 3 SET pair:a {number} 3 SET pair:b {number}"
            done = self.ask(*command.split()) == [1, ["OK", "OK"]]
        assert done, f"nobody else writes these keys, and transaction {number} was not carried out"
        self.acknowledged.append(number)
        assert self.ask("MGET", "pair:a", "pair:b") == [number.encode()] * 2, "the newest transaction is not there"


class Feed(Application):
    """Is told every transaction of Pairs once, in order and whole, whichever node tells it."""

    PAUSE = 0

    def __init__(self, nodes, at=0):
        super().__init__(nodes, at)
        self.told = []
        self.watch()

    def watch(self, *more):
        self.revision = self.ask("KV.WATCH", "PREFIX", "pair:", "PROGRESS", "200", *more)[1]

    def turn(self):
        if self.client is None:
            self.watch("FROM", self.revision)
        message = self.client.read()
        assert message[0] in (b"kv.watch", b"kv.progress"), f"the feed was closed: {message}"
        assert message[2] >= self.revision, "a revision was told again"
        self.revision = message[2]
        if message[0] == b"kv.watch":
            rows = [(row[0], row[1], row[2]) for row in message[3]]
            number = rows[0][2]
            assert rows == [(b"put", b"pair:a", number), (b"put", b"pair:b", number)], f"no whole transaction: {rows}"
            self.told.append(number.decode())


class Locker(Application):
    """Takes a lock that others want, too. It is alone then, and its token is the greatest so far."""

    holder, last_token = None, 0  # of all who want it

    def turn(self):
        me = self.name
        token = self.ask("KV.LOCK", "lock", "20000", me, "WAIT", "8000")
        assert token is not None, f"the lock did not come free; {Locker.holder} has it"
        assert Locker.holder in (None, me), f"{Locker.holder} has the lock, too"
        assert token > Locker.last_token, f"token {token} came after {Locker.last_token}"
        Locker.holder, Locker.last_token = me, token
        assert self.ask("KV.RENEW", "lock", "20000", me) == 1, "the lock was lost"
        Locker.holder = None
        assert self.ask("KV.UNLOCK", "lock", me) == 1, "the lock was lost"


class Counter(Application):
    """Counts with KV.ONCE. Whoever leads meanwhile: each sequence counts once, and is answered the same again."""

    def __init__(self, nodes, at, is_timed):
        super().__init__(nodes, at)
        self.client_id = f"timed:{self.name}" if is_timed else self.name
        self.is_timed = is_timed
        self.sequence, self.count = 0, 0
        self.is_answered = True

    def turn(self):
        if self.is_answered:
            self.sequence = int(time.time() * 1e6) if self.is_timed else self.sequence + 1
            self.count += 1
        self.is_answered = False
        for _ in range(2):
            answer = self.ask("KV.ONCE", self.client_id, self.sequence, "INCR", f"counter:{self.name}")
            assert answer == self.count, f"sequence {self.sequence} is number {self.count}, and was answered {answer}"
            self.stopped.wait(self.PAUSE)
        self.is_answered = True


class Lives(Application):
    """Keys with a time to live, or a time of day at which they end: there until then, and gone soon after."""

    LIFE_MS, SLACK = 1500, 0.5
    PAUSE = 0.02

    def __init__(self, nodes, at=0):
        super().__init__(nodes, at)
        self.keys = collections.deque()  # (key, when it was asked for, when that was answered)
        self.number = 0

    def turn(self):
        self.number += 1
        key = f"life:{self.name}:{self.number}"
        begin = time.monotonic()
        if self.number % 2:
            self.ask("SET", key, "x", "PX", self.LIFE_MS)
        else:
            self.ask("SET", key, "x", "PXAT", int(time.time() * 1000) + self.LIFE_MS)
        self.keys.append((key, begin, time.monotonic()))
        begin = time.monotonic()
        found = self.ask("MGET", *(key for key, _, _ in self.keys))
        end = time.monotonic()
        slack = self.SLACK * harness.SLOW
        for (key, asked, answered), value in zip(list(self.keys), found):
            if end - asked < self.LIFE_MS / 1000 - slack:
                assert value == b"x", f"{key} was gone after {end - asked:.3f} s"
            if begin - answered > self.LIFE_MS / 1000 + slack:
                assert value is None, f"{key} was there after {begin - answered:.3f} s"
                self.keys.popleft()


class Large(Application):
    """Values that travel between nodes in pieces."""

    PAUSE = 0.1
    SIZE = 3 << 20

    def turn(self):
        value = os.urandom(self.SIZE)
        digest = hashlib.sha256(value).hexdigest()
        assert self.ask("MSET", "large", value, "large:digest", digest) == "OK"
        self.verify(self.ask)

    @staticmethod
    def verify(ask):
        value, digest = ask("MGET", "large", "large:digest")
        assert hashlib.sha256(value).hexdigest().encode() == digest, "a large value came back changed"


class Applications:
    """Some of each kind, spread over the nodes."""

    def __init__(self, nodes):
        Locker.holder, Locker.last_token = None, 0
        self.nodes = nodes
        self.feed, self.pairs = Feed(nodes, 2), Pairs(nodes, 0)
        self.all = [self.feed, self.pairs, Large(nodes, 2)]
        self.all += [Locker(nodes, 0), Locker(nodes, 1)]
        self.all += [Counter(nodes, 1, is_timed=False), Counter(nodes, 2, is_timed=True)]
        self.all += [Lives(nodes, 1), Lives(nodes, 2)]

    def __enter__(self):
        for application in self.all:
            application.start()
        return self

    def __exit__(self, *_):
        for application in self.all:
            application.stopped.set()
        for application in self.all:
            application.join(20 * harness.SLOW)

    def raise_problems(self):
        problems = [application.problem for application in self.all if application.problem]
        if problems:
            raise RuntimeError("applications failed: " + "\n  ".join(problems))

    def wait_turns(self, more=2):
        """Until each of them has done so much more: nobody is left out."""
        goals = [application.turns + more for application in self.all]

        def done():
            self.raise_problems()
            return all(application.turns >= goal for application, goal in zip(self.all, goals))

        wait_until("every application is served", done, 20)

    def check(self):
        """Ends them; what was acknowledged is there, on every node, and the feed told all of it."""
        self.pairs.stopped.set()
        self.pairs.join(20 * harness.SLOW)
        newest = self.pairs.acknowledged[-1]
        wait_until("the feed is at the end", lambda: self.feed.problem or newest in self.feed.told[-2:])
        self.__exit__()
        self.raise_problems()
        told = [int(number) for number in self.feed.told]
        assert told == sorted(set(told)), "the feed told something twice, or not in order"
        missing = set(self.pairs.acknowledged) - set(self.feed.told)
        assert not missing, f"the feed left out {sorted(missing, key=int)[:10]}"
        for node in self.nodes:
            assert int(node.call("GET", "pair:a")) >= int(newest), f"{node.name} lacks an acknowledged transaction"
            Large.verify(node.call)
