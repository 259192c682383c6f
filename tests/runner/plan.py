"""plan.py - the steps of a run, as tests/run writes them, with their recorded times."""

from dataclasses import dataclass
from enum import Enum
from pathlib import Path

import tables


class Kind(Enum):
    """How a step shares the machine."""

    FIRST = "first"  # Starts at once. Steps with real processes wait until none of these is left.
    BESIDE = "beside"  # Real processes that mostly wait. Several run in parallel.
    BUSY = "busy"  # The same, but at times it saturates a CPU or the disk.
    APART = "apart"  # Needs every CPU when it wakes, so only spare steps run meanwhile.
    ALONE = "alone"  # Measures CPU time, which even a spare step on a sibling hardware thread inflates.
    SPARE = "spare"  # CPU-bound, and measures no time. Runs at idle priority.


@dataclass(frozen=True)
class Step:
    name: str
    kind: Kind
    limit_seconds: int
    needs: tuple[str, ...]  # Earlier steps of the plan that must pass first.
    command: tuple[str, ...]
    # A step that has no recorded times is assumed to be somewhat longer and heavier than most.
    wall_seconds: float = 60
    cpu_seconds: float = 15


def read(path: Path, times_path: Path) -> list[Step]:
    """Each line has these fields, separated by tabs: kind, name, limit, needs, and the words of the command."""
    times = {name: (float(wall), float(cpu)) for name, wall, cpu in tables.rows(times_path, 3)}
    steps: dict[str, Step] = {}
    for line in path.read_text(encoding="utf-8").splitlines():
        kind, name, limit, needs, *command = line.split("\t")
        if name in steps:
            raise ValueError(f"the step {name} is planned twice")
        if not set(needs.split()) <= set(steps):
            raise ValueError(f"the step {name} needs {needs}, which must be planned before it")
        steps[name] = Step(name, Kind(kind), int(limit), tuple(needs.split()), tuple(command), *times.get(name, ()))
    if not steps:
        raise ValueError("no step is selected")
    return list(steps.values())
