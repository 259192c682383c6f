"""verdict.py - the one place that decides, from a step's exit code and output, whether it passed."""

import re
from dataclasses import dataclass

import skips
from plan import Step

COUNT = re.compile(r"^(\d+) passed, (\d+) failed$", re.MULTILINE)
ERROR = re.compile(r"^(FAIL|ERROR): |^[A-Za-z_.]*(Error|Exception|Unsent|Lost)(: |$)|error: |check failed|^not ok|FAILED"
                   r"|^seed \d+ failed| needs a row in |^MISSED ")
TIMEOUT_CODES = (124, 137, -9)  # Of timeout(1), which also kills itself if SIGTERM was not enough.


@dataclass(frozen=True)
class Verdict:
    passed: int
    failed: int  # At least 1 if the step failed.
    problem: str  # Empty if the step passed.
    reasons: list[str]  # The lines that explain the problem.
    skipped: list[str]


def judge(step: Step, code: int, output: str, permitted: skips.Permitted) -> Verdict:
    counts = COUNT.findall(output)
    # A step that does not count its own tests is one test.
    passed, failed = map(int, counts[-1]) if counts else (int(code == 0), 0)
    skipped = skips.find(output)
    unlisted = [skip for skip in skipped if not permitted.covers(step, skip)]
    if code in TIMEOUT_CODES:
        problem = f"stopped after {step.limit_seconds} s"
    elif code != 0 or failed != 0:
        problem = f"exit code {code}" + (f", {failed} failed" if failed else "")
    elif unlisted:
        problem = "skipped tests that tests/runner/skips.txt does not permit here"
    elif passed == 0 and not skipped:
        problem = "ran no test"
    else:
        return Verdict(passed, 0, "", [], skipped)
    reasons = [f"SKIPPED {skip}" for skip in unlisted] + [line for line in output.splitlines() if ERROR.search(line)]
    return Verdict(passed, max(1, failed + len(unlisted)), problem, reasons, skipped)
