"""tables.py - the runner's data files: comment lines, then one row per line whose first word is its key."""

from pathlib import Path

HERE = Path(__file__).resolve().parent


def rows(path: Path, columns: int) -> list[list[str]]:
    """The last column may contain spaces."""
    lines = path.read_text(encoding="utf-8").splitlines()
    found = [line.split(None, columns - 1) for line in lines if line.strip() and not line.startswith("#")]
    for row in found:
        if len(row) != columns:
            raise ValueError(f"{path}: the row '{' '.join(row)}' must have {columns} columns")
    return found


def merge(source: Path, target: Path) -> int:
    """Replaces or adds the rows of `source` in `target`, and returns their number."""
    old = target.read_text(encoding="utf-8").splitlines()
    new = dict(rows(source, 2))
    merged = {**dict(rows(target, 2)), **new}
    lines = [line for line in old if line.startswith("#")] + [f"{key:32} {merged[key]}" for key in sorted(merged)]
    target.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return len(new)
