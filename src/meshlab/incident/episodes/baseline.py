"""The baseline of normal messages in each log, and the bursts of unusual ones."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.store.spans import LogSpan
from meshlab.incident.store.templates import LogTemplate

if TYPE_CHECKING:
    import numpy as np

GAP_S = BURST_GAP_S
CHRONIC_BURSTS, CHRONIC_S = 4, 7200.0
"""A message is chronic if it comes in this many bursts over this long, or has filled its log for this long."""
SURGE_FACTOR, SURGE_LINES = 5.0, 10
"""A chronic message surges when `GAP_S` holds this multiple of its usual count, and at least this many lines."""
LEVELS = {"warning": 0.0, "error": 2.0, "critical": 4.0}
"""The score of an anomaly by log level."""
_REASONS = {"new": 2.0, "recurring": 1.0, "surging": 0.5, "node-specific": -1.0, "background": -4.0}


@dataclass(frozen=True, eq=False)
class Burst:
    """Consecutive lines of one message template. Times are Unix seconds, and NaN without timestamps.

    `reason` is new, recurring, surging, node-specific or background. A higher `score` is more unusual.
    """

    template: LogTemplate
    start: float
    last: float
    count: int
    line: int
    reason: str
    score: float = 0.0

    @property
    def place(self) -> str:
        return f"{self.template.file}:{self.line}"

    @property
    def unusual(self) -> bool:
        return self.reason in ("new", "recurring", "surging")

    @property
    def fatal(self) -> bool:
        """Whether this is a fatal error or a kernel error. Both are rare on a healthy node."""
        level = self.template.level
        return level == "critical" or (level == "error" and self.template.program == "kernel")


class Baseline:
    """An index of message templates over the whole of every log.

    Parameters
    ----------
    harmless
        Whether a message (text, program) is known to be harmless.
    """

    def __init__(
        self,
        templates: Sequence[LogTemplate],
        spans: Mapping[str, LogSpan],
        harmless: Callable[[str, str], bool],
    ) -> None:
        self.spans = spans
        self._templates_by_file: dict[str, list[LogTemplate]] = defaultdict(list)
        self._line_indexes: dict[str, tuple[np.ndarray, np.ndarray, np.ndarray]] = {}
        self._files_by_program: dict[str, set[str]] = defaultdict(set)
        self._files_by_template: dict[object, set[str]] = defaultdict(set)
        self._cache: dict[int, list[Burst]] = {}
        self._last_times: dict[tuple[str, str], float] = {}
        for template in templates:
            if (last := float(template.times[-1])) > self.last_logged(template.component, template.program):
                self._last_times[template.component, template.program] = last
            self._templates_by_file[template.file].append(template)
            self._files_by_program[template.program].add(template.file)
            self._files_by_template[template.id].add(template.file)
        anomalies = (
            template
            for template in templates
            if template.level in LEVELS and not harmless(template.example, template.program)
        )
        self.bursts = self._score([burst for template in anomalies for burst in self._get_bursts(template)])

    def locate(self, place: str) -> tuple[LogTemplate | None, float]:
        """Return the template and time of a ``file:line``, or None and NaN."""
        import numpy as np

        file, _, line = place.rpartition(":")
        if file not in self._templates_by_file or not line.isdecimal():
            return None, math.nan
        templates = self._templates_by_file[file]
        if file not in self._line_indexes:
            lines = np.concatenate([template.lines for template in templates])
            owners = np.repeat(np.arange(len(templates)), [len(template.lines) for template in templates])
            order = np.argsort(lines, kind="stable")
            times = np.concatenate([template.times for template in templates])
            self._line_indexes[file] = lines[order], owners[order], times[order]
        lines, owners, times = self._line_indexes[file]
        index = int(np.searchsorted(lines, int(line)))
        if index == len(lines) or lines[index] != int(line):
            return None, math.nan
        return templates[owners[index]], float(times[index])

    def is_routine(self, template: LogTemplate, start: float, last: float) -> bool:
        """Return whether a message is chronic and at its usual rate between two times."""
        bursts = self._get_bursts(template)
        surging = any(
            burst.start <= last + 1 and start - 1 <= burst.last for burst in bursts if burst.unusual
        )
        return not bursts[0].unusual and not surging

    def continues_until(self, place: str, time: float) -> float:
        """Return until when the message at a ``file:line`` keeps being logged after `time`."""
        template, _ = self.locate(place)
        for later in sorted(template.times[template.times > time]) if template else ():
            if later - time > GAP_S:
                break
            time = float(later)
        return time

    def last_logged(self, node: str, program: str) -> float:
        """Return when a program on a node last wrote to any log, or minus infinity."""
        return self._last_times.get((node, program), -math.inf)

    def span(self, file: str) -> tuple[float, float]:
        """Return the times of a log's first and last line, or NaN."""
        span = self.spans.get(file)
        return (span.first, span.last) if span else (math.nan, math.nan)

    def _get_bursts(self, template: LogTemplate) -> list[Burst]:
        if id(template) not in self._cache:
            self._cache[id(template)] = list(self._split(template))
        return self._cache[id(template)]

    def _split(self, template: LogTemplate) -> Iterator[Burst]:
        import numpy as np

        dated = np.flatnonzero(np.isfinite(template.times))
        if not len(dated):
            yield Burst(template, math.nan, math.nan, len(template.lines), int(template.lines[0]), "new")
            return
        dated = dated[np.argsort(template.times[dated], kind="stable")]
        times = template.times[dated]
        lines = template.lines[dated]
        starts = times
        if template.first_times:
            starts = np.array(
                list(map(template.first_times.get, lines.tolist(), times.tolist(), strict=True))
            )

        def build_burst(run: np.ndarray, reason: str) -> Burst:
            start = float(starts[run].min())
            last = float(times[run[-1]])
            return Burst(template, start, last, len(run), int(lines[run[0]]), reason)

        def split_runs(indexes: np.ndarray) -> list[np.ndarray]:
            pauses_s = starts[indexes[1:]] - times[indexes[:-1]]
            return np.split(indexes, np.flatnonzero(pauses_s > GAP_S) + 1)

        all_indexes = np.arange(len(times))
        runs = split_runs(all_indexes)
        fills_log = (
            times[0] - self.span(template.file)[0] < GAP_S and times[runs[0][-1]] - times[0] > CHRONIC_S
        )
        if not fills_log and (len(runs) < CHRONIC_BURSTS or times[-1] - times[0] < CHRONIC_S):
            yield from (build_burst(run, "recurring" if number else "new") for number, run in enumerate(runs))
            return
        yield build_burst(
            all_indexes, "node-specific" if self._differs_from_peers(template) else "background"
        )
        _, slots, counts = np.unique((times - times[0]) // GAP_S, return_inverse=True, return_counts=True)
        usual_count = np.sort(counts)[(len(counts) - 1) * 3 // 4]
        surge_indexes = np.flatnonzero(counts[slots] >= max(SURGE_LINES, SURGE_FACTOR * usual_count))
        if len(surge_indexes):
            yield from (build_burst(run, "surging") for run in split_runs(surge_indexes))

    def _differs_from_peers(self, template: LogTemplate) -> bool:
        """Return whether the same program has logs on two other nodes, and neither contains the message."""
        if not template.program or len(self._files_by_template[template.id]) > 1:
            return False
        nodes = {
            self._templates_by_file[file][0].component for file in self._files_by_program[template.program]
        }
        return len(nodes - {self._templates_by_file[template.file][0].component}) >= 2

    def _score(self, bursts: Sequence[Burst]) -> list[Burst]:
        """Score bursts, best first. A log that produces new errors all day makes one more less surprising."""
        noisy_slots: dict[tuple[str, str], set[float]] = defaultdict(set)
        for burst in bursts:
            if burst.unusual and math.isfinite(burst.start):
                noisy_slots[burst.template.file, burst.template.program].add(burst.start // GAP_S)

        def score(burst: Burst) -> float:
            noise = math.log(max(len(noisy_slots[burst.template.file, burst.template.program]), 2) / 2)
            level = LEVELS["critical" if burst.fatal else burst.template.level]
            peers = 0.5 * (burst.unusual and self._differs_from_peers(burst.template))
            return level + _REASONS[burst.reason] + min(math.log10(burst.count), 1.0) + peers - noise

        scored = [replace(burst, score=score(burst)) for burst in bursts]
        return sorted(scored, key=lambda burst: (-burst.score, burst.template.file, burst.line))
