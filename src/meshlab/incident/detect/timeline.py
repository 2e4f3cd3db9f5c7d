"""Findings and rows as a timeline: what is known of each part, and nothing where nothing is."""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import reduce

from meshlab.incident.detect.bursts import grouped
from meshlab.incident.detect.interface import Finding, Moment
from meshlab.incident.store.rows import Row, events
from meshlab.model import Event, Interval, Timeline
from meshlab.model.states import worse


def timeline(rows: Sequence[Row], findings: Sequence[Finding], watch: Timeline | None = None) -> Timeline:
    """Gives the observed timeline of evidence.

    Where nothing was found of a component the timeline is silent: not seen is not known, neither up nor down. A finding
    whose end the evidence does not show lasts until its end.

    Parameters
    ----------
    watch
        What somebody saw who asked all the time. It gives the zero and the end, and the states between them; lines
        give those before. Without one the zero is the earliest thing that has a time.
    """
    found = [one for one in findings if one.start[0] > -math.inf]
    undated = tuple(one.text for one in findings if one.start[0] == -math.inf)
    if watch is None:
        dated = [row for row in rows if row.dated]
        begins = [row.t_lo for row in dated] + [one.start[0] for one in found]
        ends = [row.t_hi for row in dated] + [(one.end or one.start)[1] for one in found]
        first, last = (min(begins), max(ends)) if begins else (0.0, 0.0)
        known = Timeline("observed", last - first, epoch=first)
        until = last - first
    else:
        known = watch
        until = 0.0
    epoch = known.epoch or 0.0
    told = (*events(rows, epoch), *(_event(one, epoch) for one in found))
    return replace(
        known,
        intervals=(*known.intervals, *_intervals(found, epoch, until)),
        events=(*known.events, *(one for one in told if watch is None or one.span[0] <= known.horizon)),
        notes=(*known.notes, *undated),
    )


def _event(one: Finding, epoch: float) -> Event:
    unsure = _unsure(one.start)
    return Event(sum(one.start) / 2 - epoch, one.component, one.text, one.kind, one.proof, unsure, unsure)


def _unsure(moment: Moment | None) -> float:
    return (moment[1] - moment[0]) / 2 if moment else 0.0


def _intervals(findings: Iterable[Finding], epoch: float, horizon: float) -> list[Interval]:
    """Gives the stretches in which a component was in a state: the worst that was found, with its reasons.

    A stretch is cut when its reasons change, not only when its state does: a second loss must not hide behind the
    first.
    """
    of: dict[str, list[tuple[float, float, Finding]]] = defaultdict(list)
    for one in findings:
        if one.state is not None:
            start = sum(one.start) / 2 - epoch
            end = sum(one.end) / 2 - epoch if one.end else horizon
            if start <= horizon:
                of[one.component].append((start, max(start, min(end, horizon)), one))
    made = []
    for component, spans in of.items():
        cuts = sorted({time for start, end, _ in spans for time in (start, end)})
        starting = grouped(spans, lambda one: one[0])
        active: list[tuple[float, float, Finding]] = []
        for start, end in itertools.pairwise(cuts):
            active = [one for one in (*active, *starting[start]) if end <= one[1]]
            if not (there := [one for _, _, one in active]):
                continue
            state = reduce(worse, (one.state for one in there if one.state))
            unsure = max(_unsure(one.start) for one in there), max(_unsure(one.end) for one in there)
            proof = tuple(dict.fromkeys(line for one in there for line in one.proof))
            cause = "; ".join(dict.fromkeys(one.text for one in there))
            made.append(Interval(component, state, start, end, cause, proof, *unsure))
    return made
