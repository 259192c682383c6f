"""recorded_seeds.py - the rows of tests/sim/seeds.txt, each of which needs a mutant with a directed test."""
import re
from collections.abc import Iterator, Mapping, Sequence

PATH = "tests/sim/seeds.txt"


def rows(text: str) -> Iterator[tuple[int, str]]:
    """Yields each row's line number and mutant. The name is empty if the row is malformed."""
    for number, line in enumerate(text.splitlines(), 1):
        if line.strip() and not line.startswith("#"):
            row = re.fullmatch(r"\d+ [^|#]*\| (.+)", line)
            yield number, row[1] if row else ""


def directed(tests: Sequence[str]) -> list[str]:
    """Omits random runs, which stop reaching a bug when the timing changes."""
    return [test for test in tests if test.split()[0] != "sim"]


def problems(text: str, tests_by_mutant: Mapping[str, Sequence[str]]) -> Iterator[tuple[int, str]]:
    """Yields a line number and a message for each row that proves nothing."""
    for number, name in rows(text):
        if not name:
            yield number, "expected SEED [OPTION...] | the name of the mutant that removes the fix"
        elif name not in tests_by_mutant:
            yield number, f"no mutant is named '{name}': add it to tests/mutants_regressions.py"
        elif not directed(tests_by_mutant[name]):
            yield number, f"only seeds find the mutant '{name}': give it a scenario or a unit test"
