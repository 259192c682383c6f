"""tidy_mutants.py - checks without a build that each mutant applies and names tests that exist; tests/tidy.py runs it."""

import fnmatch
import os
import re
import runpy

import recorded_seeds

TABLE = "tests/mutants.py"
JEPSEN = "jepsen/mutants"
# Every other program is built from the source of its name.
SOURCES = {"sim": "tests/sim/sim_*.c", "scenarios": "tests/sim/scenario_*.c"}


def problems_of_test(test, texts):
    program, *arguments = test.split()
    paths = fnmatch.filter(texts, SOURCES.get(program, f"tests/*/{program}.c"))
    code = "".join(texts[path] for path in paths)
    if not paths:
        yield f"there is no test program {program}"
    elif program == "sim":
        yield from (f"sim has no option {word}" for word in arguments if word[0] == "-" and f'"{word}"' not in code)
    else:
        names = [".".join(name) for name in re.findall(r"^TEST\((\w+),\s*(\w+)\)", code, re.M)]
        yield from (f"no test of {program} has '{part}' in its name" for part in arguments or [""]
                    if not any(part in name for name in names))


def has_check(function, texts):
    definition = re.compile(rf"^\w[^\n(]*\b{re.escape(function)}\([^;{{]*\n{{\n(.*?)^}}", re.M | re.S)
    return any("CHECK(" in body for path, text in texts.items() if path.endswith(".c") and function in text
               for body in definition.findall(text))


def problems_of_mutant(mutant, texts):
    _, path, old, new, tests, *functions = mutant
    if (count := texts.get(path, "").count(old)) != 1:
        yield f"{path} contains the text to replace {count} times instead of once"
    if old == new:
        yield "it changes nothing"
    if not tests:
        yield "it names no test"
    for test in tests:
        yield from problems_of_test(test, texts)
    if len(functions) > 1:
        yield "it has more than six elements"
    for function in functions:
        if not has_check(function, texts):
            yield f"no function {function}() has a CHECK"


def check(root, texts, problem):
    """texts maps each path to its contents. Calls problem(path, line, rule, text) for each finding."""
    def report(name, text, pattern="tests/mutants*.py"):
        path = next((path for path in fnmatch.filter(texts, pattern) if name in texts[path]), TABLE)
        problem(path, texts[path].partition(name)[0].count("\n") + 1, "mutant", f"'{name}': {text}")

    table = runpy.run_path(os.path.join(root, TABLE))
    names = [mutant[0] for mutant in table["MUTANTS"]]
    for mutant in table["MUTANTS"]:
        for text in problems_of_mutant(mutant, texts):
            report(mutant[0], text)
        if names.count(mutant[0]) > 1:
            report(mutant[0], "another mutant has the same name")
    for name in [*table["CI"], *table.get("CI_SEEDS", ())]:
        if name not in names:
            report(name, "CI lists it, but no mutant has this name")
    tests_by_mutant = {mutant[0]: mutant[4] for mutant in table["MUTANTS"]}
    for line, text in recorded_seeds.problems(texts.get(recorded_seeds.PATH, ""), tests_by_mutant):
        problem(recorded_seeds.PATH, line, "mutant", text)
    for row in texts.get(JEPSEN, "").partition("rows='")[2].partition("'")[0].splitlines():
        part = row.partition("|")[0]
        if (count := sum(part in name for name in names)) != 1:
            report(part, f"it selects {count} mutants instead of one", JEPSEN)
