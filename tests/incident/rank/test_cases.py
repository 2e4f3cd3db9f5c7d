"""Tests of saving an incident as a regression case and a scenario, and of rechecking it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.watching import raw_folder
from meshlab.incident.cases import CASE, Truth, cases_in, keep, recheck, truth_of
from meshlab.incident.pipeline import gather, of_watch
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file
from meshlab.simulate import load_scenario, parse_scenario
from meshlab.simulate.scenario.written import dump_scenario

LOST = Truth("machine-lost", ("master-1",))


def test_a_scenario_that_is_written_is_read_as_it_was(cluster: Topology) -> None:
    files = [path for path in data_file("published").glob("*.yaml") if path.name != "history.yaml"]
    scenarios = [load_scenario(path, cluster) for path in files]
    scenarios += [
        candidate.scenario(12.5, 30.25, 90.0, {"etcd": "master-2"}) for candidate in candidates(cluster)
    ]
    for scenario in scenarios:
        assert parse_scenario(dump_scenario(scenario), cluster) == scenario


def test_a_watch_is_kept_with_its_scenario_and_ranks_as_it_did(tmp_path: Path, cluster: Topology) -> None:
    folder = tmp_path / "night"
    of_watch(raw_folder(folder), cluster)

    result, scenario = keep(folder, [LOST])

    assert result.rank == 1 and scenario is not None
    (fault,) = load_scenario(scenario, cluster).faults
    assert (fault.kind, fault.targets, fault.at) == ("fail", ("master-1",), pytest.approx(10.0, abs=1.0))
    assert cases_in([tmp_path]) == [folder]
    assert recheck(folder) == ((LOST,), result, result)


def test_a_cause_that_ranks_lower_than_it_did_is_told_until_that_is_accepted(tmp_path: Path) -> None:
    log = tmp_path / "etcd.log"
    folder = tmp_path / "night"
    log.write_text('{"level":"warn","ts":"2026-05-02T03:04:05Z","msg":"alarm raised","alarm":"NOSPACE"}\n')
    gather([log], folder)
    assert keep(folder, [Truth("nospace")])[0].rank == 1
    case = json.loads((folder / CASE).read_text())
    (folder / CASE).write_text(json.dumps(case | {"causes": ["slow-disk"]}))

    _, old, new = recheck(folder, accept=True)

    assert (old.rank, new.rank, new.is_worse(old)) == (1, None, True)
    assert recheck(folder)[1] == new


def test_a_fault_or_a_part_that_there_is_not_is_refused(tmp_path: Path, cluster: Topology) -> None:
    with pytest.raises(InputError, match="did you mean 'machine-lost'"):
        truth_of("machine-lots=master-1")
    of_watch(raw_folder(tmp_path), cluster)
    with pytest.raises(InputError, match="called 'mastre-1'"):
        keep(tmp_path, [truth_of("machine-lost=mastre-1")])
    assert not (tmp_path / CASE).exists()
