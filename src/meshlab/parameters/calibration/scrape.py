"""Parse a server's metrics in the Prometheus text format, and subtract one scrape from another.

Counters and histograms accumulate from the server's start, so the difference of two scrapes covers the time
between them. A decreasing counter or a changed start time reveals a restart.
"""

from __future__ import annotations

import datetime
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.model.errors import InputError
from meshlab.model.parsing import read_text
from meshlab.parameters.calibration.histogram import Histogram

Labels = frozenset[tuple[str, str]]
_TAKEN = re.compile(r"^#\s*scraped at:?\s*([0-9.eE+]+)\s*$", re.MULTILINE)
_STARTED = "process_start_time_seconds"


@dataclass(frozen=True)
class Scrape:
    """The samples of one scrape of the server on ``machine``.

    ``values`` and ``lines`` map each sample's name and labels to its value and line number. ``scraped_at`` is a
    Unix time, from a ``# scraped at: 1764000000`` line or the file's modification time. In a difference of two
    scrapes, ``since`` is the time of the earlier one.
    """

    file: str
    taken: float
    values: Mapping[tuple[str, Labels], float] = field(repr=False)
    lines: Mapping[tuple[str, Labels], int] = field(repr=False)
    machine: str = ""
    since: float = math.nan

    @property
    def date(self) -> str:
        return datetime.datetime.fromtimestamp(self.taken, datetime.UTC).date().isoformat()

    @property
    def exposure(self) -> float:
        """The seconds since the server's start or the earlier scrape; NaN if unknown."""
        start = self.since if math.isfinite(self.since) else self.value(_STARTED)
        return self.taken - start

    @property
    def server(self) -> str:
        """The etcd member ID in hex, or "" if the scrape lacks it."""
        for (name, labels), _ in self.values.items():
            if name == "etcd_server_id":
                return dict(labels).get("server_id", "")
        return ""

    def value(self, name: str) -> float:
        """Return the value of an unlabelled sample, or NaN if it is missing."""
        return self.values.get((name, frozenset()), math.nan)

    def line(self, name: str, labels: Labels = frozenset()) -> int:
        """Return the first line number of a metric with these labels, or 0 if it is missing."""
        matches = [
            line
            for (metric, sample_labels), line in self.lines.items()
            if metric.startswith(name) and labels <= sample_labels
        ]
        return min(matches, default=0)

    def histograms(self, name: str) -> dict[Labels, Histogram]:
        """Return a metric's histograms, keyed by their labels without ``le``.

        Raises
        ------
        InputError
            Cumulative counts decrease, or the +Inf bucket is missing.
        """
        buckets: dict[Labels, list[tuple[float, float]]] = {}
        for (sample, labels), value in self.values.items():
            if sample == f"{name}_bucket":
                upper = float(dict(labels)["le"])
                series_labels = frozenset(pair for pair in labels if pair[0] != "le")
                buckets.setdefault(series_labels, []).append((upper, value))
        return {
            labels: self._histogram(name, labels, sorted(series_buckets))
            for labels, series_buckets in sorted(buckets.items(), key=lambda item: sorted(item[0]))
        }

    def _histogram(self, name: str, labels: Labels, found: list[tuple[float, float]]) -> Histogram:
        line = self.line(name, labels)
        if found[-1][0] != math.inf:
            raise InputError.single(
                self.file, f"the histogram {name} has no +Inf bucket", "save the full /metrics output", line
            )
        previous = 0.0
        counts = []
        for upper, value in found:
            if value < previous - 1e-9 or value != round(value):
                raise InputError.single(
                    self.file,
                    f"the histogram {name} is damaged: bucket le={upper:g} has a cumulative count of {value:g}, the "
                    f"previous bucket {previous:g}",
                    "scrape /metrics again",
                    line,
                )
            counts.append(round(value - previous))
            previous = value
        total = self.values.get((f"{name}_sum", labels), math.nan)
        return Histogram((0.0, *(upper for upper, _ in found)), tuple(counts), total)

    def minus(self, earlier: Scrape) -> Scrape:
        """Return the change since an earlier scrape of the same server.

        Raises
        ------
        InputError
            The scrapes are from different servers, are out of order, or span a restart.
        """
        if self.server != earlier.server:
            raise InputError.single(
                self.file,
                f"server ID {self.server or 'no id'} differs from {earlier.server or 'no id'} in {earlier.file}",
                "both scrapes must come from the same server",
                self.line("etcd_server_id"),
            )
        if self.value(_STARTED) != earlier.value(_STARTED) and math.isfinite(self.value(_STARTED)):
            raise InputError.single(
                self.file,
                f"the server was restarted after {earlier.file} was scraped (its start time changed)",
                "use each scrape separately, or two with no restart between them",
                self.line(_STARTED),
            )
        if self.taken < earlier.taken:
            raise InputError.single(
                self.file,
                f"scrapes are out of order: this one was taken {earlier.taken - self.taken:.3g} s before "
                f"{earlier.file}",
                "pass the earlier scrape first, or correct its time with a line `# scraped at: <Unix time>`",
            )
        values = dict(self.values)
        for key, before in earlier.values.items():
            name = key[0]
            if not name.endswith(("_total", "_bucket", "_sum", "_count")):
                continue
            current = values.get(key)
            if current is None or current < before - 1e-9:
                problem = (
                    "disappeared" if current is None else f"went backwards, from {before:g} to {current:g}"
                )
                raise InputError.single(
                    self.file,
                    f"the counter {name} {problem} since {earlier.file}: the server was restarted in between",
                    "use each scrape separately, or two with no restart between them",
                    self.lines.get(key, 0),
                )
            values[key] = current - before
        return Scrape(
            f"{self.file} minus {earlier.file}", self.taken, values, self.lines, self.machine, earlier.taken
        )


def read_scrape(path: Path, machine: str = "") -> Scrape:
    """Read a scrape from a file; see `parse_scrape`."""
    text = read_text(path)
    modified_at = path.stat().st_mtime
    return parse_scrape(text, str(path), modified_at, machine)


def parse_scrape(text: str, file: str, taken: float, machine: str = "") -> Scrape:
    """Parse metrics in the Prometheus text format.

    Parameters
    ----------
    scraped_at
        The Unix time to use if the text has no ``# scraped at: <Unix time>`` line.

    Raises
    ------
    InputError
        A line is malformed, or the server's start time is later than the scrape.
    """
    match = _TAKEN.search(text)
    if match:
        taken = float(match.group(1))
    values, lines = _samples(text, file)
    scrape = Scrape(file, taken, values, lines, machine)
    started = scrape.value(_STARTED)
    if started > taken + 1.0:
        raise InputError.single(
            file,
            f"the server's start time is {started - taken:.3g} s after the scrape was taken",
            "the clocks differ; set the scrape time with a line `# scraped at: <Unix time>`",
            scrape.line(_STARTED),
        )
    return scrape


def _samples(text: str, file: str) -> tuple[dict[tuple[str, Labels], float], dict[tuple[str, Labels], int]]:
    from prometheus_client.parser import text_string_to_metric_families

    values: dict[tuple[str, Labels], float] = {}
    lines: dict[tuple[str, Labels], int] = {}
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        try:
            samples = [s for family in text_string_to_metric_families(line + "\n") for s in family.samples]
        except (ValueError, IndexError, KeyError) as error:
            raise InputError.single(
                file, f"invalid Prometheus text format: {error}", "scrape /metrics again", number
            ) from None
        for sample in samples:
            key = (sample.name, frozenset(sample.labels.items()))
            if key in values:
                raise InputError.single(file, f"{sample.name} appears twice with the same labels", "", number)
            values[key] = float(sample.value)
            lines[key] = number
    if not values:
        raise InputError.single(file, "the file contains no metrics", "pass the output of /metrics", 1)
    return values, lines
