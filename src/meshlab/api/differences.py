"""`diff`: what differs between two snapshots of a cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.result import MAX_REPR_LENGTH, Result, as_warnings
from meshlab.base.messages.sanitize import sanitize_text, shorten
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.changes.comparison import STATE, SnapshotComparison
from meshlab.importers.snapshot.changes.fields import Difference
from meshlab.importers.snapshot.changes.interface import format_object
from meshlab.importers.snapshot.files import read_snapshot
from meshlab.model import InputError, Topology
from meshlab.model.spec import load

if TYPE_CHECKING:
    import pandas as pd

COLUMNS = ("kind", "namespace", "name", "field", "before", "after")
MAX_LINES, MAX_WIDTH = 15, 120
MAX_FIELDS_PER_OBJECT = 4


class SnapshotDiff(Result):
    """The differences between two snapshots: changed settings first, then changed health. Create it with `diff`."""

    def __init__(self, comparison: SnapshotComparison) -> None:
        self._notes = tuple(as_warnings(comparison.notes))
        self._objects = sorted(comparison.differences.items(), key=lambda item: _is_state_only(item[1]))

    @property
    def title(self) -> str:
        """The number of objects that changed."""
        if not self._objects:
            return "No differences were found in what both snapshots hold."
        health_count = sum(_is_state_only(differences) for _, differences in self._objects)
        count = len(self._objects) - health_count
        subject = "1 object was" if count == 1 else f"{count} objects were"
        title = f"{subject} changed, added or removed."
        if health_count:
            title += f" The health of {health_count}{' more' if count else ''} changed."
        return title

    @property
    def notes(self) -> Sequence[str]:
        """What could not be compared."""
        return self._notes

    def to_frame(self) -> pd.DataFrame:
        """Return ``kind``, ``namespace``, ``name``, ``field``, ``before`` and ``after`` of each difference.

        The field ``object`` marks an added or removed object, and ``state`` its health. An absent value is empty.
        """
        import pandas as pd

        return pd.DataFrame(self.to_dict()["differences"], columns=list(COLUMNS))

    def to_dict(self) -> dict[str, Any]:
        """Return the ``summary``, ``differences`` and ``notes`` as plain data."""
        rows = ((*key, *difference) for key, differences in self._objects for difference in differences)
        return {
            "summary": self.title,
            "differences": [dict(zip(COLUMNS, row, strict=True)) for row in rows],
            "notes": list(self.notes),
        }

    def to_text(self, verbose: bool = False) -> str:
        """Return the differences by object: as many as fit on one screen, or all of them if `verbose`."""
        lines = list(self._iter_lines(verbose))
        if not verbose:
            lines = lines[:MAX_LINES]
            if lines and not lines[-1].startswith("  "):  # an object whose differences were cut off
                lines.pop()
            total = sum(len(differences) for _, differences in self._objects)
            if rest := total - sum(line.startswith("  ") for line in lines):
                lines.append(f"({rest} more: --verbose, or .to_frame())")
        return "\n".join([self.title, *lines, *(f"Note: {sanitize_text(note)}" for note in self.notes)])

    def _iter_lines(self, verbose: bool) -> Iterator[str]:
        """Yield a heading for each object, and an indented line for each of its differences."""
        for key, differences in self._objects:
            heading = sanitize_text(format_object(key), single_line=True)
            yield heading if verbose else shorten(heading, MAX_WIDTH)
            for difference in differences if verbose else differences[:MAX_FIELDS_PER_OBJECT]:
                text = sanitize_text(difference.describe(in_full=verbose), single_line=True)
                if not verbose and len(text) > MAX_WIDTH - 2:  # cut the field's path, and keep both values
                    text = "…" + text[3 - MAX_WIDTH :]
                yield f"  {text}"

    def __repr__(self) -> str:
        return shorten(self.to_text(), MAX_REPR_LENGTH)


def _is_state_only(differences: Sequence[Difference]) -> bool:
    return all(difference.field == STATE for difference in differences)


def resolve_snapshot(argument: str, source: Snapshot | str | PathLike[str]) -> Snapshot:
    """Return a snapshot that is given as such or as a path."""
    return source if isinstance(source, Snapshot) else read_snapshot(arguments.check_path(argument, source))


@arguments.explain_call_errors
def diff(before: Snapshot | str | Path, after: Snapshot | str | Path) -> SnapshotDiff:
    """Compare two snapshots, leaving out events, counters, autoscaling and the replacement of healthy pods.

    Parameters
    ----------
    before, after
        Snapshots, or paths that `load_snapshot` accepts.

    Raises
    ------
    InputError
        One of them cannot be read.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.diff("yesterday.zip", "now.zip").to_frame()  # doctest: +SKIP
    """
    try:
        snapshots = resolve_snapshot("before", before), resolve_snapshot("after", after)
    except InputError:
        if _is_design(before) or _is_design(after):
            hint = "use `meshlab check AFTER --against BEFORE`, or after.check(against=before) in Python"
            raise InputError.single("diff", "compares snapshots, not specs", hint) from None
        raise
    return SnapshotDiff(SnapshotComparison(*snapshots))


def _is_design(source: object) -> bool:
    try:
        return isinstance(load(source) if isinstance(source, str | Path) else source, Topology)
    except InputError:
        return False
