"""Fuzz targets that load and use a file of each format in-process, as the CLI would."""

from __future__ import annotations

import io
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout, suppress
from pathlib import Path

from third_party_seeds import THIRD_PARTY_SEEDS

SYNTAX_BY_KIND = {
    "spec": "yaml",
    "scenario": "yaml",
    "drawing": "text",
    "target": "json",
} | {kind: form for kind, (_, form, _) in THIRD_PARTY_SEEDS.items()}
FILENAME_BY_KIND = {"drawing": "drawing.md", "target": "target.json"} | {
    kind: name for kind, (name, _, _) in THIRD_PARTY_SEEDS.items()
}
SYNTAX_BY_SUFFIX = {".json": "json", ".jsonl": "jsonl", ".yaml": "yaml", ".md": "text"}


def process_input(kind: str, path: Path) -> None:
    """Process a file or incident folder silently. Invalid input should raise `MeshlabError`."""
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
        _TARGETS[kind](path)


def _process_spec(path: Path) -> None:
    from meshlab.importers.node_link import to_graphml, to_node_link
    from meshlab.importers.to_mermaid import to_mermaid
    from meshlab.model import Topology
    from meshlab.model.spec import dump, load, parse
    from meshlab.review import review
    from meshlab.simulate.availability import availability
    from meshlab.simulate.run.steady_state import compute_steady_state

    topology: Topology = load(path)
    for finding in review(topology):
        finding.as_json()
    to_mermaid(topology), to_graphml(topology), to_node_link(topology)
    assert parse(dump(topology)).components == topology.components
    compute_steady_state(topology, frozenset())
    for service in topology.services[:1]:
        availability(topology, service.name)


def _process_scenario(path: Path) -> None:
    from meshlab.model.spec import reference
    from meshlab.simulate.run.run import simulate
    from meshlab.simulate.scenario.file import load_scenario

    topology = reference()
    scenario = load_scenario(path, topology)
    if scenario.horizon <= 4 * 3600:
        simulate(topology, scenario, replicates=1).to_dict()


def _process_design(path: Path) -> None:
    from meshlab.importers import import_design
    from meshlab.model.spec import dump, parse
    from meshlab.review import review

    imported = import_design(path)
    parse(dump(imported.topology))
    review(imported.topology)


def _process_bundle(path: Path) -> None:
    from meshlab.incident.pipeline import analyse_files

    analyse_files([path], path.parent / "gathered")


def _process_incident(folder: Path) -> None:
    from meshlab.commands.validation.calibration import load_measurements
    from meshlab.incident.record import Incident
    from meshlab.simulate.parameters.calibration.histories import check_histories, fit_histories
    from meshlab.simulate.parameters.table import Parameters

    incident = Incident.load(folder)
    incident.timeline.to_frame()
    evidence = load_measurements([str(folder)], incident.topology)
    check_histories(evidence.histories)
    list(fit_histories(evidence.histories, incident.topology, Parameters.defaults()))


def _process_target(path: Path) -> None:
    from meshlab.live.target import NoTarget, Target

    target = Target.named(str(path))
    for address in ("10.20.1.11", "10.255.255.255", "192.0.2.1", "fd00::1", "host.example"):
        with suppress(NoTarget):  # an emulated target has no route beyond this machine
            target.dial(address)
    target.cluster_directory("small")


_TARGETS: dict[str, Callable[[Path], None]] = {
    **dict.fromkeys(THIRD_PARTY_SEEDS, _process_design),
    "bundle": _process_bundle,
    "spec": _process_spec,
    "scenario": _process_scenario,
    "drawing": _process_design,
    "incident": _process_incident,
    "target": _process_target,
}
