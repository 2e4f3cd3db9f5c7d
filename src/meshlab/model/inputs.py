"""Measurements and tables that a topology carries into the analyses without being part of its spec."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.distribution import Distribution

if TYPE_CHECKING:
    from meshlab.base.parsing.table import CsvTable

ParameterValues = tuple[tuple[str, Distribution], ...]
"""Model parameters that differ from the bundled ones, by name."""


@dataclass(frozen=True)
class Trend:
    """The peaks of a series: their `level` at the Unix time `end`, and their `slope` per day.

    The margins are half-widths of 90 % intervals. `pattern` is ``steady``, ``weekly``, ``sawtooth``, ``irregular``
    (no plausible fit), ``too-short`` or ``current`` (a single sample); the last three have no slope. There is one peak
    per `window_days`, and `steps` one-off jumps were not counted as growth.
    """

    end: float
    history_days: float
    level: float
    slope: float = 0.0
    level_margin: float = 0.0
    slope_margin: float = 0.0
    pattern: str = "steady"
    window_days: float = 1.0
    steps: int = 0

    @property
    def fitted(self) -> bool:
        """Whether growth could be estimated from the history."""
        return self.pattern not in ("irregular", "too-short", "current")

    def interval(self, days: float) -> tuple[float, float, float]:
        """Return the 5th, 50th and 95th percentile of the peak, `days` after `end`."""
        mid = self.level + self.slope * days
        margin = self.level_margin + self.slope_margin * days
        return max(mid - margin, 0.0), max(mid, 0.0), max(mid + margin, 0.0)


@dataclass(frozen=True)
class ContainerUse:
    """The highest value and the highest 95th percentile of one container in any pod, over `history_days`."""

    name: str
    maximum: float
    p95: float
    history_days: float


@dataclass(frozen=True)
class Measurement:
    """The use of ``cores``, ``memory`` or ``storage`` by one component, in cores or bytes.

    `part` names a volume or mount point, and `claim` a PersistentVolumeClaim. A workload's CPU and memory are totals
    over its pods, except for `peak`: the highest value of one pod in the last week. `limit` is the last measured
    capacity (0: not measured), and `stated_limit` that of the spec when the series was read.
    `times` and `values` are the history, thinned for plotting.
    """

    subject: str
    resource: str
    part: str
    claim: str
    trend: Trend
    peak: float
    limit: float
    stated_limit: float
    in_spec: bool
    """Whether `subject` was a component of the spec when the series was read."""
    source: str
    times: tuple[float, ...] = field(default=(), repr=False, compare=False)
    values: tuple[float, ...] = field(default=(), repr=False, compare=False)
    spec_machines: frozenset[str] = field(default=frozenset(), repr=False, compare=False)
    """The machines of the spec when the series was read. Any other machine was added later."""
    pod_maximum: float = 0.0
    pod_p95: float = 0.0
    """The highest value and the highest 95th percentile of any one pod, over the whole history."""
    is_pod_mean: bool = False
    """Whether the series was a workload's total, so that the figures per pod are means."""
    is_synthetic: bool = False
    containers: tuple[ContainerUse, ...] = ()
    """Empty if the series name no containers."""
    pod_count: int = 0
    """The most pods that ran at once, apart from rollouts; 0 if the series name no pods."""
    pod_trend: Trend | None = None
    """The trend of the mean pod, if the number of pods changed."""
    shows_bursts: bool = False
    """Whether the percentiles come from samples of five minutes or less."""
    trough: float = 0.0
    measured_pods: int = 0
    """The last week's low of CPU use, and the number of pods that it is the total of; 0 with under a day of history."""
    columns: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The names of the series that it was read from."""

    @property
    def key(self) -> tuple[str, ...]:
        """What is measured."""
        return self.subject, self.resource, self.part, self.claim


@dataclass(frozen=True)
class Outcome:
    """What the users of a chain got over some `days`, while it ran on these `machines`.

    For the `quantity` ``errors``, `value` is the share of all requests that failed. For ``p99``, it is in milliseconds,
    at the busiest times, which had `rate` requests per second (0: not measured). `median` is that of all samples.
    """

    subject: str
    quantity: str
    value: float
    median: float
    days: float
    rate: float
    machines: tuple[str, ...]


@dataclass(frozen=True, repr=False)
class SpecFile:
    """A spec file, with the text that it had when a design was loaded from it or saved to it."""

    path: Path
    text: str

    def is_at(self, path: Path) -> bool:
        """Return whether `path` leads to this file."""
        return os.path.realpath(path) == os.path.realpath(self.path)


@dataclass(frozen=True)
class Inputs:
    """The user's tables by kind, measured usage, notes on the series that were not used, and own parameters."""

    tables: tuple[tuple[str, CsvTable], ...] = ()
    measurements: tuple[Measurement, ...] = ()
    notes: tuple[str, ...] = ()
    parameters: ParameterValues = ()
    batches: tuple[Any, ...] = field(default=(), repr=False, compare=False)
    """The series behind the measurements, as `meshlab.capacity.usage.batches.UsageBatch`."""
    spec_file: SpecFile | None = field(default=None, repr=False, compare=False)
    """The user's file that the design was loaded from."""
    saved_files: tuple[SpecFile, ...] = field(default=(), repr=False, compare=False)
    """The last save to each file, by this design or by an ancestor before this one was derived from it."""
    renames: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    """The loaded name and the current name of each renamed component, whose comments follow it."""
    day: date | None = None
    """The date that decides which forks are past; None for today. See `meshlab.model.health.forks`."""
    rates: tuple[Measurement, ...] = field(default=(), repr=False, compare=False)
    """The history of ``requests``, ``writes`` and ``traffic``, per second. Analyses read the rows of `tables`."""
    outcomes: tuple[Outcome, ...] = ()
