"""mutants_seeds.py - the gate's seeds as tests for mutants, and the seed that found each mutant last."""
import os
import re
import sys

TESTS = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(TESTS, "runner"))

import catalog  # noqa: E402
import tables  # noqa: E402

NAME = "mutant_seeds.txt"
LOGS = os.path.join(TESTS, "..", "build", "test-logs")


def of_gate(name):
    return [f"sim {catalog.SEEDS[name]}"]


MIXED = of_gate("mixed")
RACES = of_gate("races")


def key(mutant, test):
    return re.sub(r"\W+", "-", f"{mutant} {test}")


def seed_of(run):
    return run[run.index("--seed") + 1] if "--seed" in run else None


def likeliest_first(mutant, test, runs):
    """Only the order changes, so a recorded seed outside the test's range is never tried."""
    recorded = dict(tables.rows(tables.HERE / NAME, 2)).get(key(mutant, test))
    return sorted(runs, key=lambda run: seed_of(run) != recorded)


def note(mutant, test, run):
    """For tests/run --record."""
    if seed_of(run) and os.path.isdir(LOGS):
        with open(os.path.join(LOGS, NAME), "a", encoding="utf-8") as file:
            print(key(mutant, test), seed_of(run), file=file)
