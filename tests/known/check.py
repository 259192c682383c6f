#!/usr/bin/env python3
"""check.py - fails unless the known issues, their tests and the oracle's exemptions for them correspond."""

import ast
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

PAGE = "docs/reference/known-issues.md"
TESTS = "tests/known"
TOLERATED = "tests/sim/mixed/mixed_known_issues.def"
INTENDED = "tests/sim/mixed/mixed_exemptions.def"


def is_expected_failure(node: ast.AST) -> bool:
    return isinstance(node, ast.With) and ast.unparse(node.items[0]).startswith("expected_failure(")


def method_problems(test: ast.FunctionDef) -> Iterator[str]:
    # In a branch or loop, or after a return, a block might never run.
    blocks = [node for node in test.body if isinstance(node, ast.With) and is_expected_failure(node)]
    steps = [node for step in test.body if not isinstance(step, ast.FunctionDef) for node in ast.walk(step)]
    if not blocks or any(isinstance(node, ast.Return) for node in steps):
        yield "must always reach `with expected_failure(...)`"

    if any(len(block.body) != 1 or not ast.unparse(block.body[0]).startswith("self.assert") for block in blocks):
        yield "may expect only a single assertion to fail"


def tests(top: Path) -> Iterator[tuple[str, str, ast.FunctionDef]]:
    """Each test, after the names of its class and file."""
    for path in sorted((top / TESTS).glob("test_*.py")):
        for group in ast.parse(path.read_text(encoding="utf-8")).body:
            if isinstance(group, ast.ClassDef):
                yield from ((group.name, path.name, node) for node in group.body
                            if isinstance(node, ast.FunctionDef) and node.name.startswith("test"))


def problems(top: Path) -> Iterator[str]:
    classes = set()
    for name, file, test in tests(top):
        classes.add((name, file))
        yield from (f"{TESTS}/{file}: {name}.{test.name} {problem}" for problem in method_problems(test))

    entries = re.findall(r"^### ([^\n]+)(.*?)(?=^#|\Z)", (top / PAGE).read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    linked: Counter[tuple[str, str]] = Counter()
    for heading, text in entries:
        links = re.findall(rf"\[(\w+)\]\(\.\./\.\./{TESTS}/(\w+\.py)\)", text)
        linked.update(links)
        if len(links) != 1 or links[0] not in classes:
            yield f'{PAGE}: "{heading}" must link to one class of tests in {TESTS}/'
        if "Workaround:" not in text:
            yield f'{PAGE}: "{heading}" must give a workaround, or say that there is none'

    for name, file in sorted(classes):
        if linked[name, file] != 1:
            yield f"{TESTS}/{file}: {name} must have exactly one entry in {PAGE}"

    for row in re.split(r"^KNOWN_ISSUE\(", (top / TOLERATED).read_text(encoding="utf-8"), flags=re.MULTILINE)[1:]:
        heading = "".join(re.findall(r'"([^"]*)"', row)[1:])
        if heading not in dict(entries):
            yield f'{TOLERATED}: "{heading}" is not in {PAGE}: remove the row and its condition'
    if PAGE.removeprefix("docs/") in (top / INTENDED).read_text(encoding="utf-8"):
        yield f"{INTENDED}: a defect is not intended behavior: move its row to {TOLERATED}"


if __name__ == "__main__":
    sys.exit("\n".join(problems(Path(__file__).resolve().parents[2])) or 0)
