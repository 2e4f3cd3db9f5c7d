"""Build a post-mortem: rank the causes of a recording, replay the most probable one and write the report."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.pipeline import read_incident
from meshlab.incident.rank.joined import explained
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.rank.simulation.hypotheses import Progress
from meshlab.incident.rank.simulation.replay import Replay, replay
from meshlab.incident.record import Incident
from meshlab.incident.report.document import Report, build_report
from meshlab.model import InputError
from meshlab.parameters import Parameters


@dataclass(frozen=True)
class PostMortem:
    """An incident with its ranked causes, a replay of the most probable one, and the report."""

    incident: Incident
    explanation: Explanation
    replay: Replay
    report: Report

    def to_dict(self) -> dict[str, Any]:
        return {
            "incident": self.incident.name,
            **self.explanation.to_dict(),
            **serialize_explanation(self.explanation, self.incident.timeline, self.incident.topology),
            "services": {outage.service: outage.to_dict() for outage in self.replay.outages},
        }


def post_mortem(
    incident: Incident | Path,
    *,
    parameters: Parameters | None = None,
    replicates: int = 200,
    seed: int = 0,
    author: str = "",
    progress: Progress | None = None,
) -> PostMortem:
    """Find the most probable cause of an incident, replay it and build the report.

    Parameters
    ----------
    incident
        An incident, or a folder written by `watch`. ``explanation.json`` is added to the folder.
    parameters
        Simulation parameters. By default, those of the emulated cluster if that was recorded, otherwise the
        defaults merged with the spec.
    progress
        Called with (completed, total, candidate) while candidates are simulated.

    Raises
    ------
    InputError
        The incident was imported from logs. Logs leave most component states unknown, and the simulation would
        mistake that for the absence of failures.
    """
    loaded = read_incident(incident) if isinstance(incident, Path) else incident
    recording = loaded.recorded_timeline
    if recording is None:
        location = loaded.folder or loaded.name
        message = "was imported from logs; ranking by simulation needs a recording"
        raise InputError.single(
            location, message, f"rank the causes in its logs with: meshlab incident {location}"
        )
    if parameters is None and loaded.about.get("profile") == "embedded":
        parameters = Parameters.embedded()
    explanation = explained(loaded, parameters=parameters, seed=seed, progress=progress)
    replayed = replay(
        loaded.topology,
        recording,
        explanation.best,
        replicates=replicates,
        seed=seed,
        parameters=parameters,
    )
    report = build_report(loaded, replayed, explanation, parameters=parameters, author=author)
    if loaded.folder is not None:
        path = loaded.folder / "explanation.json"
        path.write_text(json.dumps(explanation.to_dict(), indent=2), encoding="utf-8")
    return PostMortem(loaded, explanation, replayed, report)
