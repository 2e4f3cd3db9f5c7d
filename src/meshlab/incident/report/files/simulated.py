"""The first cause of saved files, played on the design: what it predicts, and what would have made it shorter."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.interface import UNKNOWN, Finding
from meshlab.incident.rank.scenario import NO_DESIGN, NotPlayedError, Staged, designed, fact_of, staged
from meshlab.incident.record import Incident
from meshlab.incident.report import otherwise
from meshlab.incident.report.blocks import OTHERWISE, REPLAY
from meshlab.incident.report.files.known import Known
from meshlab.model.units import duration
from meshlab.parameters import Parameters
from meshlab.simulate import Prediction, simulate

LIKELY = 0.5
"""A cause with less is not called the trigger, and is not played."""


@dataclass(frozen=True)
class Simulated:
    """A cause as it was played, what that predicts, and what changes would have saved."""

    staged: Staged
    prediction: Prediction
    tried: tuple[otherwise.Otherwise, ...]

    @property
    def faults(self) -> str:
        return "; ".join(map(str, self.staged.scenario.faults))

    @property
    def described(self) -> dict[str, str]:
        """What each simulation was, by what it is cited as."""
        how = f"{self.prediction.replicates} replicates, seed {self.prediction.seed}"
        over = duration(self.staged.scenario.horizon)
        return {
            REPLAY: f"The first cause, over {over}: {self.faults}; who leads is drawn. {how}.",
            OTHERWISE: f"The same ({self.faults}), played as it was and with each change. {how}.",
        }

    def to_dict(self) -> dict[str, Any]:
        scenario = self.staged.scenario
        return {
            "why_not": None,
            "faults": list(map(str, scenario.faults)),
            "horizon_s": scenario.horizon,
            "end_seen": not self.staged.endless,
            "predicted_s": {
                name: {"p05": one.p05, "p50": one.p50, "p95": one.p95}
                for name, one in self.prediction.services.items()
            },
            "otherwise": [
                {
                    "change": one.change,
                    "service": one.service,
                    "saved_s": dict(zip(("p05", "p50", "p95"), one.saved, strict=True)),
                }
                for one in self.tried
            ],
        }


@dataclass(frozen=True)
class NotSimulated:
    """Why nothing was played."""

    why: str

    def to_dict(self) -> dict[str, Any]:
        return {"why_not": self.why}


def trigger(incident: Incident, known: Known) -> Finding | None:
    """Gives the fact of the first cause, where that is likelier than all else together."""
    likely = [one for one in known["ranking"]["causes"] if one["probability"] >= LIKELY]
    return fact_of(incident, likely[0]) if likely else None


def changed_since(incident: Incident, began: Finding) -> list[Finding]:
    """Gives the changes that surely came after something began."""
    dated = (one for one in incident.findings if one.component == LANE and one.start != UNKNOWN)
    return [one for one in dated if one.start[0] > began.start[1] and set(one.proof).isdisjoint(began.proof)]


def simulated(incident: Incident, known: Known, seed: int = 0) -> Simulated | NotSimulated:
    """Plays the first cause of an incident that was read from files; `known` is what `gathered_in` gives of it."""
    first = trigger(incident, known)
    if first is None:
        return NotSimulated("the cause is not known" if designed(incident) else NO_DESIGN)
    try:
        made = staged(incident, first)
    except NotPlayedError as error:
        return NotSimulated(str(error))
    topology, scenario = incident.topology, made.scenario
    parameters = Parameters.embedded() if incident.about.get("profile") == "embedded" else None
    prediction = simulate(
        topology, scenario, replicates=otherwise.REPLICATES, seed=seed, parameters=parameters
    )
    responded = next((sum(one.start) / 2 - made.zero for one in changed_since(incident, made.finding)), None)
    tried = otherwise.otherwise(topology, scenario, parameters, seed=seed, responded=responded)
    return Simulated(made, prediction, tried)
