"""test_runner.py - the runner fails what it must, and keeps apart the steps that would disturb each other."""

import os
import random
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import plan
import skips
import tables
from plan import Kind, Step
from schedule import LOAD_MAX, SHARE_MIN, Schedule, share

TOP = tables.HERE.parent.parent
UNITTEST = "import unittest\nclass T(unittest.TestCase):\n def test(self): self.skipTest('why')\nunittest.main()"


class InCopy(unittest.TestCase):
    """Runs a copy of the runner, whose tables the test may change."""

    def setUp(self) -> None:
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.runner, self.logs = self.top / "tests/runner", self.top / "logs"
        shutil.copytree(tables.HERE, self.runner)
        self.logs.mkdir()

    def call(self, *command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        return subprocess.run(command, cwd=self.top, input=stdin, capture_output=True, text=True, timeout=200,
                              env=environment, check=False)

    def execute(self, *steps: str, permitted: str = "") -> tuple[int, str]:
        """Returns the exit code and the last line."""
        (self.runner / "skips.txt").write_text(permitted, encoding="utf-8")
        (self.logs / "plan").write_text("\n".join(steps), encoding="utf-8")
        done = self.call(sys.executable, self.runner / "execute.py", self.logs)
        return done.returncode, (done.stdout + done.stderr).splitlines()[-1]


def shell(script: str, name: str = "step", needs: str = "", seconds: int = 100) -> str:
    return f"first\t{name}\t{seconds}\t{needs}\tsh\t-c\t{script}"


class Verdicts(InCopy):
    def test_counts_add_up(self) -> None:
        self.assertEqual((0, "4 passed, 0 failed"), self.execute(shell("true", "a"), shell("echo 3 passed, 0 failed")))

    def test_each_kind_of_failure_fails_the_run(self) -> None:
        for script in ("exit 3", "kill -SEGV $$", "echo 0 passed, 1 failed", "echo 0 passed, 0 failed", "no-such-program"):
            with self.subTest(script):
                self.assertEqual((1, "0 passed, 1 failed"), self.execute(shell(script)))
        self.assertEqual((1, "2 passed, 1 failed"), self.execute(shell("echo 2 passed, 0 failed; exit 1")))
        self.assertEqual((1, "0 passed, 1 failed"), self.execute(shell("sleep 100", seconds=1)))

    def test_a_skip_in_any_format_fails_unless_it_is_listed(self) -> None:
        for line in ("SKIPPED it: why", "SKIPPED: it", "[  SKIPPED ] it", "    --- SKIP: it (0.00s)",
                     "1/2 Test  #1: it ....***Skipped   0.01 sec"):
            with self.subTest(line):
                step = shell(f"echo '{line}'; echo 1 passed, 0 failed")
                self.assertEqual((1, "1 passed, 1 failed"), self.execute(step))
                self.assertEqual((0, "1 passed, 0 failed"), self.execute(step, permitted="always step it.*"))

    def test_a_skip_of_plain_unittest_fails(self) -> None:
        (self.top / "plain.py").write_text(UNITTEST, encoding="utf-8")
        self.assertEqual((1, "1 passed, 1 failed"), self.execute(shell(f"'{sys.executable}' plain.py")))

    def test_an_entry_needs_its_condition_its_step_and_the_whole_text(self) -> None:
        step = shell("echo SKIPPED it: why; echo 0 passed, 0 failed")
        self.assertEqual((0, "0 passed, 0 failed"), self.execute(step, permitted="not-long step it: why"))
        for entry in ("sanitizer step it: why", "always ste it: why", "always step it"):
            with self.subTest(entry):
                self.assertEqual((1, "0 passed, 1 failed"), self.execute(step, permitted=entry))
        self.assertEqual(2, self.execute(step, permitted="sometimes step it: why")[0])

    def test_a_failed_build_fails_the_run_and_only_its_dependents_do_not_start(self) -> None:
        steps = shell("false", "a"), shell("touch ran", "b", "a"), shell("touch ran", "c", "b"), shell("true", "d")
        self.assertEqual((1, "1 passed, 1 failed"), self.execute(*steps))
        self.assertFalse((self.top / "ran").exists())

    def test_a_bad_plan_is_rejected(self) -> None:
        self.assertEqual(2, self.execute()[0])
        self.assertEqual(2, self.execute(shell("true"), shell("true"))[0])
        self.assertEqual(2, self.execute(shell("true", needs="unknown"))[0])

    def test_record_replaces_the_times_of_steps_that_passed(self) -> None:
        times = self.runner / "times.txt"
        times.write_text("# Comment.\nbad 900 900\ngood 900 900\n", encoding="utf-8")
        self.execute(shell("true", "good"), shell("false", "bad"), shell("true", "new"))
        self.assertEqual(0, self.call(sys.executable, self.runner / "execute.py", "--record", self.logs).returncode)
        self.assertEqual({"bad": True, "good": False, "new": False},
                         {name: wall == "900" for name, wall, _ in tables.rows(times, 3)})
        self.assertIn("# Comment.\n", times.read_text(encoding="utf-8"))

    def test_ctest_does_not_hide_a_skip(self) -> None:
        shutil.copy(TOP / "tests/steps.sh", self.top / "tests")
        (self.top / "unit.sh").write_text("seq 5000; echo '[  SKIPPED ] suite.case'", encoding="utf-8")
        (self.top / "CTestTestfile.cmake").write_text("add_test(unit sh unit.sh)", encoding="utf-8")
        step = shell("tests/steps.sh count_ctest .")
        self.assertEqual((1, "1 passed, 1 failed"), self.execute(step))
        self.assertEqual((0, "1 passed, 0 failed"), self.execute(step, permitted=r"always step suite\.case"))


class Plans(InCopy):
    def planned(self, *options: str) -> set[str]:
        """The steps that tests/run selects."""
        if not (self.top / "tests/run").exists():
            shutil.copy(TOP / "tests/run", self.top / "tests")
            for folder in ("client", "cluster", "compat", "deploy", "power"):
                (self.top / "tests" / folder).symlink_to(TOP / "tests" / folder)
            (self.runner / "execute.py").write_text("", encoding="utf-8")
        done = self.call("tests/run", "--no-install", *options)
        self.assertEqual((0, ""), (done.returncode, done.stderr))
        return {step.name for step in plan.read(self.top / "build/test-logs/plan", self.runner / "times.txt")}

    def test_ci_runs_both_suites_and_they_have_every_program(self) -> None:
        both = self.planned("--all")
        benchmarks = ("delay", "queues", "shards", "load", "startup", "compaction", "collections", "undo", "scale", "longrun",
                      "search")
        slow = {"kubernetes", "seeds-mixed", "seeds-plain", "seeds-shards-members", "compat-agent_frameworks",
                *(f"{name}-smoke" for name in benchmarks)}
        self.assertEqual(self.planned() | self.planned("--extended"), both | slow)
        self.assertFalse(both & slow)
        for folder in ("client", "cluster", "compat", "deploy", "power"):
            for path in (TOP / "tests" / folder).glob("test_*.py"):
                parts = (folder, "sanitize") if folder == "cluster" else (folder,)
                self.assertTrue((both | slow) & {f"{part}-{path.stem.removeprefix('test_')}" for part in parts}, path)

    def test_a_part_by_itself_and_the_long_run_omit_nothing(self) -> None:
        self.assertIn("cluster-router", self.planned("cluster") & self.planned("--long"))


class Changes(InCopy):
    def select(self, commit: str = "HEAD") -> list[str]:
        return self.call(sys.executable, self.runner / "changed.py", commit, stdin="a.c b.c").stdout.split()

    def test_the_lint_selects_the_sources_that_a_change_can_reach(self) -> None:
        for name, text in {"a.c": '#include "tests/a.h"', "tests/a.h": '#include "deep.def"', "tests/deep.def": "",
                           "b.c": "#include <stdio.h>"}.items():
            (self.top / name).write_text(text, encoding="utf-8")
        for words in ("init", "add .", "-c user.name=test -c user.email=test@flashkv.invalid commit -m all"):
            self.assertEqual(0, self.call("git", *words.split()).returncode)
        self.assertEqual([], self.select())
        self.assertEqual(["a.c", "b.c"], self.select("0" * 40))
        (self.top / "tests/deep.def").write_text("x", encoding="utf-8")
        self.assertEqual(["a.c"], self.select())
        (self.top / ".clang-tidy").touch()
        self.assertEqual(["a.c", "b.c"], self.select())


class Scheduling(unittest.TestCase):
    def check(self, schedule: Schedule) -> None:
        kinds = [step.kind for step in schedule.running]
        parallel = [step for step in schedule.running if step.kind in SHARE_MIN]
        self.assertTrue(Kind.ALONE not in kinds or len(kinds) == 1)
        self.assertTrue(Kind.APART not in kinds or len(kinds) - kinds.count(Kind.SPARE) == 1)
        self.assertLessEqual(kinds.count(Kind.SPARE), schedule.cpu_count)
        self.assertTrue(len(parallel) <= 1 or sum(map(share, parallel)) <= LOAD_MAX * schedule.cpu_count + 0.001)
        self.assertTrue(all(schedule.passed.issuperset(step.needs) for step in schedule.running))

    def test_random_plans_run_to_their_end_within_the_limits(self) -> None:
        for seed in range(200):
            dice = random.Random(seed)
            steps: list[Step] = []
            for number in range(30):
                kind = dice.choice(list(Kind))
                builds = [step.name for step in steps if step.kind in (Kind.FIRST, kind)]
                needs = tuple(dice.sample(builds, min(len(builds), dice.randrange(3))))
                steps.append(Step(str(number), kind, 1, needs, (), dice.randrange(100), dice.randrange(50)))
            schedule = Schedule(steps, dice.choice((1, 2, 8)))
            for _ in steps:
                while schedule.start_next():
                    self.check(schedule)
                schedule.finish(dice.choice(schedule.running), True)
            self.assertEqual({step.name for step in steps}, schedule.passed)

    def test_builds_start_first_and_then_the_longest_steps(self) -> None:
        steps = [Step(name, Kind.SPARE, 1, needs, (), 0, cpu) for name, needs, cpu in
                 (("short", (), 5), ("long", (), 50), ("build", (), 1), ("test", ("build",), 1))]
        schedule = Schedule(steps, 8)
        self.assertEqual(["build", "long", "short"], [step.name for step in iter(schedule.start_next, None)])

    def test_the_committed_list_permits_no_failed_build_and_no_missing_test(self) -> None:
        permitted = skips.Permitted(tables.HERE / "skips.txt")
        for name, text in (("compat-clients", "Hiredis: hiredis: cc failed"), ("cluster-kill", "Kill.test: flaky")):
            self.assertFalse(permitted.covers(Step(name, Kind.BESIDE, 1, (), ()), text))


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len({getattr(test, "test_case", test).id() for test, _ in result.failures + result.errors})
    print(f"{result.testsRun - failed} passed, {failed} failed")
    sys.exit(failed != 0)
