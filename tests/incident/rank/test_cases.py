"""An incident that is kept is a scenario, and a case that later answers are held against."""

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
    files = [one for one in data_file("published").glob("*.yaml") if one.name != "history.yaml"]
    scenarios = [load_scenario(one, cluster) for one in files]
    scenarios += [one.scenario(12.5, 30.25, 90.0, {"etcd": "master-2"}) for one in candidates(cluster)]
    for one in scenarios:
        assert parse_scenario(dump_scenario(one), cluster) == one


def test_a_watch_is_kept_with_its_scenario_and_ranks_as_it_did(tmp_path: Path, cluster: Topology) -> None:
    folder = tmp_path / "night"
    of_watch(raw_folder(folder), cluster)

    judged, scenario = keep(folder, [LOST])

    assert judged.rank == 1 and scenario is not None
    (fault,) = load_scenario(scenario, cluster).faults
    assert (fault.kind, fault.targets, fault.at) == ("fail", ("master-1",), pytest.approx(10.0, abs=1.0))
    assert cases_in([tmp_path]) == [folder]
    assert recheck(folder) == ((LOST,), judged, judged)


def test_a_cause_that_ranks_lower_than_it_did_is_told_until_that_is_accepted(tmp_path: Path) -> None:
    saved = tmp_path / "etcd.log"
    folder = tmp_path / "night"
    saved.write_text('{"level":"warn","ts":"2026-05-02T03:04:05Z","msg":"alarm raised","alarm":"NOSPACE"}\n')
    gather([saved], folder)
    assert keep(folder, [Truth("nospace")])[0].rank == 1
    noted = json.loads((folder / CASE).read_text())
    (folder / CASE).write_text(json.dumps(noted | {"causes": ["slow-disk"]}))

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
