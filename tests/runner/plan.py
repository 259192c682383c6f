"""plan.py - the steps of a run, with their recorded times, and the file in which they are kept."""

from dataclasses import dataclass, replace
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


def with_times(steps: list[Step]) -> list[Step]:
    times = {name: (float(wall), float(cpu)) for name, wall, cpu in tables.rows(tables.HERE / "times.txt", 3)}
    return [replace(step, wall_seconds=times[step.name][0], cpu_seconds=times[step.name][1]) if step.name in times else step
            for step in steps]


def write(path: Path, steps: list[Step]) -> None:
    """Each line has these fields, separated by tabs: kind, name, limit, needs, and the words of the command."""
    rows = ((step.kind.value, step.name, str(step.limit_seconds), " ".join(step.needs), *step.command) for step in steps)
    path.write_text("".join("\t".join(row) + "\n" for row in rows), encoding="utf-8")


def read(path: Path) -> list[Step]:
    steps: dict[str, Step] = {}
    for line in path.read_text(encoding="utf-8").splitlines():
        kind, name, limit, needs, *command = line.split("\t")
        if name in steps:
            raise ValueError(f"the step {name} is planned twice")
        if not set(needs.split()) <= set(steps):
            raise ValueError(f"the step {name} needs {needs}, which must be planned before it")
        steps[name] = Step(name, Kind(kind), int(limit), tuple(needs.split()), tuple(command))
    return with_times(list(steps.values()))


def unfinished(steps: list[Step], passed: set[str]) -> list[Step]:
    """The steps that have not passed. Their builds run again, too, because the fix has changed the sources."""
    names = {step.name for step in steps} - passed
    names |= {need for step in steps if step.name in names for need in step.needs if need.startswith("build-")}
    return [replace(step, needs=tuple(need for need in step.needs if need in names)) for step in steps if step.name in names]
