"""pages.py - what a page of docs/operating/ shows under a heading, for tests that do just that."""

import os
import re
import sys

sys.path.insert(
    0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster")
)

import harness


def _section(heading, page="install"):
    with open(
        os.path.join(harness.TOP, "docs", "operating", f"{page}.md"), encoding="utf-8"
    ) as file:
        parts = re.split(r"^#+ (.*)\n", file.read(), flags=re.MULTILINE)
    return parts[parts.index(heading) + 1]


def commands(heading, page="install"):
    """The lines that are to be typed, without comments."""
    text = re.sub(r"\\\n +", "", _section(heading, page))
    lines = re.findall(r"^    (\S.*)$", text, re.MULTILINE)
    return [line.split("  #")[0].rstrip() for line in lines]


def cmake(heading):
    """What is to be written into a CMake file."""
    return "".join(
        re.findall(r"^```cmake\n(.*?)^```", _section(heading), re.MULTILINE | re.DOTALL)
    )
