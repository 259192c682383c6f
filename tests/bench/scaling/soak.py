"""soak.py - ten minutes at a steady rate while the nodes seal, compact, expire keys and send snapshots."""

import collections
import itertools
import math
import time

from systems import Failed, cpu_ticks, wait_for

from . import blame
from .plot import Axis, Line, Panel
from .report import ms, size_text
from .run import say
from .servers import PATIENCE_S, ask, info
from .sleepers import Sleepers, stood_ms

SECONDS = 680
REST_S = 40  # Under a virtual machine the host writes back what the filling has left it some 30 s later.
NODES = 3
RATE, EXPIRING_RATE = 10_000, 1000
GOAL_MS = 50
INTERVAL_S = 0.1
SNAPSHOTS_AT = (0.25, 0.65)  # shares of the time
SAMPLED = ("seals", "compaction_jobs", "compaction_running", "compaction_bytes_freed", "expired_keys",
           "raft_snapshots_sent", "raft_elections_won", "raft_role", "turns_over_10ms", "disk_bytes")
SPIKES_EVERY = 30  # samples; a node remembers 160 seconds with one
PAUSES_SHOWN = 20
POINTS_SHOWN = 300


class Newcomer:
    """A learner that joins, gets a snapshot and the log behind it, and is removed."""

    def __init__(self, cluster):
        self.cluster, self.name, (peer,) = cluster, cluster.next_name(), cluster.take_ports(1)
        self.figures = {"begin": time.time(), "end": None, "installed": 0}  # It has no end until it has caught up.
        self.change("ADD", self.name, f"127.0.0.1:{peer}", "LEARNER", is_listed=True)
        cluster.add_node(peer, "--join", ",".join(f"127.0.0.1:{port}" for port in cluster.ports))

    def change(self, *words, is_listed):
        """A change of leader may have swallowed the command or its reply: the list says which."""
        for _ in range(4):
            try:
                port = self.cluster.leader()
                if any(self.name in member for member in ask(port, "KV.MEMBER", "LIST")) != is_listed:
                    ask(port, "KV.MEMBER", *words)
                return
            except Failed as failure:
                last = failure
                time.sleep(0.5)
        raise last

    def is_done(self):
        if self.figures["end"] is None:
            applied = info(self.cluster.ports[0])["log_applied_index"]
            try:
                node = info(self.cluster.ports[-1])
            except Failed:
                self.cluster.check_alive()
                return False  # It listens only once it is let in.
            self.figures["installed"] = node["raft_snapshots_installed"]
            if node["log_applied_index"] < applied - 100 or not node["raft_snapshots_installed"]:
                return False
            self.cluster.drop_last_node()
            self.change("REMOVE", self.name, is_listed=False)
            self.figures["end"] = time.time()
        return True


def measure(run, figures):
    run.need_disk(8 * 2**30)
    keys, seconds = run.scaled(1_000_000, 4000), 1 if run.is_quick else max(5, run.seconds(600))
    # Less log is kept than the keys fill, so that a new node needs a snapshot.
    cluster = run.cluster(NODES, "--retention", f"{run.scaled(2**16, 64)}kb", *blame.OPTIONS)
    run.fill(cluster, keys=keys)
    cluster.settle(run.seconds(10))
    time.sleep(run.seconds(REST_S))
    voters = {name: port for (name, _), port in zip(cluster.processes, cluster.ports)}
    wait_for(lambda: all(info(port)["log_first_index"] > 1 for port in voters.values()), PATIENCE_S,
             "the nodes keep all of their log, so none would send a snapshot")
    figures.update(keys=keys, samples=[], snapshots=[])
    spikes = {name: set() for name in voters}

    def sample():
        nodes = {name: info(port) for name, port in voters.items()}
        figures["samples"].append({"time": time.time(), "ticks": cpu_ticks(), "nodes": {
            name: {field: node[field] for field in SAMPLED} for name, node in nodes.items()}})

    def gather_spikes():
        for name, port in voters.items():
            spikes[name].update(blame.spikes(port))

    sleepers = Sleepers()
    sample()
    common = {"keys": keys, "pipeline": 64, "whole_seconds": seconds}
    slower = 10 if run.is_quick else 1
    loads = [run.begin(cluster, operation="mix", read_percent=50, rate=RATE // slower, connections=50,
                       interval=INTERVAL_S, **common),
             run.begin(cluster, operation="set", first_key=keys, ttl=f"{run.scaled(10_000, 100)}ms",
                       rate=EXPIRING_RATE // slower, connections=4, **common)]
    begun, newcomer = time.monotonic(), None
    due = [0] if run.is_quick else [share * seconds for share in SNAPSHOTS_AT]
    for count in itertools.count(1):
        if (not newcomer or newcomer.is_done()) and due and time.monotonic() - begun >= due[0]:
            due.pop(0)
            newcomer = Newcomer(cluster)
            figures["snapshots"].append(newcomer.figures)
        if loads[0].poll() is not None:
            break
        time.sleep(min(1, seconds / 10))
        cluster.check_alive()
        sample()
        if count % SPIKES_EVERY == 0:
            gather_spikes()
            say(f"  {time.monotonic() - begun:.0f} of {seconds:.0f} s")
    figures["load"], figures["expiring"] = (run.end(load) for load in loads)
    figures["stops"] = sleepers.stop()
    time.sleep(0 if run.is_quick else blame.LINE_LATE_S)
    gather_spikes()
    figures["signs"] = blame.signs(cluster, spikes)
    if run.is_quick:
        # It is too short for a snapshot, and judges no goal.
        wait_for(newcomer.is_done, PATIENCE_S, f"{newcomer.name} has not got a snapshot and caught up")


def pauses_of(timeline):
    """(begin, end, longest wait) of each stretch of intervals with a wait above the goal."""
    stretches = [list(some) for is_long, some in itertools.groupby(timeline, lambda one: one["wait_ms"] > GOAL_MS)
                 if is_long]
    return [(some[0]["at_s"], some[-1]["at_s"] + some[-1]["seconds"], max(one["wait_ms"] for one in some))
            for some in stretches]


def growth(first, last, field):
    return [last["nodes"][name][field] - first["nodes"][name][field] for name in first["nodes"]]


def meanwhile(figures, begin, end):
    """The background work and the CPU utilization, from the samples around these times."""
    samples = figures["samples"]
    first = ([one for one in samples if one["time"] <= begin] or samples[:1])[-1]
    last = ([one for one in samples if one["time"] >= end] or samples[-1:])[0]
    did = {"sealing": any(growth(first, last, "seals")),
           "compaction": any(growth(first, last, "compaction_jobs"))
           or any(node["compaction_running"] for node in last["nodes"].values()),
           "snapshot": any(one["begin"] <= end and begin <= (one["end"] or end) for one in figures["snapshots"]),
           "election": any(growth(first, last, "raft_elections_won"))}
    busy, whole = (after - before for before, after in zip(first["ticks"], last["ticks"]))
    return ", ".join(name for name, is_so in did.items() if is_so), f"{busy / whole:.0%}" if whole else ""


def causes_text(causes):
    return "; ".join(f"`{cause}` " + ", ".join(f"{name} {took:,} ms" for name, took in sorted(nodes.items()))
                     for cause, nodes in causes.items())


def machine_ms(figures, pause):
    """For how long of it the machine stood still. None: it is not known."""
    zero, (begin, end, wait) = figures["load"]["started_unix"], pause
    return stood_ms(figures["stops"], zero + begin - wait / 1000, zero + end) if figures.get("stops") else None


def tell_pauses(figures, report, pauses):
    zero = figures["load"]["started_unix"]
    rows, counts = [], collections.Counter()
    for begin, end, wait in sorted(pauses, key=lambda pause: -pause[2]):
        around = (figures["signs"], zero + begin - wait / 1000, zero + end)
        causes = blame.explain(*around, wait / 2)
        counts.update([f"`{cause}`" for cause in causes] or ["nothing so long"])
        shorter = causes_text(blame.explain(*around, 0))
        told = causes_text(causes) or (f"only {shorter}" if shorter else "nothing")
        stood = machine_ms(figures, (begin, end, wait))
        rows.append([f"{begin:.1f} to {end:.1f}", ms(wait), "not known" if stood is None else f"{stood:.0f}", told,
                     *meanwhile(figures, zero + begin, zero + end)])
    report.say(f"Pauses above {GOAL_MS} ms: {len(pauses):,}. Reported causes: "
               + ", ".join(f"{cause} in {count:,}" for cause, count in counts.most_common()) + ". The longest ones:")
    report.table(["seconds", "longest wait, ms", "VM paused, ms", "reported causes", "background work",
                  "CPUs busy"], rows[:PAUSES_SHOWN], texts=(3, 4))


def tell(figures, report):
    load, samples = figures["load"], figures["samples"]
    timeline, zero = load["timeline"], load["started_unix"]
    longest = max(one["wait_ms"] for one in timeline)
    if load["max_ms"] > longest:  # That reply came behind the last interval.
        longest = timeline[-1]["wait_ms"] = load["max_ms"]
    pauses = pauses_of(timeline)
    report.table(["seconds", "requests/s", "p50 ms", "p99 ms", "p99.9 ms", "longest wait, ms",
                  "kvbench's own longest lag, ms", "stolen"],
                 [[f"{load['seconds']:.0f}", f"{load['rate']:,.0f}",
                   *(ms(load[field]) for field in ("p50_ms", "p99_ms", "p999_ms")),
                   ms(longest), ms(load["generator_lag_ms"]), f"{load['stolen']:.0%}"]], texts=())
    grown = {field: growth(samples[0], samples[-1], field) for field in SAMPLED if field != "raft_role"}
    report.table(["`INFO` grew by", *samples[0]["nodes"]], [
        [f"`{field}`", *(size_text(count) if "bytes" in field else f"{count:,}" for count in grown[field])]
        for field in ("seals", "compaction_jobs", "compaction_bytes_freed", "expired_keys", "raft_snapshots_sent",
                      "raft_elections_won", "turns_over_10ms")])
    if pauses:
        tell_pauses(figures, report, pauses)
    took = [f"{one['end'] - one['begin']:.0f} s" if one["end"] else "longer than the run"
            for one in figures["snapshots"]]
    report.say(f"Time for a learner to join and catch up: {' and '.join(took)}.")
    installed = sum(one["installed"] for one in figures["snapshots"])
    report.goal("all nodes seal and compact, keys expire, and a snapshot is installed",
                f"at least {min(grown['seals']):,} seals and {min(grown['compaction_jobs']):,} compactions; "
                f"{sum(grown['expired_keys']):,} keys; snapshots: {installed}",
                all([*grown["seals"], *grown["compaction_jobs"], sum(grown["expired_keys"]), installed]))
    failed = sum(one["errors"] + one["misses"] for one in (load, figures["expiring"]))
    report.goal("no request fails", f"{failed:,} did", not failed)
    report.goal(f"no pause above {GOAL_MS} ms", f"{len(pauses):,}; the longest wait is {ms(longest)} ms", not pauses)
    if pauses and figures.get("stops"):
        own = [pause for pause in pauses if pause[2] - machine_ms(figures, pause) > GOAL_MS]
        report.goal(f"no pause above {GOAL_MS} ms excluding VM pauses", f"{len(own):,}", not own)

    step = math.ceil(len(timeline) / POINTS_SHOWN)
    # What is left at the end may be too short to have a rate.
    groups = [timeline[at:at + step] for at in range(0, len(timeline), step)]
    rates = [(some[0]["at_s"], sum(one["successes"] for one in some) / seconds) for some in groups
             if (seconds := sum(one["seconds"] for one in some)) > step * INTERVAL_S / 2]
    waits = [(some[0]["at_s"], max(one["wait_ms"] for one in some)) for some in groups]
    end = waits[-1][0]
    spans = [(max(0, one["begin"] - zero), min(end, (one["end"] or math.inf) - zero), "snapshot")
             for one in figures["snapshots"] if one["begin"] - zero < end]
    each = f"in each {step * INTERVAL_S:g} s"
    report.plot("Rate and longest wait over time",
                [Panel(Axis("seconds"), Axis("requests per second"), [Line(each, rates)], spans=spans)],
                [Panel(Axis("seconds"), Axis("longest wait, ms", is_log=True), [Line(each, waits, colour=1)],
                       goal=GOAL_MS, spans=spans)])
