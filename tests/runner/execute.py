"""execute.py - runs a plan, and reports the results.

    execute.py LOGS [LIMIT_MINUTES]

Runs LOGS/plan. Writes to LOGS: STEP.log for each step, times.txt, summary, and `failed`, the plan for tests/run --failed.
"""

import os
import signal
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import duration
import plan
import skips
import tables
from plan import Kind, Step
from schedule import Schedule
from verdict import Verdict, judge


def idle_prefix() -> list[str]:
    has_policy = subprocess.run("chrt --idle 0 true", shell=True, capture_output=True, check=False).returncode == 0
    return ["chrt", "--idle", "0"] if has_policy else ["nice", "-n", "19"]


class Run:
    def __init__(self, logs: Path, limit_minutes: float) -> None:
        self.limit_minutes = limit_minutes
        self.start_usage = duration.measure()
        self.logs = logs
        self.steps = plan.read(logs / "plan")
        if not self.steps:
            raise ValueError("no step is selected")
        self.schedule = Schedule(self.steps, len(os.sched_getaffinity(0)))
        self.permitted = skips.Permitted(tables.HERE / "skips.txt")
        self.idle = idle_prefix()
        self.begin = time.monotonic()
        self.children: dict[int, tuple[subprocess.Popen[bytes], Step, float]] = {}
        self.verdicts: dict[str, Verdict] = {}
        self.cpu_seconds: dict[str, float] = {}

    def start(self, step: Step) -> None:
        # timeout(1) gives the step a process group, and forwards signals to all of it.
        prefix = ["timeout", "--kill-after=20", str(step.limit_seconds), *(self.idle if step.kind is Kind.SPARE else ())]
        with open(self.logs / f"{step.name}.log", "wb") as log:
            process = subprocess.Popen([*prefix, *step.command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.children[process.pid] = (process, step, time.monotonic())
        if step.kind is Kind.FIRST and step.name.startswith("build-"):
            print(f"{self.clock()}      {step.name} has started; its progress is in {log.name}", flush=True)

    def clock(self) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self.begin), 60)
        return f"{minutes:3}:{seconds:02}"

    def finish_one(self) -> None:
        pid, status, usage = os.wait4(-1, 0)
        if pid not in self.children:
            return  # An orphan, which the first process of a container inherits.
        process, step, begin = self.children.pop(pid)
        process.returncode = os.waitstatus_to_exitcode(status)
        wall, cpu = time.monotonic() - begin, usage.ru_utime + usage.ru_stime
        log = self.logs / f"{step.name}.log"
        output = log.read_text(encoding="utf-8", errors="replace")
        verdict = self.verdicts[step.name] = judge(step, process.returncode, output, self.permitted)
        self.cpu_seconds[step.name] = cpu
        head = f"{self.clock()} {'FAIL' if verdict.problem else 'ok':4} {step.name:28} {wall:4.0f} s {cpu:4.0f} s CPU"
        if verdict.problem:
            # The reasons come first, because a log may end with the output of every node of a cluster.
            lines = [f"{head}  {verdict.problem}; the end of {log}:", *quote(">", verdict.reasons[:12]),
                     *quote("|", output.splitlines()[-60:])]
        else:
            lines = [f"{head}  {verdict.passed} passed", *quote("SKIPPED", verdict.skipped)]
            with open(self.logs / "times.txt", "a", encoding="utf-8") as times:
                print(f"{step.name} {wall:.0f} {cpu:.0f}", file=times)
        if dropped := self.schedule.finish(step, not verdict.problem):
            lines += quote("not run:", textwrap.wrap(" ".join(other.name for other in dropped), 100, break_on_hyphens=False))
        self.note_unfinished()
        print("\n".join(lines), flush=True)

    def note_unfinished(self) -> None:
        """After every step, so that --failed also resumes a run that was interrupted."""
        plan.write(self.logs / "failed", plan.unfinished(self.steps, self.schedule.passed))

    def stop(self, *_: object) -> None:
        for process, _step, _begin in self.children.values():
            process.terminate()
        sys.exit(130)

    def execute(self) -> bool:
        self.note_unfinished()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self.stop)
        while self.schedule.waiting or self.children:
            while step := self.schedule.start_next():
                self.start(step)
            self.finish_one()
        return self.summarize()

    def summarize(self) -> bool:
        largest = sorted(self.cpu_seconds.items(), key=lambda item: -item[1])[:30]
        print("\n" + textwrap.fill("CPU seconds: " + ", ".join(f"{name} {cpu:.0f}" for name, cpu in largest), 118))
        verdicts = self.verdicts.values()
        failed = sum(verdict.failed for verdict in verdicts)
        lines = []
        # The failures are repeated because CI may keep only the end of the output.
        for name, verdict in self.verdicts.items():
            if verdict.problem:
                lines += [f"Failed: {name}: {verdict.problem}", *quote(">", verdict.reasons[:12])]
        if failed:
            lines.append("After a fix, tests/run --failed repeats the steps that failed or did not run.")

        is_in_time, remark = duration.judge(duration.measure().since(self.start_usage), self.limit_minutes)
        failed += not is_in_time
        lines += [remark] if remark else []
        lines += [f"{time.monotonic() - self.begin:.0f} s, {sum(self.cpu_seconds.values()):.0f} CPU seconds, "
                  f"{sum(len(verdict.skipped) for verdict in verdicts)} skips; logs in {self.logs}/",
                  f"{sum(verdict.passed for verdict in verdicts)} passed, {failed} failed"]
        (self.logs / "summary").write_text("\n".join(lines) + "\n", encoding="utf-8")
        print("\n".join(lines))
        return failed == 0


def quote(mark: str, lines: list[str]) -> list[str]:
    return [f"        {mark} {line[:400]}" for line in lines]


def main(arguments: list[str]) -> int:
    if len(arguments) not in (1, 2):
        print(__doc__, file=sys.stderr)
        return 2
    try:
        run = Run(Path(arguments[0]), float(arguments[1]) if arguments[1:] else 0)
    except (OSError, ValueError) as error:
        print(f"run: {error}", file=sys.stderr)
        return 2
    return 0 if run.execute() else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
