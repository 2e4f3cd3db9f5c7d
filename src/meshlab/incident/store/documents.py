"""Read the files that have a meaning only as a whole: tables of time series or of pages, and a team's notes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from itertools import accumulate, groupby
from operator import itemgetter
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.table import CsvTable
from meshlab.incident.clocks import ClockAligner
from meshlab.incident.clocks.file_zones import TABLES, FileZones
from meshlab.incident.clocks.local_times import convert_series, describe_repeated_hour, is_repeated
from meshlab.incident.clocks.zones import parse_written_zone, parse_zone
from meshlab.incident.collect.files import EvidenceFile, UnreadFile
from meshlab.incident.parse.located import OBJECT, LineCounts, LocatedRecord
from meshlab.incident.parse.parallel import ParsedFile
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.pagerduty import list_page_events, read_page_table
from meshlab.incident.parse.parsers.prometheus import PER_SECOND_FIELD, PrometheusParser, drop_stale_seals
from meshlab.incident.parse.timestamps import ParsedTimestamp
from meshlab.incident.store.notes import MAX_NOTES_BYTES, NOTES_SUFFIXES, is_notes, list_entries
from meshlab.model import InputError, Problem
from meshlab.model.profiles import CHAINS
from meshlab.model.tables.metrics import identify_metric, load_metrics

if TYPE_CHECKING:
    from meshlab.capacity.usage.series import Series

NOTES_FORMAT = "notes"
TABLE_FORMAT = "csv"
TABLE_SUFFIXES = (".csv", ".tsv")
UNKNOWN_METRIC = "names no known metric, so only shifts are found in it"
_PARTLY_READ = "has skipped rows or cells"
_MAX_EXPLAINED_PROBLEMS = 3
_LOG_COLUMN_PATTERN = re.compile(
    r'(?im)\A.*(?:^|[,;\t])"?@?(?:line|message|msg|log|content|body)"?\s*(?:[,;\t]|$)'
)
_HEIGHT_TITLE_PATTERN = re.compile(r"(?i)height|head[ _-]?(?:block|slot)|block[ _-]?number")
_STATUS_PATTERN = re.compile(r"[1-5](?:\d\d|xx)")
_ROUNDING_S = 1e-4
_ROUNDED_HEIGHT = 1000
"""Grafana's formatted export writes a height as ``24.4 Mil``, which would look like a stall."""


class DocumentReader:
    """Parses tables and notes. It converts a table's local times before its samples become records.

    Attributes
    ----------
    skipped
        What is unusable.
    warnings
        The ambiguous hour of a file, by its name.
    """

    def __init__(self, zones: FileZones, clocks: ClockAligner) -> None:
        self.skipped: list[UnreadFile] = []
        self.warnings: dict[str, str] = {}
        self._zones = zones
        self._clocks = clocks
        self._offsets_s: dict[str, float] = {}

    def read(self, source: EvidenceFile) -> ParsedFile | None:
        """Parse a table or a file of notes. Return None for a log."""
        suffix = PurePosixPath(source.name).suffix.lower()
        is_table = suffix in TABLE_SUFFIXES
        if not (is_table or (suffix in NOTES_SUFFIXES and source.size <= MAX_NOTES_BYTES)):
            return None
        data = source.path.read_bytes()
        text = data.decode(errors="replace")
        with suppress(InputError):
            if is_table and (pages := read_page_table(text, source.name)):
                return _locate(source, data, TABLE_FORMAT, self._parse_pages(pages))
            if is_table and not _LOG_COLUMN_PATTERN.match(text[:4096]):
                records = sorted(self._parse_series(source), key=itemgetter(0))
                return _locate(source, data, TABLE_FORMAT, records)
            # The log of a pod can have any name.
            if not is_table and "pod" not in source.origin and is_notes(source.name, text):
                return parse_notes_file(source)
        return None

    def _report(self, file: str, verdict: str, problems: Sequence[Problem]) -> None:
        """Record why the first few rows or cells of a table were skipped, and the lines of the others."""
        if not problems:
            return
        ordered = sorted(problems, key=lambda problem: problem.line)
        explained, others = ordered[:_MAX_EXPLAINED_PROBLEMS], ordered[_MAX_EXPLAINED_PROBLEMS:]
        reasons = [f"line {one.line}: {one.message}" if one.line else one.message for one in explained]
        if others:
            reasons.append(
                f"also line {join_truncated(list(dict.fromkeys(str(one.line) for one in others)), 20)}"
            )
        self.skipped.append(UnreadFile(file, f"{verdict} ({'; '.join(reasons)})"))

    def _convert(self, file: str, times: Sequence[float], header_zone: str) -> list[float]:
        """Return consecutive local times on a clock that keeps the UTC offset of the file's first time.

        The `ClockAligner` then removes that offset, and reports it. Without a zone, the times stay as they are.
        """
        own_zone = self._zones.find_stated(file) or _get_known_zone(header_zone)
        name = own_zone or self._zones.default or self._zones.of_tables
        zone = parse_written_zone(name, "") if name == header_zone else parse_zone(name)
        if zone is None or not times:
            return list(times)
        offset_s = self._offsets_s.setdefault(file, zone(times[0], False))
        self._clocks.describe_table(
            file, name, offset_s, is_default=bool(self._zones.default and not own_zone)
        )
        if repeated := next((local for local in times if is_repeated(local, zone)), None):
            self.warnings.setdefault(file, describe_repeated_hour(file, repeated))
        return [time + offset_s for time in convert_series(times, zone)]

    def _parse_pages(self, table: CsvTable) -> list[tuple[int, LogRecord]]:
        all_events = list_page_events(table)
        verdict = _PARTLY_READ if all_events else "is not a table of PagerDuty incidents"
        self._report(table.file, verdict, table.skipped or ())
        records = []
        for line, group in groupby(all_events, lambda event: event.line):
            events = list(group)
            times = [event.time.replace(tzinfo=UTC).timestamp() for event in events]
            is_local = events[0].time.tzinfo is None
            if is_local:
                times = self._convert(table.file, times, table.units.get("firing", ""))
            for event, time in zip(events, times, strict=True):
                seconds = time if event.delay_s is None else times[0] + event.delay_s
                timestamp = ParsedTimestamp(seconds, 1e-3, "zone" if is_local else "")
                records.append((line, event.record._replace(timestamp=timestamp)))
        return records

    def _parse_series(self, source: EvidenceFile) -> Iterator[tuple[int, LogRecord]]:
        """Yield the records that the same series would give as a response of Prometheus."""
        from meshlab.capacity.usage.series import read_series

        problems: list[Problem] = []
        try:
            all_series = read_series(source.path, problems).series
        except InputError as error:
            self._report(source.name, "is not a table of time series", problems or error.problems)
            return
        self._report(source.name, _PARTLY_READ, problems)
        result: list[dict[str, Any]] = []
        for written in all_series:
            series = self._convert_series(source.name, written)
            labels = _identify_series(series, PurePosixPath(source.name).stem)
            values = series.values
            is_height = identify_metric(labels["__name__"]).quantity == "height"
            if is_height and not (values % _ROUNDED_HEIGHT).any():
                rounded = UnreadFile(source.name, "has rounded heights; export it without formatting")
                if values.any() and rounded not in self.skipped:
                    self.skipped.append(rounded)
                continue
            samples = list(zip(series.times.tolist(), values.tolist(), strict=True))
            is_rate = series.unit == "requests/s"
            result.append({"metric": labels, "values": samples, "source": series, PER_SECOND_FIELD: is_rate})
        names = {entry["metric"]["__name__"] for entry in result}
        if names and not any(name == "ALERTS" or identify_metric(name).system for name in names):
            self.skipped.append(UnreadFile(source.name, UNKNOWN_METRIC))
        for entry in drop_stale_seals(result):
            lacks = "" if entry["source"].local_zone is None else "zone"
            for record in PrometheusParser().parse_item(entry) or ():
                timestamp = record.timestamp and record.timestamp._replace(lacks=lacks)
                yield _find_rows(record._replace(timestamp=timestamp), entry["source"])

    def _convert_series(self, file: str, series: Series) -> Series:
        """Convert local times in the order of their rows, which tells the two passes of a repeated hour apart."""
        import numpy as np

        if series.local_zone is None:
            return series
        by_row = np.argsort(series.sample_lines)
        times = np.array(self._convert(file, series.times[by_row].tolist(), series.local_zone))
        by_time = np.argsort(times, kind="stable")
        lines = np.array(series.sample_lines)[by_row][by_time].tolist()
        return replace(
            series, times=times[by_time], values=series.values[by_row][by_time], sample_lines=lines
        )


def are_zones_outdated(applied: Mapping[str, str], stated: Mapping[str, str], files: Iterable[str]) -> bool:
    """Return whether files must be read again, because the stated zones are not those that were applied."""
    changed = {name for name in {*applied, *stated} if applied.get(name) != stated.get(name)}
    if changed == {TABLES}:
        return any(file.lower().endswith(TABLE_SUFFIXES) for file in files)
    return bool(changed)


def _get_known_zone(text: str) -> str:
    """Return the text in the brackets of a time column's header if it is a zone, as in ``Time (UTC)``."""
    try:
        parse_written_zone(text, "")
    except ValueError:
        return ""
    return text


def parse_notes_file(source: EvidenceFile) -> ParsedFile:
    """Return the entries of notes or of a chat as records without a time, because they prove no fault."""
    data = source.path.read_bytes()
    entries = list_entries(data.decode(errors="replace"))
    notes = [(entry.line, LogRecord(entry.text, level="info", kind="note")) for entry in entries]
    return _locate(source, data, NOTES_FORMAT, notes)


def _locate(
    source: EvidenceFile, data: bytes, form: str, records: Sequence[tuple[int, LogRecord]]
) -> ParsedFile:
    """Return a file with records, each given with its line."""
    lines = data.removesuffix(b"\n").split(b"\n")
    offsets = [0, *accumulate(len(line) + 1 for line in lines)]
    counts = LineCounts(len(lines), blank=sum(not line.strip() for line in lines))
    if records:
        counts.rows, counts.formats = counts.lines - counts.blank, {form}
    else:
        counts.not_understood = counts.lines - counts.blank
    numbered = ((min(max(line, 1), len(lines)), record) for line, record in records)
    located = (
        LocatedRecord(record, (), form, line, 1, offsets[line - 1], len(lines[line - 1]), form=OBJECT)
        for line, record in numbered
    )
    return ParsedFile(source, located, counts)


def _find_rows(record: LogRecord, series: Series) -> tuple[int, LogRecord]:
    """Return the line of a record's first sample, and the record with the lines of its later ones."""
    if record.timestamp is None or not series.sample_lines:
        return series.line, record
    time = record.timestamp.seconds
    later_times = (time + offset_s for offset_s in record.fields.get("offsets_s", [0.0]))
    times = [time - _ROUNDING_S for time in (time - record.duration_s, *later_times)]
    indexes = series.times.searchsorted(times).clip(max=len(series.times) - 1)
    first, *later = (series.sample_lines[index] for index in indexes.tolist())
    return first, record._replace(fields={**record.fields, "sample_lines": later})


def _identify_series(series: Series, title: str) -> dict[str, str]:
    """Return the labels of a series, with its metric.

    A legend can have only a pod's name. Grafana names the file after the panel, so `title` may name the metric.
    """
    name = re.sub(r"^(?:sum|max)\b.*?\(\s*([\w:]+)\s*\)(?: by .*)?$", r"\1", series.name)
    labels = {"__name__": name, **{key.lower(): value for key, value in series.labels.items()}}
    # A panel or a spreadsheet can turn the name of a metric into a title.
    if identify_metric(metric_name := "_".join(name.lower().split())).system:
        return labels | {"__name__": metric_name}
    if "alertname" in labels and not name.startswith("ALERTS"):
        return labels | {"__name__": "ALERTS"}
    if _STATUS_PATTERN.fullmatch(name):
        return labels
    words = re.findall(r"\w[\w:.-]*", name)
    known = [word for word in words if identify_metric(word).system]
    others = [word for word in words if word not in known]
    if not known and len(others) <= 1:
        known = [word for word in re.findall(r"[\w:]+", title) if identify_metric(word).system]
        roles = [role for role in CHAINS if role in str(series) and _HEIGHT_TITLE_PATTERN.search(title)]
        known += [
            metric.name for metric in load_metrics() if metric.system in roles and metric.quantity == "height"
        ]
    if not known or len(others) > 1:
        return labels
    return {**dict.fromkeys(("pod",) * len(others), "".join(others)), **labels, "__name__": known[0]}
