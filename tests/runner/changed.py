"""changed.py - the files that differ from a commit, and the files that a C source reads. Run from the repository's top."""

import functools
import os
import re
import subprocess
from pathlib import Path

INCLUDE = re.compile(r'^\s*#\s*include\s*(?:["<]([^">]+)[">]|(\w))', re.MULTILINE)
COMPUTED = "a macro"  # Stands for an include whose file is not known here.


def git(*words: str) -> list[str] | None:
    """The lines that git prints, or None if it fails."""
    done = subprocess.run(["git", "-c", "core.quotePath=off", *words], capture_output=True, text=True, check=False)
    return done.stdout.splitlines() if done.returncode == 0 else None


def since(commit: str, *options: str) -> list[str] | None:
    """With uncommitted changes and untracked files. None if the history lacks the commit."""
    tracked = git("diff", "--name-only", *options, commit, "--")
    return None if tracked is None else sorted({*tracked, *(git("ls-files", "--others", "--exclude-standard") or [])})


@functools.cache
def includes(path: str) -> set[str]:
    """Every place in the repository where the compiler may look, whether a file exists there or not."""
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
