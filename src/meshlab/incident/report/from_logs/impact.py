"""How long each service was away, as far as lines prove it: a lower bound, and nothing from silence."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from typing import Any

from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding, TimeBounds, measure_gap
from meshlab.incident.rank.scenario import modelled, services
from meshlab.incident.record import Incident
from meshlab.incident.report.formatting import BUDGET_S, budget
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import State, Topology
from meshlab.model.states import SERVICES
from meshlab.model.units import humanize_duration

SAME_S = 0.001
"""Facts are kept to the microsecond; a row that is nearer to one of their ends is that end."""
BURST_S = 1.0
"""Lines within so long are one message, and say nothing of the length of what has no end."""
MOST_CITED = 2
RELIEF = {"nospace": "alarm", "audit-blocked": "audit"}
"""By the kind of a fact, the key of the lines that say that it is over."""


@dataclass(frozen=True)
class OutagePeriod:
    """One time in which a service was away, for `least` seconds or more.

    `last` is its end, or the last line that shows it where no line shows that it is `over`. Where it was away for its
    `writes` only, reads may have been answered.
    """

    start: TimeBounds
    last: TimeBounds
    least: float
    over: bool
    proof: tuple[str, ...]
    writes: bool = False


@dataclass(frozen=True)
class Impact:
    """What lines prove of one service. `troubles` are facts of it that prove no outage; `through` is what it needs."""

    service: str
    spells: tuple[OutagePeriod, ...] = ()
    troubles: tuple[IncidentFinding, ...] = ()
    through: str = ""

    @property
    def least(self) -> float | None:
        """Seconds for which it was away at least; None where lines prove no length, which is not 0 s."""
        dated = (one for one in self.spells if one.start != UNKNOWN_TIME)
        runs = group_overlapping(dated, lambda one: (one.start[0], one.last[1]))
        total = sum(max(one.least for one in run) for run in runs)
        return total if total >= SAME_S else None

    @property
    def goes_on(self) -> bool:
        return not all(one.over for one in self.spells)

    @property
    def proof(self) -> tuple[str, ...]:
        """The lines of the longest spells; without any, those of the troubles."""
        longest = sorted(self.spells, key=lambda one: (one.over, -one.least))
        lines = [line for one in longest for line in one.proof] or [
            line for one in self.troubles for line in one.proof[:1]
        ]
        return tuple(dict.fromkeys(lines))[:MOST_CITED]

    @property
    def text(self) -> str:
        """How long it was away, in words."""
        if not self.spells:
            return "degraded, downtime unknown" if self.troubles else "unknown"
        what = "rejected writes" if all(one.writes for one in self.spells) else "unavailable"
        long = f" for at least {_at_least(self.least)}" if self.least else " for an unknown time"
        through = f" (depends on {self.through})" if self.through else ""
        return f"{what}{long}{through}{', no end logged' * self.goes_on}"

    @property
    def share(self) -> str:
        """What it took of the error budget, in words."""
        return f"at least {budget(_down(self.least / BUDGET_S, 2) * BUDGET_S)}" if self.least else "unknown"

    def to_dict(self) -> dict[str, Any]:
        return {
            "away": True if self.spells else None,
            "at_least_s": self.least,
            "error_budget_at_least": self.least and self.least / BUDGET_S,
            "end_seen": not self.goes_on if self.spells else None,
            "text": self.text,
            "proof": list(self.proof),
        }


def _down(number: float, digits: int) -> float:
    """A lower bound is not rounded up."""
    step = 10.0 ** (math.floor(math.log10(number)) + 1 - digits)
    return math.floor(round(number / step, 2)) * step


def _at_least(seconds: float) -> str:
    """Format like `humanize_duration`: minutes with whole seconds, hours and days with three digits."""
    if 60 <= seconds < 3600:
        return humanize_duration(math.floor(round(seconds, 3)))
    unit = 1 if seconds < 60 else 3600 if seconds < 2 * 86400 else 86400
    return humanize_duration(_down(seconds / unit, 3) * unit)


def impacts(incident: Incident, since: float = -math.inf, until: float = math.inf) -> tuple[Impact, ...]:
    """Gives each service's impact by the spells that began between two instants, the longest first.

    Without a design only the services are listed of which a fact tells.
    """
    topology = incident.topology
    rows = {row.evidence: row for row in incident.rows if row.dated}
    called = services(topology)
    found = incident.findings
    known = topology.service_names if modelled(incident) else ()
    spells: dict[str, list[OutagePeriod]] = {name: [] for name in known}
    troubles: dict[str, list[IncidentFinding]] = {}
    several = {one.name for one in topology.workloads if one.replicas > 1 and one.is_blockchain}
    for one in found:
        name = "vault" if one.kind == "audit-blocked" else one.component  # only who leads writes an audit log
        name = called.get(name, name) if known else name
        if one.state is None or name not in (*known, *SERVICES):
            continue
        full = (one.kind, one.fault) == ("nospace", "")
        spells.setdefault(name, [])
        # One server that is sealed, or one node of several, may leave the service as it was.
        if full or not (one.state.serving or one.state is State.SEALED or name in several):
            spells[name].append(replace(_spell(one, rows), writes=name == called.get("etcd", "etcd")))
        else:
            troubles.setdefault(name, []).append(one)
    for name, spell in _by_their_machines(found, topology) if known else ():
        spells[name].append(spell)
    made = {
        name: Impact(
            name,
            tuple(one for one in own if one.start[1] >= since and one.start[0] <= until),
            tuple(troubles.get(name, ())),
        )
        for name, own in spells.items()
    }
    for api in (one for one in topology.services if one.role == "api" and known):
        for needed in (made[name] for name in api.needs if name in made and made[name].spells):
            own = made[api.name]
            through = "" if own.spells else needed.service
            made[api.name] = replace(own, spells=(*own.spells, *needed.spells), through=through)
    return tuple(sorted(made.values(), key=lambda one: (not one.spells, -(one.least or 0), not one.troubles)))


def _spell(one: IncidentFinding, rows: Mapping[str, EvidenceRow]) -> OutagePeriod:
    """Gives the spell of a fact. What one file says of both ends is exact, however far off its clock may be."""
    if one.start == UNKNOWN_TIME:
        return OutagePeriod(UNKNOWN_TIME, UNKNOWN_TIME, 0.0, False, one.proof[:1])
    own = [rows[line] for line in one.proof if line in rows]
    # Other lines of a fact may tell of what came of it, and not that it still held.
    first = _at(one.start, own)
    again = [row for row in own if first and (row.kind, row.component) == (first.kind, first.component)]
    last = _at(one.end, own) if one.end else max(again, key=lambda row: row.time, default=None)
    end = one.end or ((last.t_lo, last.t_hi) if last else one.start)
    # A fact goes from the first line to the last, also where it was over in between.
    relieved = (
        row for row in rows.values() if row.kind == "healthy" and row.keys.get(RELIEF.get(one.kind, ""))
    )
    sure = next((row for row in relieved if one.start[0] <= row.time <= end[1]), last)
    if measured := [row.took for row in own if row.keys.get("metric")]:
        least = max(measured)
    else:
        least = (
            measure_gap(first, sure)[0] if first and sure else (sure.t_lo if sure else end[0]) - one.start[1]
        )
    if one.end is None and least < BURST_S:
        least = 0.0
    proof = tuple(dict.fromkeys(row.evidence for row in (first, sure, last) if row)) or one.proof[:MOST_CITED]
    return OutagePeriod(one.start, end, max(least, 0.0), one.end is not None, proof)


def _at(moment: TimeBounds, rows: Iterable[EvidenceRow]) -> EvidenceRow | None:
    return next((row for row in rows if abs(row.time - sum(moment) / 2) < SAME_S), None)


def _by_their_machines(
    found: Sequence[IncidentFinding], topology: Topology
) -> Iterator[tuple[str, OutagePeriod]]:
    """Gives the times in which a design leaves a service too few machines that are on, or too few open servers."""
    off = [one for one in found if (one.kind, one.state) == ("instance", State.DOWN)]
    sealed = [one for one in found if (one.kind, one.state, one.fault) == ("sealed", State.SEALED, "")]
    needs = [
        (one.name, one.voters, one.quorum, off if one.engine == "etcd" else off + sealed)
        for one in topology.raft_groups
    ]
    needs += [(one.name, one.machines, 1, off) for one in topology.workloads if one.is_blockchain]
    for name, machines, needed, losses in needs:
        own = [one for one in losses if one.component in machines and one.start != UNKNOWN_TIME]
        for some in combinations(own, len(machines) - needed + 1):
            start = max(one.start[0] for one in some), max(one.start[1] for one in some)
            ends = [one.end for one in some if one.end]
            end = (min(one[0] for one in ends), min(one[1] for one in ends)) if ends else start
            if len({one.component for one in some}) == len(some) and (not ends or end[0] > start[1]):
                proof = tuple(line for one in some for line in one.proof[:1])
                yield name, OutagePeriod(start, end, max(end[0] - start[1], 0.0), bool(ends), proof)
