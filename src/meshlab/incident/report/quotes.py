"""The lines that a page cites, as they stand in the copies of what people saved."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from meshlab.incident.collect.files.store import INDEX_FILE, find_changed_copies
from meshlab.incident.parse.blocks import read_blocks
from meshlab.incident.store.store import ENTRIES_FILE

CHANGED = "(this file was deleted or changed after it was imported)"
LONGEST = 1_200
"""Characters of a record that are quoted."""


def quoted(folder: Path, sources: Path, places: Iterable[str]) -> dict[str, str]:
    """Gives the text at places (``etcd.log:3``): the whole record that begins there, else the line.

    Parameters
    ----------
    folder, sources
        That of the incident, and the one with the copies in it. Of a copy that was changed nothing is quoted.
    """
    asked: dict[str, set[int]] = defaultdict(set)
    for place in places:
        name, _, line = place.rpartition(":")
        if line.isdecimal():
            asked[name].add(int(line))
    records = _records(folder / ENTRIES_FILE, asked)
    found: dict[str, str] = {}
    other = find_changed_copies(folder) if (folder / INDEX_FILE).exists() else []
    for name, numbers in sorted(asked.items()):
        path = sources / name
        if name in other:
            found |= {f"{name}:{number}": CHANGED for number in numbers}
            continue
        if not _inside(path, sources):
            continue
        with path.open("rb") as file:
            where = {number: at for (of, number), at in records.items() if of == name and number in numbers}
            wanted = sorted(numbers - where.keys())
            for block in read_blocks(file) if wanted else ():
                for row in (number - block.number for number in wanted):
                    if 0 <= row < block.count:
                        where[block.number + row] = block.decode_line(row)[2:]
                if block.number + block.count > wanted[-1]:
                    break
            for number, (offset, length) in where.items():
                file.seek(offset)
                text = file.read(min(length, 4 * LONGEST)).decode("utf-8", "replace")
                found[f"{name}:{number}"] = _cut(text)
    return found


def _records(path: Path, asked: Mapping[str, Collection[int]]) -> dict[tuple[str, int], tuple[int, int]]:
    """Gives where the records lie that begin at some lines: offset and length; of several in one line, one of note."""
    import pyarrow as pa
    import pyarrow.parquet as parquet

    columns = ["file", "line", "offset", "length", "kind"]
    wanted = [("file", "in", set(asked)), ("line", "in", {number for of in asked.values() for number in of})]
    try:
        rows = parquet.read_table(path, columns=columns, filters=wanted).to_pylist() if asked else []
    except (OSError, pa.ArrowException):  # without it the lines are there all the same
        return {}
    rows.sort(key=lambda row: (not row["kind"], row["offset"]), reverse=True)
    return {(row["file"], row["line"]): (row["offset"], row["length"]) for row in rows}


def _cut(text: str) -> str:
    text = text.strip()
    return text if len(text) <= LONGEST else f"{text[:LONGEST]} …"


def _inside(path: Path, folder: Path) -> bool:
    """Tells whether a place is that of a copy: what a damaged folder names may lie anywhere."""
    try:
        return path.is_file() and path.resolve().is_relative_to(folder.resolve())
    except (OSError, ValueError):
        return False
