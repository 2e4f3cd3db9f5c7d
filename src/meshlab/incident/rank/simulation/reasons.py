"""What speaks for a cause and what against it, read off its simulation beside what was seen."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.incident.rank.simulation.likelihood import Seen
from meshlab.incident.rank.simulation.observation_model import SIGNS
from meshlab.incident.rank.simulation.scores import Score
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.model import Interval
from meshlab.model.units import humanize_duration

LIKELY = 0.4
"""A sign is foretold where so many of the replicates expect it."""


@dataclass(frozen=True)
class Reasons:
    """`explains`: trouble that was seen and simulated; `misses`: seen, not simulated; `would_show`: the reverse.

    `told` are the stretches of trouble, seen, in which the simulation has trouble too: component, start, end (s).
    """

    explains: tuple[str, ...]
    misses: tuple[str, ...]
    would_show: tuple[str, ...]
    told: tuple[tuple[str, float, float], ...] = ()

    def tells(self, trouble: Interval) -> bool:
        """Says whether the simulation has a trouble too."""
        return any(
            name == trouble.component and trouble.start < end and start < trouble.end
            for name, start, end in self.told
        )

    def __str__(self) -> str:
        parts = []
        if self.explains:
            parts.append("explains " + "; ".join(self.explains))
        if self.misses:
            parts.append("does not explain " + "; ".join(self.misses))
        if self.would_show:
            parts.append("predicted but not observed: " + "; ".join(self.would_show))
        return ". ".join(parts) or "neither explains nor contradicts any observation"


def reasons(what: Seen, score: Score) -> Reasons:
    """Gives the reasons for and against a hypothesis at its best time."""
    import numpy

    explains: list[str] = []
    misses: list[str] = []
    would_show: list[str] = []
    told: list[tuple[str, float, float]] = []
    foretold = score.foretold
    for row, stretches in enumerate(what.stretches):
        lane = foretold.expected[foretold.rows.index(row)] if row in foretold.rows else None
        for one in stretches:
            words = f"{one.component} {one.state} for {humanize_duration(one.length)}"
            if lane is None:
                misses += [words] if one.sign else []
                continue
            times = numpy.linspace(one.start, one.end, 40) - score.time
            shares = numpy.array([numpy.interp(times, foretold.instants, own) for own in lane.T])
            troubled = shares[0] < 1 - LIKELY
            brief = one.length < 5 * BLIP_S and score.gains[score.best, row] > 0
            if one.sign and (troubled.mean() > LIKELY or brief):
                explains.append(words)
                told.append((one.component, one.start, one.end))
            elif one.sign:
                misses.append(words)
            elif (seconds := one.length * (shares[0] < LIKELY / 2).mean()) > 2 * BLIP_S:
                state = SIGNS[what.sorts[row]][1 + int(shares[1:].sum(axis=1).argmax())]
                would_show.append(f"{one.component} {state} (about {humanize_duration(round(seconds))})")
    return Reasons(tuple(explains), tuple(misses), tuple(would_show), tuple(told))
