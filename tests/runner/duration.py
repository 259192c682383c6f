"""duration.py - judges the measured duration of a run. A run never fails for a machine that is busy or too small."""

import os
import resource
import time
from dataclasses import dataclass
from pathlib import Path

CPU_COUNT = 2  # The limits hold for this many CPUs.
WARNING_SHARE = 0.875  # Of the limit: 35 of 40 minutes.
# The part of those CPUs that the run may lack. Kernel threads and daemons that work for the tests count as other programs.
SHORTAGE_MAX = 0.05


@dataclass(frozen=True)
class Usage:
    wall_seconds: float
    available_seconds: float  # CPU time that the run has used or left idle. Other programs and guests had the rest.

    def since(self, start: "Usage") -> "Usage":
        return Usage(self.wall_seconds - start.wall_seconds, self.available_seconds - start.available_seconds)


def measure() -> Usage:
    cpus = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = (line.split() for line in Path("/proc/stat").read_text(encoding="ascii").splitlines())
    idle_ticks = sum(int(row[4]) + int(row[5]) for row in rows if row and row[0] in cpus)  # idle and iowait
    steps = resource.getrusage(resource.RUSAGE_CHILDREN)
    return Usage(time.monotonic(), steps.ru_utime + steps.ru_stime + idle_ticks / os.sysconf("SC_CLK_TCK"))


def judge(usage: Usage, limit_minutes: float) -> tuple[bool, str]:
    """Returns whether the run passes, and a line for the summary, which may be empty. A limit of 0 is none."""
    minutes = usage.wall_seconds / 60
    if limit_minutes == 0 or minutes <= WARNING_SHARE * limit_minutes:
        return True, ""

    took = f"the run took {minutes:.1f} minutes, and its limit is {limit_minutes:g}"
    cpus = usage.available_seconds / usage.wall_seconds
    if minutes <= limit_minutes:
        return True, f"Warning: {took}"
    if cpus < CPU_COUNT * (1 - SHORTAGE_MAX):
        return True, f"Warning: {took}, but it had only {cpus:.1f} of {CPU_COUNT} CPUs"
    return False, f"Failed: {took}. Make the largest steps cheaper, or pass --time-limit on a slower machine."
