"""nodes.py - clusters of one, three, five and seven nodes."""

from .plot import Axis, Line, Panel
from .report import middle, ms, pick, ratio

SECONDS = 90
COUNTS = (1, 3, 5, 7)
POINTS = (("get", 1, 1), ("get", 50, 16), ("set", 1, 1), ("set", 50, 16))


def measure(run, figures):
    run.need_disk(8 * 2**30)
    keys = run.scaled(10_000, 200)
    clusters = [(count, run.cluster(count)) for count in COUNTS]
    for _, cluster in clusters:
        run.fill(cluster, keys=keys)
    figures["runs"] = []
    for number in run.rounds:
        for operation, connections, pipeline in POINTS:
            for count, cluster in run.in_turn(number, clusters):
                result = run.load(cluster, operation=operation, keys=keys, connections=connections, pipeline=pipeline,
                                  seconds=1.2)
                figures["runs"].append({**result, "nodes": count, "round": number})
                cluster.settle(run.seconds(1))


def tell(figures, report):
    def runs(point, count):
        return pick(figures["runs"], operation=point[0], connections=point[1], pipeline=point[2], nodes=count)

    report.table(["request", "clients × pipeline", "nodes", "requests/s", "relative to 3 nodes", "p50 ms", "p99 ms",
                  "leader, µs per request"], [
        [point[0].upper(), f"{point[1]} × {point[2]}", count, f"{middle(some, 'rate'):,.0f}",
         f"{ratio(some, runs(point, 3), 'rate'):.2f}", ms(middle(some, "p50_ms")), ms(middle(some, "p99_ms")),
         f"{middle(some, 'server_cpu_us'):.2f}"]
        for point in POINTS for count in COUNTS if (some := runs(point, count))], texts=(0, 1))
    repeats = sum(run["repeats"] for run in figures["runs"])
    report.goal("five and seven nodes sustain full load without a failed request", f"{repeats} loads had one",
                not repeats)

    def panel(title, pipeline, field):
        return Panel(Axis("nodes", ticks={count: str(count) for count in COUNTS}), Axis(title),
                     [Line(point[0].upper(), [(count, middle(runs(point, count), field)) for count in COUNTS])
                      for point in POINTS if point[2] == pipeline])

    report.plot("Rate and latency by the number of nodes",
                [panel("requests per second, 50 clients × 16", 16, "rate"),
                 panel("latency p50 of one client, ms", 1, "p50_ms")])
