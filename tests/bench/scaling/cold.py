"""cold.py - 20 GiB on the disk of one node: do reads that wait for the disk delay those that do not?"""

import contextlib
import os

from .plot import Axis, Line, Panel
from .report import distinct, middle, ms, pick, ratio, size_text
from .servers import info, proc_number

SECONDS = 200
VALUE_SIZE = 16 * 2**10
FILL_KEYS = 2**31 // VALUE_SIZE  # for each line that tells how far it is
HOT_RATE = 5000
CACHED_KEYS = 64
GOAL_TIMES = 2
COLD_SHARE_MIN = 0.9  # of the bytes of cold values, that the device must have been asked for
ALONE, CACHED, FEW, MANY = "nothing", "cached reads", "1 cold reader", "16 cold readers"
PACED_RATE = 500
PACED = f"{PACED_RATE} cold reads a second"


def evict(directory):
    """The node has synced its files, so all their pages are clean and can go."""
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError), open(os.path.join(folder, name), "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(run, figures):
    run.need_disk(23 * 2**30)
    hot = {"keys": run.scaled(10_000, 100)}
    cold = {"first_key": hot["keys"], "keys": run.scaled(20 * 2**30 // VALUE_SIZE, 256), "value_size": VALUE_SIZE}
    cached = {**cold, "keys": CACHED_KEYS}
    node = run.cluster(1)
    # The hot values come first: they shall be in old files, not in the part of the log that is in memory.
    run.fill(node, **hot)
    for done in range(0, cold["keys"], FILL_KEYS):
        run.fill(node, value_size=VALUE_SIZE, first_key=cold["first_key"] + done,
                 keys=min(FILL_KEYS, cold["keys"] - done))
    node.settle(run.seconds(20))
    port = node.leader()
    figures.update(disk_bytes=info(port)["disk_bytes"], keys=hot["keys"] + cold["keys"], runs=[])

    def read_hot(number, beside, **others):
        evict(os.path.join(node.directory, "node1"))
        for keys in (hot, cached):
            run.load(node, operation="get", **keys, connections=4, pipeline=4, requests=10 * keys["keys"])
        read_before = proc_number(node.pid(port), "io", "read_bytes")
        # Without a warm-up, so that the bytes from the device are those of the reads that are counted.
        other = others and run.begin(node, operation="get", seconds=3.3, warmup=0, **others)
        result = run.load(node, operation="get", **hot, connections=8, pipeline=64, rate=HOT_RATE, seconds=3)
        other = other and run.end(other)
        if other:
            other["device_bytes"] = proc_number(node.pid(port), "io", "read_bytes") - read_before
        figures["runs"].append({**result, "round": number, "beside": beside, "other": other})
        return other

    for number in run.rounds:
        read_hot(number, ALONE)
        read_hot(number, PACED, **cold, connections=16, rate=PACED_RATE)
        read_hot(number, FEW, **cold, connections=1)
        rate = read_hot(number, MANY, **cold, connections=16)["rate"]
        # As much work for the processors, and none for the disk.
        read_hot(number, CACHED, **cached, connections=16, rate=max(100, round(rate)))


def tell(figures, report):
    runs = {beside: pick(figures["runs"], beside=beside) for beside in distinct(figures["runs"], "beside")}

    def device_share(beside):
        others = [run["other"] for run in runs[beside]]
        return sum(other["device_bytes"] for other in others) / sum(other["successes"] for other in others) / VALUE_SIZE

    def other_cells(beside):
        others = [run["other"] for run in runs[beside]]
        return [f"{middle(others, 'rate'):,.0f}", ms(middle(others, "p50_ms")), ms(middle(others, "p99_ms")),
                f"{device_share(beside) * VALUE_SIZE / 1024:.1f}"] if beside != ALONE else [""] * 4

    report.say(f"The node has {figures['keys']:,} keys in {size_text(figures['disk_bytes'])} of files.")
    report.table(["concurrent load", "p50 ms", "p99 ms", "p99.9 ms", "stolen", "other reads/s", "their p50 ms",
                  "their p99 ms", "disk KiB per read"],
                 [[beside, *(ms(middle(some, field)) for field in ("p50_ms", "p99_ms", "p999_ms")),
                   f"{middle(some, 'stolen'):.0%}", *other_cells(beside)]
                  for beside, some in runs.items()])
    share = min(device_share(FEW), device_share(MANY))
    report.goal(f"cold reads are cold: at least {COLD_SHARE_MIN} of their bytes come from the disk", f"{share:.2f}",
                share >= COLD_SHARE_MIN)
    for beside in (PACED, FEW, MANY):
        times = ratio(runs[beside], runs[ALONE], "p99_ms")
        report.goal(f"with {beside}, p99 of hot reads is at most {GOAL_TIMES} times the baseline", f"{times:.2f}",
                    times <= GOAL_TIMES)
    fields = {1: "p50_ms", 2: "p99_ms", 3: "p999_ms"}
    report.plot("Latency of hot reads, alone and with concurrent load", [
        Panel(Axis("percentile", ticks={1: "p50", 2: "p99", 3: "p99.9"}), Axis("latency of hot reads, ms", is_log=True),
              [Line("alone" if beside == ALONE else f"with {beside}",
                    [(place, middle(some, field)) for place, field in fields.items()])
               for beside, some in runs.items()])])
