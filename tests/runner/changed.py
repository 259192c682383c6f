"""changed.py - selects the C sources whose input to clang-tidy may differ from that at a commit.

    changed.py COMMIT <SOURCES

Run it at the top of the repository. It prints each source that differs from COMMIT or includes, at any depth, a file
that does. Comments count, since they can suppress a finding. It prints all sources if the checks have changed, or if
the history lacks COMMIT. The caller must compare the compiler flags.
"""

import functools
import os
import re
import subprocess
import sys
from pathlib import Path

SETTINGS = re.compile(r"(.*/)?\.clang-tidy")
INCLUDE = re.compile(r'^\s*#\s*include\s*(?:["<]([^">]+)[">]|(\w))', re.MULTILINE)
COMPUTED = "a macro"  # Stands for an include whose file is not known here, and always counts as changed.


def changed_files(commit: str) -> set[str] | None:
    found: set[str] = set()
    for words in (["diff", "--name-only", "--no-renames", commit, "--"], ["ls-files", "--others", "--exclude-standard"]):
        done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            return None
        found.update(done.stdout.splitlines())
    return found


@functools.cache
def includes(path: str) -> set[str]:
    """Every place where the compiler may look, whether a file exists there or not."""
    if not os.path.isfile(path):
        return set()
    found: set[str] = set()
    for name, macro in INCLUDE.findall(Path(path).read_text(encoding="utf-8")):
        found.update([COMPUTED] if macro else [name, os.path.normpath(os.path.join(os.path.dirname(path), name))])
    return found


def inputs(source: str) -> set[str]:
    seen, stack = {source}, [source]
    while stack:
        new = includes(stack.pop()) - seen
        seen |= new
        stack += new
    return seen


def select(commit: str, sources: list[str]) -> list[str]:
    changed = changed_files(commit)
    if changed is None or any(map(SETTINGS.fullmatch, changed)):
        return sources
    return [source for source in sources if inputs(source) & (changed | {COMPUTED})]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    for selected in select(sys.argv[1], sys.stdin.read().split()):
        print(selected)
