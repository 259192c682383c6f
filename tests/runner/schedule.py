"""schedule.py - decides which step starts next. It starts no process and reads no clock."""

from plan import Kind, Step

# Parallel steps with real processes may use this part of the CPUs on average. The rest absorbs their bursts, and spare
# steps use it meanwhile.
LOAD_MAX = 0.7
# The CPUs that a step is charged at least. A low average hides bursts, such as the start of a cluster.
SHARE_MIN = {Kind.BESIDE: 0.15, Kind.BUSY: 0.5}


def share(step: Step) -> float:
    return max(SHARE_MIN[step.kind], min(1.0, step.cpu_seconds / max(step.wall_seconds, 1)))


class Schedule:
    def __init__(self, steps: list[Step], cpu_count: int) -> None:
        self.cpu_count = cpu_count
        self.running: list[Step] = []
        self.passed: set[str] = set()
        tail: dict[str, float] = {}  # By step: the longest chain of steps that wait for it.
        path: dict[str, float] = {}
        for step in reversed(steps):
            # The wall time of a spare step is mostly its wait for a CPU.
            own = step.cpu_seconds if step.kind is Kind.SPARE else step.wall_seconds
            path[step.name] = own + tail.get(step.name, 0)
            for need in step.needs:
                tail[need] = max(tail.get(need, 0), path[step.name])
        # Builds come first, since other steps wait for them. Then the longest path, so that short steps fill the end.
        self.waiting = sorted(steps, key=lambda step: (step.name not in tail, -path[step.name]))

    def start_next(self) -> Step | None:
        """Marks the step that it returns as running."""
        ready = [step for step in self.waiting if self.passed.issuperset(step.needs)]
        step = self._choose(ready)
        if step:
            self.waiting.remove(step)
            self.running.append(step)
        return step

    def finish(self, step: Step, has_passed: bool) -> list[Step]:
        """Returns the steps that can no longer run because this one failed."""
        self.running.remove(step)
        if has_passed:
            self.passed.add(step.name)
            return []
        dropped, broken = [], {step.name}
        while blocked := [other for other in self.waiting if broken.intersection(other.needs)]:
            self.waiting = [other for other in self.waiting if other not in blocked]
            broken.update(other.name for other in blocked)
            dropped += blocked
        return dropped

    def _choose(self, ready: list[Step]) -> Step | None:
        def first(kind: Kind) -> Step | None:
            return next((step for step in ready if step.kind is kind), None)

        kinds = [step.kind for step in self.running]
        if Kind.ALONE in kinds:
            return None
        if step := first(Kind.FIRST):
            return step
        if kinds.count(Kind.SPARE) < self.cpu_count and (step := first(Kind.SPARE)):
            return step
        if Kind.FIRST in kinds or Kind.APART in kinds:
            return None
        parallel = [step for step in self.running if step.kind in SHARE_MIN]
        # These run as early as possible, while there are spare steps to use the CPU time that they leave.
        if not parallel and (step := first(Kind.APART)):
            return step
        room = LOAD_MAX * self.cpu_count - sum(map(share, parallel))
        candidates = [step for step in ready if step.kind in SHARE_MIN]
        # The heaviest steps overlap least with each other, so one of them should be running at all times. Light steps
        # must not take its place, or the heavy ones would all be left for the end.
        heavy = [step for step in candidates if share(step) >= SHARE_MIN[Kind.BUSY]]
        light = [step for step in candidates if step not in heavy]
        has_heavy = any(share(step) >= SHARE_MIN[Kind.BUSY] for step in parallel)
        for step in heavy[:1] if heavy and not has_heavy else light or heavy:
            if not parallel or share(step) <= room + 1e-9:
                return step
        return None if self.running else first(Kind.ALONE)
