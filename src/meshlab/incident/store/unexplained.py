"""What programs complain of and no fact rests on: where to look when the rules do not know, or are wrong."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.store.events import rfc3339, words
from meshlab.incident.store.rows import ALWAYS
from meshlab.incident.store.store import CONCLUDED, FILE, Concluded, columns

if TYPE_CHECKING:
    import pyarrow as pa

GRAVE = ("critical", "error")
MOST = 20
_KEPT = ("file", "line", "offset", "length", "level", "program", "text", "reader")
_VARIES = r"[0-9a-f]*[0-9][0-9a-f]*"
_TELLING = 160
"""Characters by which lines are held against each other; what stands behind them is mostly who was concerned."""


def unexplained(
    folder: Path, known: Iterable[str], within: tuple[float, float] = ALWAYS
) -> list[dict[str, Any]]:
    """Gives the warnings and errors on which no finding rests, the gravest first, and then what was said most often.

    Parameters
    ----------
    known
        The lines on which findings rest: ``etcd.log:3``. They explain all lines that say the same, which are those
        that differ in their numbers only.
    within
        From when to when, in Unix seconds.
    """
    import pyarrow as pa
    import pyarrow.compute as compute

    said = _complaints(folder)
    if said is None:
        return []
    since, until = (
        compute.greater_equal(said["latest"], within[0]),
        compute.less_equal(said["earliest"], within[1]),
    )
    said = said.filter(compute.and_(since, until))
    # Of a line that was only glanced at no words are kept: those of one length say the same as a rule.
    text = compute.if_else(
        compute.equal(said["reader"], ""), said["text"], compute.cast(said["length"], pa.string())
    )
    shape = compute.utf8_slice_codeunits(compute.replace_substring_regex(text, _VARIES, "#"), 0, _TELLING)
    shape = compute.if_else(compute.equal(said["reader"], ""), shape, text)
    lines = compute.binary_join_element_wise(said["file"], compute.cast(said["line"], pa.string()), ":")
    said = (
        said.append_column("shape", shape)
        .append_column("place", pa.array(range(said.num_rows), pa.int64()))
        .append_column("known", compute.is_in(lines, value_set=pa.array([*known], pa.string())))
    )
    alike = said.group_by(["component", "program", "level", "shape"], use_threads=False).aggregate(
        [("place", "min"), ("place", "count"), ("known", "any")]
    )
    left = [one for one in alike.to_pylist() if not one["known_any"]]
    left.sort(key=lambda one: (_gravity(one["level"]), -one["place_count"], one["place_min"]))
    places = pa.array([one["place_min"] for one in left[: 2 * MOST]], pa.int64())
    first = said.take(places).to_pylist()
    found: dict[tuple[str, str], dict[str, Any]] = {}
    for one, line, told in zip(left, first, words(folder, first), strict=False):
        same = found.setdefault((line["component"], re.sub(_VARIES, "#", told)[:_TELLING]), _told(line, told))
        same["count"] += one["place_count"]
    return list(found.values())[:MOST]


def _complaints(folder: Path) -> pa.Table | None:
    """Gives all that was said as a warning or an error, with who is meant and when it was; None of nothing at all."""
    import pyarrow as pa
    import pyarrow.compute as compute

    batches = []
    concluded = columns(folder / CONCLUDED, Concluded._fields)
    for said, meant in zip(columns(folder / FILE, _KEPT), concluded, strict=True):
        whole = pa.Table.from_arrays([*said.columns, *meant.columns], [*_KEPT, *Concluded._fields])
        batches.append(whole.filter(compute.is_in(said["level"], value_set=pa.array([*GRAVE, "warning"]))))
    return pa.concat_tables(batches).combine_chunks() if batches else None


def _told(line: Mapping[str, Any], text: str) -> dict[str, Any]:
    return {
        "severity": line["level"],
        "count": 0,
        "at": rfc3339((line["earliest"] + line["latest"]) / 2),
        "component": line["component"] or line["program"],
        "text": text,
        "proof": [f"{line['file']}:{line['line']}"],
    }


def _gravity(level: str) -> int:
    return GRAVE.index(level) if level in GRAVE else len(GRAVE)


def grave(left: Sequence[Mapping[str, Any]]) -> bool:
    """Tells whether errors are left that nobody explains, and not warnings alone."""
    return any(one["severity"] in GRAVE for one in left)
