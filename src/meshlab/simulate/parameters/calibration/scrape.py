"""Parse a server's metrics in the Prometheus text format, and subtract one scrape from another.

Counters and histograms accumulate from the server's start, so the difference of two scrapes covers the time
between them. A decreasing counter or a changed start time reveals a restart.
"""

import datetime
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.parsing import read_text
from meshlab.simulate.parameters.calibration.histogram import Histogram

Labels = frozenset[tuple[str, str]]
_SCRAPED_AT_PATTERN = re.compile(r"^#\s*scraped at:?\s*([0-9.eE+]+)\s*$", re.MULTILINE)
_START_TIME_METRIC = "process_start_time_seconds"


@dataclass(frozen=True)
class Scrape:
    """The samples of one scrape of the server on ``machine``.

    ``values`` and ``lines`` map each sample's name and labels to its value and line number. ``scraped_at`` is a
    Unix time, from a ``# scraped at: 1764000000`` line or the file's modification time. In a difference of two
    scrapes, ``since`` is the time of the earlier one.
    """

    file: str
    scraped_at: float
    values: Mapping[tuple[str, Labels], float] = field(repr=False)
    lines: Mapping[tuple[str, Labels], int] = field(repr=False)
    machine: str = ""
    since: float = math.nan

    @property
    def date(self) -> str:
        return datetime.datetime.fromtimestamp(self.scraped_at, datetime.UTC).date().isoformat()

    @property
    def exposure(self) -> float:
        """The seconds since the server's start or the earlier scrape; NaN if unknown."""
        start = self.since if math.isfinite(self.since) else self.get_value(_START_TIME_METRIC)
        return self.scraped_at - start

    @property
    def server(self) -> str:
        """The etcd member ID in hex, or "" if the scrape lacks it."""
        for (name, labels), _ in self.values.items():
            if name == "etcd_server_id":
                return dict(labels).get("server_id", "")
        return ""

    def get_value(self, name: str) -> float:
        """Return the value of an unlabelled sample, or NaN if it is missing."""
        return self.values.get((name, frozenset()), math.nan)

    def find_line(self, name: str, labels: Labels = frozenset()) -> int:
        """Return the first line number of a metric with these labels, or 0 if it is missing."""
        matches = [
            line
            for (metric, sample_labels), line in self.lines.items()
            if metric.startswith(name) and labels <= sample_labels
        ]
        return min(matches, default=0)

    def extract_histograms(self, name: str) -> dict[Labels, Histogram]:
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
            labels: self._build_histogram(name, labels, sorted(series_buckets))
            for labels, series_buckets in sorted(buckets.items(), key=lambda item: sorted(item[0]))
        }

    def _build_histogram(self, name: str, labels: Labels, buckets: list[tuple[float, float]]) -> Histogram:
        line = self.find_line(name, labels)
        if buckets[-1][0] != math.inf:
            raise InputError.single(
                self.file, f"the histogram {name} has no +Inf bucket", "save the full /metrics output", line
            )
        previous = 0.0
        counts = []
        for upper, value in buckets:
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
        return Histogram((0.0, *(upper for upper, _ in buckets)), tuple(counts), total)

    def subtract(self, earlier: Scrape) -> Scrape:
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
                self.find_line("etcd_server_id"),
            )
        if self.get_value(_START_TIME_METRIC) != earlier.get_value(_START_TIME_METRIC) and math.isfinite(
            self.get_value(_START_TIME_METRIC)
        ):
            raise InputError.single(
                self.file,
                f"the server was restarted after {earlier.file} was scraped (its start time changed)",
                "use each scrape separately, or two with no restart between them",
                self.find_line(_START_TIME_METRIC),
            )
        if self.scraped_at < earlier.scraped_at:
            raise InputError.single(
                self.file,
                f"scrapes are out of order: this one was taken {earlier.scraped_at - self.scraped_at:.3g} s before "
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
            f"{self.file} minus {earlier.file}",
            self.scraped_at,
            values,
            self.lines,
            self.machine,
            earlier.scraped_at,
        )


def read_scrape(path: Path, machine: str = "") -> Scrape:
    """Read a scrape from a file; see `parse_scrape`."""
    text = read_text(path)
    modified_at = path.stat().st_mtime
    return parse_scrape(text, str(path), modified_at, machine)


def parse_scrape(text: str, file: str, scraped_at: float, machine: str = "") -> Scrape:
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
    match = _SCRAPED_AT_PATTERN.search(text)
    if match:
        scraped_at = float(match.group(1))
    values, lines = _parse_samples(text, file)
    scrape = Scrape(file, scraped_at, values, lines, machine)
    started_at = scrape.get_value(_START_TIME_METRIC)
    if started_at > scraped_at + 1.0:
        raise InputError.single(
            file,
            f"the server's start time is {started_at - scraped_at:.3g} s after the scrape was taken",
            "the clocks differ; set the scrape time with a line `# scraped at: <Unix time>`",
            scrape.find_line(_START_TIME_METRIC),
        )
    return scrape


def _parse_samples(
    text: str, file: str
) -> tuple[dict[tuple[str, Labels], float], dict[tuple[str, Labels], int]]:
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
