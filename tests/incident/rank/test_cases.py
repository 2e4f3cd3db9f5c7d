"""Tests of saving an incident as a regression case and a scenario, and of rechecking it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.probe_samples import write_leader_failure
from meshlab.incident.cases import CASE_FILE, KnownCause, find_cases, parse_known_cause, recheck, save_case
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.pipeline import analyse_files, analyse_recording
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.file import load_scenario, parse_scenario

MACHINE_LOST = KnownCause("machine-lost", ("master-1",))


def test_scenarios_round_trip(cluster: Topology) -> None:
    files = [path for path in data_file("published").glob("*.yaml") if path.name != "history.yaml"]
    scenarios = [load_scenario(path, cluster) for path in files]
    examples = (", ".join(f"{{at: 12.5s, {step}}}" for step in fault.scenario) for fault in FAULTS.values())
    scenarios += [
        parse_scenario(f"horizon: 90s\nfaults: [{faults}]\n", cluster) for faults in sorted(set(examples))
    ]
    for scenario in scenarios:
        assert parse_scenario(dump_scenario(scenario), cluster) == scenario


def test_saved_recording_has_scenario_and_stable_rank(tmp_path: Path, cluster: Topology) -> None:
    folder = tmp_path / "night"
    analyse_recording(write_leader_failure(folder), cluster)

    result, scenario = save_case(folder, [MACHINE_LOST])

    assert result.rank == 1 and scenario is not None
    (fault,) = load_scenario(scenario, cluster).faults
    assert (fault.kind, fault.targets, fault.at) == ("fail", ("master-1",), pytest.approx(10.0, abs=1.0))
    assert find_cases([tmp_path]) == [folder]
    assert recheck(folder) == ((MACHINE_LOST,), result, result)


def test_rank_regression_is_reported_until_accepted(tmp_path: Path) -> None:
    log = tmp_path / "etcd.log"
    folder = tmp_path / "night"
    log.write_text('{"level":"warn","ts":"2026-05-02T03:04:05Z","msg":"alarm raised","alarm":"NOSPACE"}\n')
    analyse_files([log], folder)
    assert save_case(folder, [KnownCause("nospace")])[0].rank == 1
    case = json.loads((folder / CASE_FILE).read_text())
    (folder / CASE_FILE).write_text(json.dumps(case | {"causes": ["slow-disk"]}))

    _, old, new = recheck(folder, accept=True)

    assert (old.rank, new.rank, new.is_worse(old)) == (1, None, True)
    assert recheck(folder)[1] == new


def test_unknown_fault_or_component_is_rejected(tmp_path: Path, cluster: Topology) -> None:
    with pytest.raises(InputError, match="did you mean 'machine-lost'"):
        parse_known_cause("machine-lots=master-1")
    analyse_recording(write_leader_failure(tmp_path), cluster)
    with pytest.raises(InputError, match="called 'mastre-1'"):
        save_case(tmp_path, [parse_known_cause("machine-lost=mastre-1")])
    assert not (tmp_path / CASE_FILE).exists()
