"""connections.py - memory for each of 10,000 connections, and the rate with them."""

import contextlib
import socket
import struct
import time

from systems import Failed

from .plot import Axis, Line, Panel
from .report import distinct, middle, ms, pick, ratio
from .servers import PATIENCE_S, info, proc_number

SECONDS = 60
GOAL_KIB = 20
IDLE_S = 2.5  # A connection gives its buffers back after a second.


def memory(cluster, port):
    """Without files that are mapped: those are the system's cache."""
    return {"allocated": info(port)["used_memory"],
            "resident": 1024 * proc_number(cluster.pid(port), "status", "RssAnon")}


@contextlib.contextmanager
def idle_clients(port, count):
    with contextlib.ExitStack() as stack:
        sockets = []
        for _ in range(count):
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_S))
            # Closed by a reset, it leaves no port in TIME_WAIT that the loads would lack.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            sock.sendall(b"PING\r\n")
            sockets.append(sock)
        for sock in sockets:
            with sock.makefile("rb") as replies:
                if (reply := replies.readline()) != b"+PONG\r\n":
                    raise Failed(f"one of {count} connections got {reply!r} for PING")
        yield


def measure(run, figures):
    most, keys = run.scaled(10_000, 100), run.scaled(100_000, 1000)
    run.need_files(most)
    run.need_disk(4 * 2**30)
    cluster = run.cluster(3, "--max-connections", str(most + 100))
    run.fill(cluster, keys=keys)
    # The newest part of the log is in memory: it has to be as large as it gets before anything is counted.
    run.load(cluster, operation="set", keys=keys, connections=50, pipeline=4, requests=4 * keys)
    cluster.settle(run.seconds(5))
    port = cluster.leader()
    figures.update(most=most, before=memory(cluster, port), memory={}, runs=[])
    with idle_clients(port, most):
        time.sleep(0 if run.is_quick else IDLE_S)
        figures["memory"]["idle"] = [memory(cluster, port)]
    for number in run.rounds:
        for operation in ("get", "set"):
            for count in (most // 100, most // 10, most):
                samples = figures["memory"].setdefault(operation, []) if count == most else []
                result = run.load(cluster, operation=operation, keys=keys, connections=count, seconds=1.5,
                                  watch=lambda samples=samples: samples.append(memory(cluster, port)))
                figures["runs"].append({**result, "round": number})


def tell(figures, report):
    runs, most = figures["runs"], figures["most"]
    counts = distinct(runs, "connections")
    report.table(["request", "connections", "requests/s", f"relative to {counts[0]:,}", "p50 ms", "p99 ms"], [
        [operation.upper(), f"{count:,}", f"{middle(some, 'rate'):,.0f}",
         f"{ratio(some, pick(runs, operation=operation, connections=counts[0]), 'rate'):.2f}",
         ms(middle(some, "p50_ms")), ms(middle(some, "p99_ms"))]
        for operation in ("get", "set") for count in counts
        if (some := pick(runs, operation=operation, connections=count))])
    each = {state: [(max(sample[kind] for sample in samples) - figures["before"][kind]) / most / 1024
                    for kind in ("allocated", "resident")] for state, samples in figures["memory"].items()}
    report.table([f"{most:,} connections", "allocated, KiB each", "resident, KiB each"],
                 [["idle" if state == "idle" else f"sending {state.upper()}", *(f"{kib:.1f}" for kib in both)]
                  for state, both in each.items()])
    worst = max(max(both) for both in each.values())
    report.goal(f"at most {GOAL_KIB} KiB per connection", f"{worst:.1f} KiB", worst <= GOAL_KIB)
    across = Axis("connections", is_log=True, ticks={count: f"{count:,}" for count in counts})

    def lines(field):
        return [Line(operation.upper(), [(count, middle(pick(runs, operation=operation, connections=count), field))
                                         for count in counts]) for operation in ("get", "set")]

    report.plot("Rate and latency by the number of connections",
                [Panel(across, Axis("requests per second"), lines("rate")),
                 Panel(across, Axis("latency p99, ms", is_log=True), lines("p99_ms"))])
