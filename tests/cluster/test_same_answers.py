#!/usr/bin/env python3
"""Every command of the table answers the same directly, in MULTI and in a script, in shard 0, in another shard and in a
split database, through a leader and through a follower."""

import unittest

import harness
from same_answers import DIRECT, FORMS, MULTI, PATIENCE, Recorder, Table
from sharding import PATIENT, ShardedCluster

IN_SHARD = ("b", "a")  # A key of each shard of the split database.
SPLIT = None


def first_difference(wanted, got):
    if isinstance(wanted, list) and isinstance(got, list) and len(wanted) == len(got):
        at = next(at for at, item in enumerate(wanted) if item != got[at])
        return f"[{at}]" + first_difference(wanted[at], got[at])
    return f" wanted {wanted!r:.300}, got {got!r:.300}"


class Layouts:
    """Database 0 begins in shard 0, where the first node's answers are recorded as the standard."""

    leaders = (0, 1)

    @staticmethod
    def port(node):
        return node.client_port

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, 2, **PATIENT))
        cls.cluster.lead(*(cls.cluster.nodes[at] for at in cls.leaders))
        cls.owner = 0
        for node in cls.cluster.nodes:
            subscriber = cls.enterClassContext(node.client(PATIENCE))
            subscriber.pipeline([("SUBSCRIBE", "news"), ("SUBSCRIBE", "k"), ("PSUBSCRIBE", "n*"), ("SSUBSCRIBE", "news")])
        with cls.cluster.nodes[0].client(PATIENCE) as client:
            cls.table = Table(client)
        cls.standard = {form: Recorder(cls.port(cls.cluster.nodes[0]), cls.table, form, IN_SHARD[0]).run() for form in FORMS}

    def assert_same(self, pairs):
        differences = [f"{label}: {first_difference(wanted, got)}"
                       for (_, label, _, wanted), (_, _, _, got) in pairs if wanted != got]
        self.assertFalse(differences, "\n" + "\n".join(differences))

    def check(self, owner, node, first_shard=0):
        """`first_shard` executes the transactions and scripts of a split database."""
        if owner != self.owner:
            self.cluster.run(*(("SPLIT", 0) if owner is SPLIT else ("MERGE" if self.owner is SPLIT else "MOVE", 0, owner)))
            type(self).owner = owner
        for form in FORMS:
            with self.subTest(form):
                answers = Recorder(self.port(self.cluster.nodes[node]), self.table, form, IN_SHARD[first_shard]).run()
                self.assert_same(zip(self.standard[form], answers, strict=True))


class StandalonePort(Layouts, unittest.TestCase):
    def test_every_command_has_a_case(self):
        names = {name for name, *_ in self.standard[DIRECT]}
        missing = self.table.rows.keys() - names - {name.partition("|")[0] for name in names}
        self.assertFalse(missing, "add these to command_cases.py, or to OTHERS in every_command.py")

    def test_the_forms_agree(self):
        for form in FORMS[1:]:
            with self.subTest(form):
                pairs = zip(self.standard[DIRECT], self.standard[form], strict=True)
                # These two end the transaction instead of being a part of it.
                self.assert_same((direct, nested) for direct, nested in pairs
                                 if not nested[2] and not (form == MULTI and nested[0] in ("exec", "discard")))

    def test_shard_0_through_a_follower(self):
        self.check(0, node=1)

    def test_shard_1_through_its_leader(self):
        self.check(1, node=1)

    def test_shard_1_through_the_leader_of_shard_0(self):
        self.check(1, node=0)

    def test_split_through_a_follower_of_both_shards(self):
        self.check(SPLIT, node=2, first_shard=1)

    def test_split_through_the_leader_of_shard_0(self):
        self.check(SPLIT, node=0)


class ClusterPort(Layouts, unittest.TestCase):
    """One node leads both shards, so that it redirects nothing."""

    leaders = (0, 0)

    @staticmethod
    def port(node):
        return node.cluster_client_port

    def test_shard_1(self):
        self.check(1, node=0)

    def test_split(self):
        self.check(SPLIT, node=0, first_shard=1)


if __name__ == "__main__":
    harness.main()
