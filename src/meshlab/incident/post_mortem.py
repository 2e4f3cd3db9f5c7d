"""Build a post-mortem: rank the causes of a recording, replay the most probable one and write the report."""

from __future__ import annotations

import json
import logging
import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from meshlab.base.folders import write_folder
from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders
from meshlab.incident.edits.applying import edit_ranking, remove_edits
from meshlab.incident.edits.model import Edits
from meshlab.incident.edits.recordings import edit_explanation
from meshlab.incident.edits.storage import load_edits
from meshlab.incident.episodes.scope import Summary
from meshlab.incident.pipeline import SUMMARY_FILE, load_summary, read_incident
from meshlab.incident.rank.combined import explain_incident
from meshlab.incident.rank.scenario import FindingScenario
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.rank.simulation.hypotheses import Progress
from meshlab.incident.rank.simulation.replay import Replay, replay
from meshlab.incident.record import Incident
from meshlab.incident.report.document import Report, build_report
from meshlab.incident.report.episode.facts import collect_facts
from meshlab.incident.report.episode.recorded import is_simulated, summarize_recording
from meshlab.incident.report.episode.replay import CauseSimulation, NotSimulated, check_prediction
from meshlab.model import InputError
from meshlab.model.health.forks import judge_as_observed
from meshlab.simulate.parameters import Parameters

_LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class PostMortem:
    """An incident with its ranked causes, a replay of the first one, and the report.

    `explanation` and `ranking`, its JSON form, include the operator's edits. `automatic` is the explanation
    without them. `summary` and `simulation` are the input of the report, as for any other evidence.
    """

    incident: Incident
    explanation: Explanation
    replay: Replay
    ranking: Mapping[str, Any]
    automatic: Explanation
    summary: Summary
    simulation: CauseSimulation | NotSimulated

    @cached_property
    def report(self) -> Report:
        facts = collect_facts(self.incident, self.summary, self.simulation, self.explanation)
        return replace(build_report(facts), outages=self.replay.outages)

    def to_dict(self) -> dict[str, Any]:
        return {
            "incident": self.incident.name,
            **self.explanation.to_dict(),
            **self.ranking,
            "services": {outage.service: outage.to_dict() for outage in self.replay.outages},
        }


def post_mortem(
    incident: Incident | Path,
    *,
    parameters: Parameters | None = None,
    replicates: int = 200,
    seed: int = 0,
    progress: Progress | None = None,
    edits: Edits | None = None,
    automatic: Explanation | None = None,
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
    edits
        The operator's edits. By default, those saved in the folder.
    automatic
        `PostMortem.automatic` of an earlier call, which saves simulating every candidate again.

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
    if edits is None:
        edits = load_edits(loaded.folder) if loaded.folder else ()
    explanation = automatic = automatic or explain_incident(
        loaded, parameters=parameters, seed=seed, progress=progress
    )
    ranking = serialize_explanation(automatic, loaded.timeline, loaded.topology)
    if edits:
        ranking = edit_ranking(ranking, edits[-1], (), loaded.topology)
        explanation = edit_explanation(automatic, ranking, loaded.topology)
    replayed = replay(
        judge_as_observed(loaded.topology, recording),
        recording,
        explanation.best,
        replicates=replicates,
        seed=seed,
        parameters=parameters,
    )
    is_stored = loaded.folder is not None and (loaded.folder / SUMMARY_FILE).exists()
    stored = load_summary(loaded.folder) if loaded.folder and is_stored else None
    summary = summarize_recording(loaded, stored and remove_edits(stored), explanation, ranking)
    simulation: CauseSimulation | NotSimulated
    if is_simulated(explanation):
        is_open_ended = any(math.isinf(fault.lasts) for fault in replayed.scenario.faults)
        leaders = frozenset(find_initial_leaders(recording))
        setup = FindingScenario(replayed.scenario, None, recording.epoch or 0.0, is_open_ended, leaders)
        simulation = check_prediction(loaded, summary, setup, replayed.prediction, parameters)
    elif summary["ranking"]["causes"]:
        simulation = NotSimulated("the simulator has no scenario for this cause")
    else:
        simulation = NotSimulated("no fault was found" if explanation.known else "the cause is unknown")
    if loaded.folder is not None:
        _save_explanation(loaded.folder, automatic)
    return PostMortem(loaded, explanation, replayed, ranking, automatic, summary, simulation)


def _save_explanation(folder: Path, explanation: Explanation) -> None:
    """Write the scores beside the recording. An edited file or a read-only folder does not stop the diagnosis."""
    files = {"explanation.json": json.dumps(explanation.to_dict(), indent=2)}
    try:
        written = write_folder(folder, files, prune=False, vouched=files, hint="move it away")
    except InputError as error:
        _LOG.warning("The scores were not saved: %s", error)
    else:
        written.log_backups(folder)
