"""values.py - values of 256 bytes to 1 MiB, beside what disk and loopback give."""

from . import hardware
from .plot import Axis, Line, Panel
from .report import middle, ms, pick, ratio, size_text

SECONDS = 90
NODES = 3
# size, clients, pipeline
POINTS = ((256, 50, 16), (2**10, 50, 16), (2**14, 32, 4), (2**20, 8, 1))
GOAL_SHARE, GOAL_FROM_SIZE = 0.8, 2**10


def measure(run, figures):
    run.need_disk(12 * 2**30)
    cluster = run.cluster(NODES)
    ranges, first = {}, 0
    for size, _, _ in POINTS:
        ranges[size] = {"value_size": size, "first_key": first, "keys": run.scaled(min(100_000, 2**27 // size), 2)}
        first += ranges[size]["keys"]
        run.fill(cluster, **ranges[size])
    figures.update(hardware=[], runs=[])
    for number in run.rounds:
        cluster.settle(run.seconds(3))
        figures["hardware"].append({"round": number, "loopback": hardware.loopback(run.seconds(1)),
                                    "disk": hardware.disk(run.directory, NODES, run.seconds(2))})
        for operation in ("get", "set"):
            for size, connections, pipeline in POINTS:
                result = run.load(cluster, operation=operation, **ranges[size], connections=connections,
                                  pipeline=pipeline, seconds=2)
                figures["runs"].append({**result, "round": number, "mib": result["rate"] * size / 2**20})
                cluster.settle(run.seconds(1))


def tell(figures, report):
    given = figures["hardware"]
    # A value that is set crosses loopback once for each node.
    limits = {"get": [{"round": one["round"], "mib": one["loopback"]} for one in given],
              "set": [{"round": one["round"], "mib": min(one["disk"], one["loopback"] / NODES)} for one in given]}
    report.say(f"Disk bandwidth for each of {NODES} writers: {middle(given, 'disk'):,.0f} MiB/s. "
               f"Loopback bandwidth: {middle(given, 'loopback'):,.0f} MiB/s.")
    rows, panels = [], []
    for operation, limit in limits.items():
        runs = {size: pick(figures["runs"], operation=operation, value_size=size) for size, _, _ in POINTS}
        shares = {size: ratio(some, limit, "mib") for size, some in runs.items()}
        rows += [[operation.upper(), size_text(size), f"{some[0]['connections']} × {some[0]['pipeline']}",
                  f"{middle(some, 'rate'):,.0f}", f"{middle(some, 'mib'):,.0f}", f"{shares[size]:.2f}",
                  ms(middle(some, "p50_ms")), ms(middle(some, "p99_ms"))] for size, some in runs.items()]
        for size, share in shares.items():
            if size >= GOAL_FROM_SIZE:
                report.goal(f"{operation.upper()} of {size_text(size)} reaches {GOAL_SHARE} of the limit",
                            f"{share:.2f}", share >= GOAL_SHARE)
        panels.append(Panel(Axis("value size", is_log=True, ticks={size: size_text(size) for size in runs}),
                            Axis(f"{operation.upper()}, MiB per second"),
                            [Line("FlashKV", [(size, middle(some, "mib")) for size, some in runs.items()]),
                             Line("loopback" if operation == "get" else "disk or loopback",
                                  [(size, middle(limit, "mib")) for size in runs], is_dashed=True)]))
    report.table(["request", "value", "clients × pipeline", "requests/s", "MiB/s", "of the limit", "p50 ms", "p99 ms"],
                 rows, texts=(0, 1, 2))
    report.plot("Throughput by value size", panels)
