#!/usr/bin/env python3
"""check_quotes.py - fails unless the manual still has the sentence that each row of mixed_exemptions.def quotes."""
import re
import sys
from pathlib import Path

TABLE = Path(__file__).resolve().with_name("mixed_exemptions.def")
DOCS = TABLE.parents[3] / "docs"
QUOTE_WORDS_MIN = 5


def problems():
    rows = re.split(r"^EXEMPTION\(", TABLE.read_text(encoding="utf-8"), flags=re.M)[1:]
    if not rows:
        yield "it has no rows"
    for row in rows:
        _, page, *pieces = re.findall(r'"([^"]*)"', row)
        words = "".join(pieces).split()
        quote = " ".join(words)
        path = DOCS / page
        if len(words) < QUOTE_WORDS_MIN:
            yield f'"{quote}" is too short to permit anything: quote more of docs/{page}'
        elif not path.is_file() or quote not in " ".join(path.read_text(encoding="utf-8").split()):
            yield f'docs/{page} does not say "{quote}": quote its new wording, or remove the exemption'


if __name__ == "__main__":
    sys.exit("\n".join(f"{TABLE.name}: {problem}" for problem in problems()) or 0)
