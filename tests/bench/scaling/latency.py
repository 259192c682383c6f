"""latency.py - latency in an open loop at shares of the peak rate, beside one Redis that syncs every write."""

import statistics

from .plot import Axis, Line, Panel
from .report import middle, ms, pick

SECONDS = 120
SHARES = (0.1, 0.25, 0.5, 0.75, 0.9)
GOAL_SHARE, GOAL_TIMES = 0.5, 3
CONNECTIONS = 256
NAMES = ("FlashKV", "Redis")
OPERATIONS = ("get", "set")


def measure(run, figures):
    run.need_disk(4 * 2**30)
    common = {"keys": run.scaled(100_000, 500), "connections": 16 if run.is_quick else CONNECTIONS, "seconds": 1.2}
    systems = (run.cluster(3), run.redis())
    for system in systems:
        run.fill(system, keys=common["keys"])
    figures.update(peaks=[], runs=[])
    for operation in OPERATIONS:
        for number in run.rounds:
            for system in run.in_turn(number, systems):
                figures["peaks"].append({**run.load(system, operation=operation, **common), "system": system.name})
                systems[0].settle(run.seconds(1))
        for number in run.rounds:
            for share in SHARES:
                for system in run.in_turn(number, systems):
                    peak = middle(pick(figures["peaks"], system=system.name, operation=operation), "rate")
                    result = run.load(system, operation=operation, rate=max(100, round(share * peak)), pipeline=16,
                                      **common)
                    figures["runs"].append({**result, "system": system.name, "share": share, "round": number})
                    systems[0].settle(run.seconds(0.5))


def lagging(runs):
    """Who did not keep the rate in most of the rounds, if anybody."""
    late = [run["behind"] for run in runs if run["behind"]]
    return statistics.mode(late) if 2 * len(late) > len(runs) else None


def tell(figures, report):
    def runs(operation, name, share):
        return pick(figures["runs"], operation=operation, system=name, share=share)

    def times(some):
        return statistics.median(run["p99_ms"] / run["p50_ms"] for run in some)

    def cells(some):
        mark = f" ({lagging(some)} behind)" if lagging(some) else ""
        return [f"{middle(some, 'rate'):,.0f}{mark}", f"{ms(middle(some, 'p50_ms'))} / {ms(middle(some, 'p99_ms'))}",
                f"{times(some):.1f}", f"{middle(some, 'stolen'):.0%}"]

    rows, panels = [], []
    for operation in OPERATIONS:
        rows += [[operation.upper(), f"{share:.0%}",
                  *(cell for name in NAMES for cell in cells(runs(operation, name, share)))]
                 for share in SHARES]
        rows.append([operation.upper(), "peak", *(cell for name in NAMES for cell in
                                                  cells(pick(figures["peaks"], operation=operation, system=name)))])
        ours, theirs = (times(runs(operation, name, GOAL_SHARE)) for name in NAMES)
        # A queue that grows has a p99 of twice its p50.
        is_kept = not lagging(runs(operation, NAMES[0], GOAL_SHARE))
        report.goal(f"at half of the peak rate, p99 of {operation.upper()} is at most {GOAL_TIMES} × p50",
                    f"{ours:.1f} (Redis: {theirs:.1f})" + ("" if is_kept else "; the rate was not kept"),
                    ours <= GOAL_TIMES and is_kept)
        panels.append(Panel(Axis("requests per second"), Axis(f"latency of {operation.upper()}, ms", is_log=True), [
            Line(f"{name} {percentile}" if percentile == "p50" else percentile,
                 [(middle(some, "rate"), middle(some, f"{percentile}_ms"))
                  for share in SHARES if (some := runs(operation, name, share))],
                 colour=colour, is_dashed=percentile == "p99")
            for colour, name in enumerate(NAMES) for percentile in ("p50", "p99")]))
    report.table(["request", "of the peak", *(head for name in NAMES for head in
                                              (f"{name}, requests/s", "p50 / p99 ms", "p99 ÷ p50", "stolen"))], rows)
    report.plot("Latency by the rate of an open loop", panels)
