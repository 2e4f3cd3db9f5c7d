"""Read the lines that a page cites from the incident's masked copies."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from meshlab.incident.collect.files.store import INDEX_FILE, find_changed_copies
from meshlab.incident.parse.blocks import read_blocks
from meshlab.incident.report.log_lines import remove_colours
from meshlab.incident.store.store import ENTRIES_FILE

CHANGED = "(this file was deleted or changed after it was imported)"
MAX_QUOTE_LENGTH = 1_200
"""The characters quoted of each record."""


def read_quotes(folder: Path, sources: Path, locations: Iterable[str]) -> dict[str, str]:
    """Return the text at each ``file:line``: the whole record that starts there, or else the line.

    Parameters
    ----------
    folder, sources
        The incident folder, and its folder of copies. A copy that was modified is not quoted.
    """
    numbers_by_file: dict[str, set[int]] = defaultdict(set)
    for location in locations:
        name, _, line = location.rpartition(":")
        if line.isdecimal():
            numbers_by_file[name].add(int(line))
    records = _locate_records(folder / ENTRIES_FILE, numbers_by_file)
    quotes: dict[str, str] = {}
    changed_files = find_changed_copies(folder) if (folder / INDEX_FILE).exists() else []
    for name, numbers in sorted(numbers_by_file.items()):
        path = sources / name
        if name in changed_files:
            quotes |= {f"{name}:{number}": CHANGED for number in numbers}
            continue
        if not _is_inside(path, sources):
            continue
        with path.open("rb") as file:
            spans = {number: records[name, number] for number in numbers if (name, number) in records}
            wanted = sorted(numbers - spans.keys())
            for block in read_blocks(file) if wanted else ():
                for row in (number - block.number for number in wanted):
                    if 0 <= row < block.count:
                        spans[block.number + row] = block.decode_line(row)[2:]
                if block.number + block.count > wanted[-1]:
                    break
            for number, (offset, length) in spans.items():
                file.seek(offset)
                text = file.read(min(length, 4 * MAX_QUOTE_LENGTH)).decode("utf-8", "replace")
                quotes[f"{name}:{number}"] = _truncate(text)
    return quotes


def _locate_records(
    path: Path, numbers_by_file: Mapping[str, Collection[int]]
) -> dict[tuple[str, int], tuple[int, int]]:
    """Return the offset and length of the records that start at some lines, preferring a classified record."""
    import pyarrow as pa
    import pyarrow.parquet as parquet

    columns = ["file", "line", "offset", "length", "kind"]
    wanted = [
        ("file", "in", set(numbers_by_file)),
        ("line", "in", {number for numbers in numbers_by_file.values() for number in numbers}),
    ]
    try:
        rows = (
            parquet.read_table(path, columns=columns, filters=wanted).to_pylist() if numbers_by_file else []
        )
    except OSError, pa.ArrowException:  # Without the index, single lines are quoted.
        return {}
    rows.sort(key=lambda row: (not row["kind"], row["offset"]), reverse=True)
    return {(row["file"], row["line"]): (row["offset"], row["length"]) for row in rows}


def _truncate(text: str) -> str:
    text = remove_colours(text).strip()
    return text if len(text) <= MAX_QUOTE_LENGTH else f"{text[:MAX_QUOTE_LENGTH]} …"


def _is_inside(path: Path, folder: Path) -> bool:
    """Return whether a path is a file in the folder. A damaged incident can name any path."""
    try:
        return path.is_file() and path.resolve().is_relative_to(folder.resolve())
    except OSError, ValueError:
        return False
