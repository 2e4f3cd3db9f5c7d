"""Treat the rate of each repeated log message, and each of its numeric fields, as a series."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import shorten_text
from meshlab.incident.graph.logs import ERROR_LEVELS, LogIndex, ProgramLog
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.shifts import (
    MIN_SHIFT_S,
    Quantity,
    Shift,
    apply_unit,
    compute_rate,
    describe_shift,
    find_shifts,
    is_counting,
    select_finite,
)
from meshlab.incident.series.fields import extract_fields
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.templates import LogTemplate

if TYPE_CHECKING:
    import numpy as np

MIN_LINES = 10
SAMPLED_LINES, LAST_LINES = 48, 16
"""Fields are read from this many evenly spaced lines of a message, and from its last ones."""
MAX_BINS = 500
MAX_COLLECTION_S = 60.0
"""The logs of one capture can be saved this far apart."""
IDENTIFYING_WORDS = 5
"""Templates that start with the same words are one message, which can have optional fields."""
_PROGRESS = Quantity("progress", (-1,), factor=5.0)
_SURGE = Quantity(directions=(1,), factor=10.0)
_FIELD = Quantity(factor=5.0)
"""Single lines vary more than the averages in metrics."""
_HTTP_STATUS = Quantity("quality", (1,), factor=1.5, min_level=399)
_WORD_PATTERN = lazy_regex(r"[^\W\d]+")
_TEMPORARY_PATTERN = lazy_regex(
    r"wait|retry|fail|error|unable|refused|\bnot?\b|loading|syncing|generating|indexing|replaying|progress|\beta\b",
    re.IGNORECASE,
)
"""Words of messages that are expected to stop."""


@dataclass(frozen=True)
class _MessageSeries:
    """The dated lines of one message in one log, in time order."""

    template: LogTemplate
    log: ProgramLog
    times: np.ndarray
    lines: np.ndarray

    @property
    def title(self) -> str:
        words = re.sub(r"\S*<\*>\S*", "", self.template.text).split()
        return '"' + shorten_text(" ".join(words[:8]), 80) + '"'

    @cached_property
    def sample(self) -> dict[str, float]:
        """The times of the lines whose fields are read, by ``file:line``."""
        count = len(self.lines)
        indexes = {*range(0, count, math.ceil(count / SAMPLED_LINES)), *range(count)[-LAST_LINES:]}
        return {f"{self.log.file}:{self.lines[index]}": float(self.times[index]) for index in sorted(indexes)}


def find_log_shifts(
    templates: Sequence[LogTemplate], logs: LogIndex, captured_at: float
) -> Iterator[EvidenceRow]:
    """Yield a row for each shift of a message's rate or of one of its fields."""
    by_log = group_by(
        (one for one in templates if one.program != "prometheus" and math.isfinite(one.times[-1])),
        lambda one: logs.find(f"{one.file}:{one.lines[-1]}") or one.file,
    )
    messages = []
    for source, own_templates in by_log.items():
        log = ProgramLog(source, None) if isinstance(source, str) else source
        end = max(float(template.times[-1]) for template in own_templates)
        # The silence of a running pod is evidence too. Any other log may have been saved earlier.
        if log.owner and log.owner.kind == "Pod" and log.owner.health.state == "up":
            end = captured_at if captured_at - end > MAX_COLLECTION_S else end
        for message in _group_messages(log, own_templates):
            # An error is reported as such, and its numbers are mostly the delays between retries.
            if message.template.level in ERROR_LEVELS:
                continue
            messages.append(message)
            for shift in () if log.exited else _compare_rate(message, end):
                yield _build_row(message, shift, _find_replacement(shift, own_templates))
    texts = logs.read_lines([place for message in messages for place in message.sample])
    for message in messages:
        yield from (_build_row(message, shift) for shift in _compare_fields(message, texts))


def _group_messages(log: ProgramLog, templates: Sequence[LogTemplate]) -> Iterator[_MessageSeries]:
    import numpy as np

    def identify(template: LogTemplate) -> tuple[str, ...]:
        return template.level, template.component, *_WORD_PATTERN.findall(template.text)[:IDENTIFYING_WORDS]

    for group in group_by(templates, identify).values():
        if sum(len(template.lines) for template in group) < MIN_LINES:
            continue
        times = np.concatenate([template.times for template in group])
        lines = np.concatenate([template.lines for template in group])
        times, lines = select_finite(times[lines >= log.first_line], lines[lines >= log.first_line])
        if len(times) >= MIN_LINES and times[-1] - times[0] >= MIN_SHIFT_S:
            yield _MessageSeries(group[0], log, times, lines)


def _compare_rate(message: _MessageSeries, end: float) -> Iterator[Shift]:
    """Yield a lasting change in the rate of a regular message. `episodes.baseline` covers warnings and errors."""
    import numpy as np

    if message.template.level not in ("info", "notice"):
        return
    times = message.times
    span_s = end - times[0]
    mean_interval_s = (times[-1] - times[0]) / (len(times) - 1)
    early_interval_s = float(np.diff(times[:MIN_LINES]).max())
    width_s = max(2 * mean_interval_s, 2 * early_interval_s, span_s / MAX_BINS, MIN_SHIFT_S / 4)
    edges = end - width_s * np.arange(span_s // width_s, -1, -1)
    rates = np.diff(np.searchsorted(times, edges, side="right")) * 60 / width_s
    for quantity in (_SURGE,) if _TEMPORARY_PATTERN.search(message.template.text) else (_SURGE, _PROGRESS):
        for shift in find_shifts(f"the rate of {message.title}", edges[:-1], rates, quantity, "a minute"):
            is_regular = rates[edges[:-1] < shift["start"]].all()
            if shift["ongoing"] and is_regular:
                shift["start"] = min(shift["start"], float(times[-1]))
                shift["end"] = end
                yield shift


def _compare_fields(message: _MessageSeries, texts: Mapping[str, str]) -> Iterator[Shift]:
    import numpy as np

    samples = defaultdict(list)
    for place, time in message.sample.items():
        for field, value in extract_fields(texts.get(place, "")).items():
            samples[field].append((time, value))
    for (name, unit), points in samples.items():
        if len(points) < MIN_LINES:
            continue
        times, values = select_finite(*np.array(points).T)
        series = f"{name if len(name) > 2 else 'the value'} in {message.title}"
        if unit != "seconds" and is_counting(values):
            shifts = find_shifts(
                f"the growth of {series}", *compute_rate(times, values), _PROGRESS, "a second"
            )
        elif unit == "seconds" and np.allclose(np.diff(values), np.diff(times), rtol=0.1):
            continue  # the time since a task began
        else:
            quantity = _HTTP_STATUS if name in ("status", "status_code") else apply_unit(_FIELD, unit)
            shifts = find_shifts(series, times, values, quantity, unit)
        yield from (
            one for one in shifts if one["ongoing"] or one["quantity"] == "quality" or unit == "seconds"
        )


def _find_replacement(shift: Shift, templates: Sequence[LogTemplate]) -> str:
    """Return the most frequent message that first appeared when a regular one stopped, or an empty string."""
    new = [template for template in templates if template.times[0] >= shift["start"]]
    if shift["quantity"] != "progress" or not new:
        return ""
    best = max(new, key=lambda template: (template.level != "info", len(template.lines)))
    return shorten_text(best.example, 200)


def _build_row(message: _MessageSeries, shift: Shift, replacement: str = "") -> EvidenceRow:
    """Return a row that cites the message's last line within a shift."""
    template = message.template
    owner = message.log.owner
    keys: dict[str, object] = {"shift": shift, "replacement": replacement}
    component = template.component or PurePosixPath(template.file).stem
    if owner and owner.kind != "TalosService":
        component = owner.name
        keys |= {"namespace": owner.namespace, "pod": owner.name if owner.kind == "Pod" else ""}
    return EvidenceRow(
        shift["start"],
        shift["start"],
        "",
        component,
        "sample",
        describe_shift(shift),
        template.file,
        int(message.lines[message.times <= shift["end"]][-1]),
        actor=template.program,
        keys=keys,
        took=shift["end"] - shift["start"],
    )
