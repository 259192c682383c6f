"""mutants_judge.py - decides whether a test finds a mutant: it must fail with the mutant and pass without it.

A crash or a failed CHECK inside a test is a failure of that test. A timeout is not, because a slow machine causes one
too. If a mutant makes a test hang, give that test a bound that it asserts, such as a number of steps or virtual time.

A mutant may name the C function whose CHECK must fail. Any other failure then counts as a miss.
"""
import argparse
import collections
import os
import re
import resource
import signal
import subprocess
import tempfile

import mutants_build
import mutants_seeds

CPU_SECONDS_MAX = 600
# For a test that sleeps forever. It is long because mutants may run at idle priority.
WALL_SECONDS_MAX = 3000
# CPU limits, ours and the simulator's, and the kernel's OOM killer.
LIMIT_SIGNALS = (signal.SIGXCPU, signal.SIGPROF, signal.SIGKILL)

# function is the one whose CHECK failed, or None.
Failure = collections.namedtuple("Failure", "text function")


class NoVerdict(Exception):
    """The test shows neither that it finds the mutant nor that it misses it."""


class Judge:
    def __init__(self, directory, seeds, cpu_seconds=CPU_SECONDS_MAX):
        self.directory = directory
        self.seeds = seeds
        self.cpu_seconds = cpu_seconds
        self.clean_programs = {}
        self.clean_failures = {}

    def limit(self):
        resource.setrlimit(resource.RLIMIT_CPU, (self.cpu_seconds, self.cpu_seconds + 1))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

    def failure(self, path, arguments):
        """Runs the program until its first failure, and returns that as a Failure, or None if it passes."""
        try:
            done = subprocess.run([path, *arguments], cwd=mutants_build.ROOT, stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                                  env={**os.environ, "CMOCKA_TEST_ABORT": "1"}, preexec_fn=self.limit,
                                  timeout=WALL_SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired:
            raise NoVerdict(f"timed out after {WALL_SECONDS_MAX} s") from None
        if done.returncode == 0:
            return None
        seed = re.search(r"^seed \d+ failed.*", done.stdout, re.M)
        tests = re.findall(r"\[ +(RUN|OK) +\] (\S+)", done.stdout)
        test = tests[-1][1] if tests and tests[-1][0] == "RUN" else None
        if -done.returncode in LIMIT_SIGNALS or seed and seed[0].endswith(tuple(f"signal {n:d}" for n in LIMIT_SIGNALS)):
            raise NoVerdict(f"timed out or was killed in {test or ' '.join(arguments)}")
        if not seed and not test:
            raise NoVerdict(f"exit status {done.returncode} outside any test: {done.stdout.strip()[-200:]}")
        check = re.search(r"bug: \S+:\d+: (\w+): check failed: ", done.stdout)
        text = seed[0][:140] if seed else test
        return Failure(f"{text}, in {check[1]}()", check[1]) if check else Failure(text, None)

    def runs(self, program, arguments):
        """The arguments of each run. Seeds are independent, so each is a test of its own."""
        if program != "sim":
            return [arguments]
        parser = argparse.ArgumentParser(allow_abbrev=False)
        parser.add_argument("--seed", type=int, default=1)
        parser.add_argument("--seeds", type=int, default=self.seeds)
        given, rest = parser.parse_known_args(arguments)
        return [[*rest, "--seed", str(seed), "--seeds", "1"] for seed in range(given.seed, given.seed + given.seeds)]

    def require_clean_pass(self, program, arguments):
        if program not in self.clean_programs:
            self.clean_programs[program] = mutants_build.build(program, self.directory)
        key = (program, *arguments)
        if key not in self.clean_failures:
            self.clean_failures[key] = self.failure(self.clean_programs[program], arguments)
        if self.clean_failures[key]:
            raise NoVerdict(f"it also fails without the mutant: {self.clean_failures[key].text}")

    def found_by(self, name, test, path, text, directory, counts):
        """A Failure of the test with this text in place of the file at path, or None if it passes. Which checker fails
        first depends on the seed, so the seeds are tried until a failure counts."""
        program, *arguments = test.split()
        mutated = mutants_build.build(program, directory, path, text)
        other = None
        for run in mutants_seeds.likeliest_first(name, test, self.runs(program, arguments)):
            if failure := self.failure(mutated, run):
                self.require_clean_pass(program, run)
                if counts(failure):
                    mutants_seeds.note(name, test, run)
                    return failure
                other = other or failure
        return other

    def verdict(self, mutant, stop_at_first=False):
        """Returns "found", "MISSED" or "FAILED", and the details."""
        name, path, _, _, tests, *functions = mutant
        results = {}

        def counts(failure):
            return failure is not None and (not functions or failure.function in functions)

        with tempfile.TemporaryDirectory(dir=self.directory) as directory:
            # Random runs cost the most.
            for test in sorted(tests, key=lambda test: test.split()[0] == "sim"):
                try:
                    results[test] = self.found_by(name, test, path, mutated_text(mutant), directory, counts)
                except mutants_build.BuildError as error:
                    return "FAILED", f"{test}: it does not build: {error}"
                except NoVerdict as error:
                    return "FAILED", f"{test}: {error}"
                if stop_at_first and counts(results[test]):
                    break
        details = "; ".join(f"{test}: {failure.text if failure else 'passes'}" for test, failure in results.items())
        if any(map(counts, results.values())):
            return "found", details
        return "MISSED", f"no CHECK of {functions[0]}() failed: {details}" if functions else details


def mutated_text(mutant):
    _, path, old, new, *_ = mutant
    with open(os.path.join(mutants_build.ROOT, path), encoding="utf-8") as file:
        text = file.read()
    if text.count(old) != 1:
        raise mutants_build.BuildError(f"{path} contains the text to replace {text.count(old)} times instead of once")
    return text.replace(old, new)


def self_test(directory, mutant):
    """Varies a mutant that one unit test finds. Yields (name, whether the verdict is right, details)."""
    name, path, old, new, (test,) = mutant
    program = test.split()[0]
    judge = Judge(directory, seeds=1, cpu_seconds=1)
    broken = Judge(directory, seeds=1)
    broken.clean_programs[program] = mutants_build.build(program, tempfile.mkdtemp(dir=directory), path,
                                                         mutated_text(mutant))
    for title, by, replacement, named, wanted in (
        ("a harmless change", judge, old + " ", test, "MISSED"),
        ("a syntax error", judge, "@", test, "FAILED .* does not build"),
        ("a missing program", judge, new, "test_that_is_missing", "FAILED .* does not build"),
        ("a filter that matches nothing", judge, new, f"{program} no_such_name", "FAILED .* outside any test"),
        ("a hang", judge, "for (;;) continue;", test, "FAILED .* timed out"),
        ("a test that always fails", broken, new, test, "FAILED .* also fails without the mutant"),
    ):
        result = " ".join(by.verdict((name, path, old, replacement, [named])))
        yield f"{title} does not count as found", bool(re.match(wanted, result)), result
    for title, replacement in (("another oracle", new), ("a CHECK of another function", "CHECK(false);")):
        result = " ".join(judge.verdict((name, path, old, replacement, [test], "no_such_function")))
        yield f"{title} does not count as the named CHECK", bool(re.match("MISSED no CHECK .*(?<!passes)$", result)), result
