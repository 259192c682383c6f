"""keys.py - what a key and an operation cost while one store grows from ten thousand to ten million keys."""

import contextlib
import glob

from .cold import evict
from .plot import Axis, Line, Panel, short
from .report import middle, pick, ratio
from .run import KEY_SIZE
from .servers import info, proc_number

SECONDS = 240
COUNTS = (10_000, 100_000, 1_000_000, 4_000_000, 10_000_000)
GET_COUNT = 4_000_000
GOAL_INDEX_BYTES, GOAL_FLAT, GOAL_GET = 48, 1.2, 0.7
OPERATIONS = ("get", "set")


def cache_leader(cluster):
    """A machine may drop files from its cache although it has the memory, and the followers' would only be in the way."""
    leader = cluster.ports.index(cluster.leader())
    for place in range(len(cluster.ports)):
        if place != leader:
            evict(f"{cluster.directory}/node{place + 1}")
    for path in glob.glob(f"{cluster.directory}/node{leader + 1}/shard-*/*.[lt][oa][gb]"):
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            while file.read(2**20):
                pass


def measure(run, figures):
    run.need_disk(18 * 2**30)
    counts = [run.scaled(count, 100 * (place + 1)) for place, count in enumerate(COUNTS)]
    # The machine drifts within minutes. So each size is compared with a store that stays small, in the same round.
    growing, small = run.cluster(3), run.cluster(3)
    run.fill(small, keys=counts[0])
    figures.update(stores=[], runs=[])
    for have, count in zip([0, *counts], counts):
        run.fill(growing, first_key=have, keys=count - have)
        growing.settle(run.seconds(10))
        stores = [("growing", growing, count), ("small", small, counts[0])]
        for operation in OPERATIONS:
            for number in run.rounds:
                for name, cluster, keys in run.in_turn(number, stores):
                    if operation == "get" and name == "growing":
                        cache_leader(cluster)
                    pid = cluster.pid(cluster.leader())
                    read_before = proc_number(pid, "io", "read_bytes")
                    result = run.load(cluster, operation=operation, keys=keys, connections=50, pipeline=16, seconds=1.2,
                                      **({"warmup": run.seconds(1)} if operation == "get" else {}))
                    result["device_bytes"] = proc_number(pid, "io", "read_bytes") - read_before
                    figures["runs"].append({**result, "store": name, "step": count, "round": number})
                    cluster.settle(run.seconds(1))
        node = info(growing.leader())
        figures["stores"].append({"keys": count, "index_bytes": node["used_memory_index"],
                                  "disk_bytes": node["disk_bytes"]})


def tell(figures, report):
    counts = [store["keys"] for store in figures["stores"]]
    index = {store["keys"]: store["index_bytes"] / store["keys"] - KEY_SIZE for store in figures["stores"]}

    def runs(operation, count, store="growing"):
        return pick(figures["runs"], operation=operation, step=count, store=store)

    def against(operation, count, field):
        return ratio(runs(operation, count), runs(operation, count, "small"), field)

    def cell(operation, count, field, form):
        return f"{middle(runs(operation, count), field):{form}} ({against(operation, count, field):.2f})"

    report.table(["keys", "index, bytes per key", "GET/s", "µs per GET", "SET/s", "µs per SET",
                  "disk reads per GET run, MiB"], [
        [f"{count:,}", f"{index[count]:.1f}", *(cell(operation, count, field, form) for operation in OPERATIONS
                                               for field, form in (("rate", ",.0f"), ("server_cpu_us", ".2f"))),
         f"{middle(runs('get', count), 'device_bytes') / 2**20:.0f}"]
        for count in counts], texts=())
    report.goal(f"at most {GOAL_INDEX_BYTES} index bytes per key, with {counts[-1]:,} keys",
                f"{index[counts[-1]]:.1f}", index[counts[-1]] <= GOAL_INDEX_BYTES)
    for operation in OPERATIONS:
        worst, count = max((against(operation, count, "server_cpu_us"), count) for count in counts[1:])
        report.goal(f"a {operation.upper()} costs at most {GOAL_FLAT} times as much as with {counts[0]:,} keys",
                    f"{worst:.2f} with {count:,} keys", worst <= GOAL_FLAT)
    count = counts[COUNTS.index(GET_COUNT)]
    share = against("get", count, "rate")
    report.goal(f"with {count:,} keys at least {GOAL_GET} of the GET rate", f"{share:.2f}", share >= GOAL_GET)
    across = Axis("keys", is_log=True, ticks={count: short(count) for count in counts})
    report.plot("Rate and CPU time by the number of keys", [
        Panel(across, Axis("requests per second"),
              [Line(operation.upper(), [(count, middle(runs(operation, count), "rate")) for count in counts])
               for operation in OPERATIONS]),
        Panel(across, Axis(f"CPU time, relative to {short(counts[0])} keys"),
              [Line(operation.upper(), [(count, against(operation, count, "server_cpu_us")) for count in counts])
               for operation in OPERATIONS], goal=GOAL_FLAT)])
