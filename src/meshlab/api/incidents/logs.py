"""Filter an incident's log records into a DataFrame, for `Incident.logs`.

The records come from the evidence store: a folder with the parsed entries and with copies of the log files in
which secrets are masked.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.parse.names import infer_program
from meshlab.incident.parse.parsers.plugins import list_parsers
from meshlab.incident.parse.records import FileParser
from meshlab.incident.store.events import MAX_RAW_BYTES, iter_events_at, require_unchanged_sources
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.incident.store.store import ENTRIES_FILE, RESOLUTIONS_FILE, EntryResolution, read_columns
from meshlab.incident.store.templates import mask_message
from meshlab.incident.summary.records import Summary
from meshlab.model.topology import UnknownComponent

LEVELS = ("debug", "info", "notice", "warning", "error", "critical")
DTYPES: dict[str, Any] = {
    "time": "datetime64[us, UTC]",
    "component": "category",
    "program": "category",
    "level": pd.CategoricalDtype(list(LEVELS), ordered=True),
    "message": "string",
    "file": "category",
    "line": "int64",
    "text": "string",
    "kind": "category",
    "time_error_s": "float64",
    "parsed": "bool",
}


class CauseEvidence(NamedTuple):
    """The ``file:line`` that a cause cites, and its own findings, which cite only a few of their lines."""

    locations: Sequence[str]
    findings: Sequence[IncidentFinding]


class LogTable:
    """An index of all records. Text is read from the masked copies, for the selected rows only."""

    def __init__(self, folder: Path, summary: Summary) -> None:
        require_unchanged_sources(folder)
        self._folder = folder
        index = _read_index(folder)
        # Stores of earlier releases hold only the parsed lines.
        unparsed_lines = list(_read_unparsed_lines(folder, summary)) if index["parsed"].all() else []
        unparsed_rows = pd.DataFrame(unparsed_lines, columns=["file", "line", "text"])
        self._unparsed_text_by_position = dict(enumerate(unparsed_rows.pop("text"), len(index)))
        if len(unparsed_rows):
            origins = [_infer_origin(file, index) for file in unparsed_rows["file"].unique()]
            unparsed_rows = unparsed_rows.merge(pd.DataFrame(origins), on="file", how="left").assign(
                parsed=False
            )
            index = pd.concat([index, unparsed_rows], ignore_index=True)
        for column in ("component", "program", "kind"):
            index[column] = index[column].where(index[column] != "")
        index["level"] = index["level"].where(index["level"].isin(LEVELS))
        self._index = index.sort_values(["seconds", "file", "line"])

    def select(
        self,
        patterns: Mapping[str, str | Iterable[str] | None],
        *,
        level: str | None,
        time_range: tuple[float, float],
        parsed: bool | None,
        contains: str | None,
        evidence: CauseEvidence | None,
        progress: Callable[[int, int], None],
    ) -> pd.DataFrame:
        """Return the matching records. `patterns` maps a column to names or glob patterns."""
        rows = self._index
        for column, selection in patterns.items():
            if selection is not None:
                rows = rows[rows[column].isin(list(self._match_names(column, selection)))]
        if level is not None:
            if str(level).lower() not in LEVELS:
                raise UnknownComponent(str(level), LEVELS, "log level")
            rows = rows[rows["level"].isin(LEVELS[LEVELS.index(level.lower()) :])]
        if time_range != UNBOUNDED_WINDOW:
            rows = rows[rows["seconds"].between(*time_range)]
        if evidence is not None:
            repeats = (position for finding in evidence.findings for position in self._find_repeats(finding))
            rows = rows[rows.index.isin([*self._locate(evidence.locations), *repeats])]
        if parsed is not None:
            rows = rows[rows["parsed"] == parsed]
        rows = self._load_text(rows, contains or "", progress)
        microseconds = (rows["seconds"].to_numpy(float) * 1e6).round().astype("datetime64[us]")
        rows = rows.assign(time=pd.to_datetime(microseconds, utc=True))
        return rows[list(DTYPES)].astype(DTYPES).reset_index(drop=True)

    def _locate(self, locations: Iterable[str]) -> list[int]:
        """Return the positions of the records that start at each ``file:line``, or else contain it."""
        positions: list[int] = []
        for file, _, number in (location.rpartition(":") for location in locations):
            if number.isdecimal():
                lines = self._index.loc[self._index["file"] == file, "line"]
                record_start = lines[lines <= int(number)].max()
                positions += list(lines.index[lines == record_start])
        return positions

    def _find_repeats(self, finding: IncidentFinding) -> list[int]:
        """Return the positions of a finding's cited records, and of the same messages in its logs and period."""
        cited = self._index.loc[list(dict.fromkeys(self._locate(finding.proof)))]
        if finding.count and finding.count <= len(cited):
            return list(cited.index)
        # The latest line of a finding is always cited.
        start, end = min(cited["seconds"].min(), finding.start[0]), cited["seconds"].max()
        rows = self._index[
            self._index["file"].isin(cited["file"]) & self._index["component"].isin(cited["component"])
        ]
        rows = rows[
            rows["seconds"].between(start, end) | rows["seconds"].isna() | rows.index.isin(cited.index)
        ]
        rows = rows[rows["kind"].isin(cited["kind"]) & rows["level"].isin(cited["level"])]
        rows = self._load_text(rows, finding.details.get("pod", ""), lambda done, total: None)
        templates = rows["message"].map(mask_message)
        repeats = rows.index[templates.isin(templates[rows.index.isin(cited.index)])]
        return [*cited.index, *repeats]

    def _match_names(self, column: str, selection: str | Iterable[str]) -> Iterator[str]:
        names = sorted(self._index[column].dropna().unique())
        for pattern in [selection] if isinstance(selection, str) else selection:
            matches = [name for name in names if name == pattern or fnmatchcase(name, pattern)]
            if not matches:
                raise UnknownComponent(pattern, names, f"logged {column}")
            yield from matches

    def _load_text(
        self, rows: pd.DataFrame, contains: str, progress: Callable[[int, int], None]
    ) -> pd.DataFrame:
        records = iter_events_at(
            self._folder, rows.index[~rows.index.isin(list(self._unparsed_text_by_position))].to_numpy()
        )
        search_text = contains.lower()
        matching_rows = []
        messages = []
        texts = []
        with closing(records):
            for number, position in enumerate(rows.index):
                progress(number, len(rows))
                if position in self._unparsed_text_by_position:
                    message = text = self._unparsed_text_by_position[position]
                else:
                    record = next(records)
                    message = record["text"]
                    text = record["raw"].rstrip("\r\n")
                if not search_text or search_text in text.lower() or search_text in message.lower():
                    matching_rows.append(number)
                    messages.append(message or text)
                    texts.append(text)
        return rows.iloc[matching_rows].assign(message=messages, text=texts)


def _read_index(folder: Path) -> pd.DataFrame:
    """Return the stored records, indexed by their position in the store."""
    rows: pd.DataFrame = read_columns(
        folder / ENTRIES_FILE, ("file", "line", "program", "level", "kind", "form")
    ).to_pandas()
    resolutions = read_columns(folder / RESOLUTIONS_FILE, EntryResolution._fields).to_pandas()
    earliest, latest = (
        resolutions[end].where(np.isfinite(resolutions[end])) for end in ("earliest", "latest")
    )
    inferred_programs = rows["file"].map({name: infer_program(name) for name in rows["file"].unique()})
    return rows.assign(
        component=resolutions["component"],
        program=rows["program"].where(rows["program"] != "", inferred_programs),
        seconds=(earliest + latest) / 2,
        time_error_s=(latest - earliest) / 2,
        parsed=rows["form"] != "unparsed",
    )


def _infer_origin(file: str, parsed_rows: pd.DataFrame) -> dict[str, str]:
    """Attribute a file's unparsed lines to the only component of its other records, or to the machine in its path."""
    components = parsed_rows.loc[parsed_rows["file"] == file, "component"].unique()
    component = components[0] if len(components) == 1 else infer_origin(file)[0].get("machine", "")
    return {"file": file, "component": component, "program": infer_program(file)}


def _read_unparsed_lines(folder: Path, summary: Summary) -> Iterator[tuple[str, int, str]]:
    """Yield the file, number and text of every line that no parser recognised."""
    for file in summary.files:
        name = file.path
        count = file.not_understood
        if not count:
            continue
        numbers = set(summary.not_understood.get(name, ()))
        with (folder / SOURCES / name).open("rb") as stream:
            if len(numbers) < count:  # The store lists only the first few.
                parser = FileParser(list_parsers(), max_listed=count)
                deque(parser.read_runs(stream), maxlen=0)  # consumed only to fill parser.counts
                numbers = {number for number, _ in parser.counts.listed}
                stream.seek(0)
            for number, line in enumerate(stream, 1):
                if number in numbers:
                    yield name, number, line[:MAX_RAW_BYTES].decode("utf-8", "replace").rstrip("\r\n")
