"""Parsing of valid scenario files, and error messages for invalid ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.model import InputError, Topology
from meshlab.model.components import Kms
from meshlab.model.spec import data_file, reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario, parse_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()


def test_every_fault_syntax_is_parsed(cluster: Topology) -> None:
    text = """
name: all
horizon: 2h
leaders: {etcd: master-1}
faults:
  - {at: 5m, fail: us-east-1a, for: 10m}
  - {at: 20m, partition: [[us-east-1], [dc-1]], direction: forward, for: 90s}
  - {at: 30m, degrade: [us-east-1, dc-1], latency: +50ms, loss: 2%, for: 5m}
  - {at: 40m, restart: master-1}
  - {at: 50m, lose-disk: worker-2}
  - {at: 0s, pause: worker-3, for: 10s}
  - {at: 60m, fail: etcd, machine: master-1, for: 1m}
  - {at: 70m, restart: vault, machine: master-2}
  - {at: 80m, pause: kubernetes-api, machine: master-3}
  - {at: 90m, stall-disk: master-1, for: 20s}
  - {at: 91m, fill: etcd, for: 10m}
  - {at: 92m, pause: kubelet, machine: worker-1}
"""
    scenario = parse_scenario(text, cluster)
    assert scenario == Scenario(
        "all",
        7200.0,
        (
            Fault.fail("us-east-1a", 300.0, 600.0),
            Fault.partition(("us-east-1",), ("dc-1",), at=1200.0, lasts=90.0, direction="forward"),
            Fault.degrade("us-east-1", "dc-1", 1800.0, 0.05, 0.02, 300.0),
            Fault.restart("master-1", 2400.0),
            Fault.lose_disk("worker-2", 3000.0),
            Fault.pause("worker-3", 0.0, 10.0),
            Fault.fail("etcd", 3600.0, 60.0, machine="master-1"),
            Fault.restart("vault", 4200.0, machine="master-2"),
            Fault.pause("kubernetes-api", 4800.0, machine="master-3"),
            Fault.stall_disk("master-1", 5400.0, 20.0),
            Fault.fill("etcd", 5460.0, 600.0),
            Fault.pause("kubelet", 5520.0, machine="worker-1"),
        ),
        {"etcd": "master-1"},
    )


HEADER = "name: x\nhorizon: 30m\nfaults:\n"
INVALID_SCENARIOS = {
    "unknown key": (HEADER + "  - {at: 5m, fail: master-1, fro: 10m}", 4, "unknown key 'fro'", "'for'"),
    "unknown top key": ("name: x\nhorizont: 30m", 2, "unknown key 'horizont'", "'horizon'"),
    "unknown component": (
        HEADER + "  - {at: 5m, fail: mastr-1}",
        4,
        "unknown component 'mastr-1'",
        "'master-1'",
    ),
    "after the horizon": (
        HEADER + "  - {at: 40m, fail: master-1}",
        4,
        "must start before",
        "increase the horizon",
    ),
    "negative duration": (HEADER + "  - {at: 5m, fail: master-1, for: -10m}", 4, "for is negative", "10 min"),
    "negative latency": (
        HEADER + "  - {at: 5m, degrade: [us-east-1, dc-1], latency: -50ms}",
        4,
        "latency is negative",
        "50 ms",
    ),
    "failed twice at once": (
        HEADER + "  - {at: 5m, fail: master-1, for: 10m}\n  - {at: 6m, fail: master-1}",
        5,
        "conflicting faults",
        "end one fault",
    ),
    "restart of a dead machine": (
        HEADER + "  - {at: 5m, fail: master-1, for: 10m}\n  - {at: 6m, restart: master-1}",
        5,
        "conflicting faults",
        "end one fault",
    ),
    "no kind": (HEADER + "  - {at: 5m}", 4, "exactly one kind", "one of: fail"),
    "two kinds": (
        HEADER + "  - {at: 5m, fail: master-1, restart: master-2}",
        4,
        "fail and restart",
        "one of",
    ),
    "disk of a zone": (HEADER + "  - {at: 5m, lose-disk: us-east-1a}", 4, "only to a machine", "per machine"),
    "wrong unit": (HEADER + "  - {at: 5Gbps, fail: master-1}", 4, "is a rate", ""),
    "no unit": (HEADER + "  - {at: 5, fail: master-1}", 4, "has no unit", ""),
    "both sides": (
        HEADER + "  - {at: 5m, partition: [[us-east-1], [master-1, dc-1]]}",
        4,
        "both sides of the partition contain master-1",
        "one side",
    ),
    "loss above one": (
        HEADER + "  - {at: 5m, degrade: [us-east-1, dc-1], loss: 120%}",
        4,
        "between 0 and 1",
        "2%",
    ),
    "cut of a service": (
        HEADER + "  - {at: 5m, partition: [[etcd], [dc-1]]}",
        4,
        "not a network location",
        "",
    ),
    "a firewall fails": (HEADER + "  - {at: 5m, fail: control-plane-firewall}", 4, "cannot fail", ""),
    "process elsewhere": (
        HEADER + "  - {at: 5m, fail: etcd, machine: worker-1}",
        4,
        "etcd does not run on worker-1",
        "master-1, master-2, master-3",
    ),
    "process on no machine": (
        HEADER + "  - {at: 5m, fail: etcd, machine: us-east-1a}",
        4,
        "is a zone, not a machine",
        "",
    ),
    "process on an unknown machine": (
        HEADER + "  - {at: 5m, fail: etcd, machine: mastr-1}",
        4,
        "unknown component 'mastr-1'",
        "'master-1'",
    ),
    "process on two machines": (
        HEADER + "  - {at: 5m, fail: etcd, machine: [master-1, master-2]}",
        4,
        "single machine",
        "one fault per machine",
    ),
    "process of a link": (
        HEADER + "  - {at: 5m, fail: omni, machine: master-1}",
        4,
        "no process to target",
        "etcd, the API server",
    ),
    "pause of a whole group": (
        HEADER + "  - {at: 5m, pause: etcd}",
        4,
        "only to a machine",
        "machine: MACHINE",
    ),
    "stalled disk of etcd": (
        HEADER + "  - {at: 5m, stall-disk: etcd}",
        4,
        "only to a machine",
        "per machine",
    ),
    "a kubelet of no machine": (
        HEADER + "  - {at: 5m, pause: kubelet}",
        4,
        "unknown component",
        "machine: MACHINE",
    ),
    "quota of Vault": (HEADER + "  - {at: 5m, fill: vault}", 4, "only to etcd", "available: etcd"),
    "disk of a process": (HEADER + "  - {at: 5m, lose-disk: etcd, machine: master-1}", 4, "'machine'", ""),
    "process ended twice at once": (
        HEADER
        + "  - {at: 5m, fail: etcd, machine: master-1}\n  - {at: 6m, restart: etcd, machine: master-1}",
        5,
        "conflicting faults",
        "end one fault",
    ),
    "leader of nothing": (
        "name: x\nhorizon: 1m\nleaders: {etdc: master-1}",
        3,
        "unknown Raft group 'etdc'",
        "'etcd'",
    ),
    "leader no voter": (
        "name: x\nhorizon: 1m\nleaders: {etcd: worker-1}",
        3,
        "not a voter of etcd",
        "master-1",
    ),
    "no horizon": ("name: x", 1, "'horizon' is missing", "horizon: 30m"),
    "not a map": ("- a", 1, "scenario must be a mapping", ""),
    "not yaml": ("name: [", 1, "not YAML", ""),
}


@pytest.mark.parametrize("name", INVALID_SCENARIOS)
def test_error_has_line_message_and_hint(name: str, cluster: Topology) -> None:
    text, line, message, hint = INVALID_SCENARIOS[name]
    with pytest.raises(InputError) as error:
        parse_scenario(text, cluster, "night.yaml")
    problem = next(p for p in error.value.problems if message in p.message)
    assert problem.line == line or name == "not yaml"
    assert problem.file == "night.yaml"
    assert hint in problem.hint or hint in problem.message


def test_all_problems_are_reported_together(cluster: Topology) -> None:
    text = (
        HEADER + "  - {at: 5m, fail: mastr-1}\n  - {at: 50m, fail: master-2}\n  - {fail: master-3, fro: 1m}"
    )
    with pytest.raises(InputError) as error:
        parse_scenario(text, cluster)
    assert {p.line for p in error.value.problems} == {4, 5, 6}


def test_missing_file_suggests_similar_name(cluster: Topology, tmp_path: Path) -> None:
    (tmp_path / "lose-zone.yaml").write_text("", encoding="utf-8")
    with pytest.raises(InputError, match=r"lose-zone\.yaml"):
        load_scenario(tmp_path / "loose-zone.yaml", cluster)


def test_simulate_validates_scenario_objects(cluster: Topology) -> None:
    with pytest.raises(InputError, match="did you mean 'master-1'"):
        simulate(cluster, Scenario("x", 60.0, (Fault.fail("mster-1", 5.0),)))
    with pytest.raises(InputError, match="must start before"):
        simulate(cluster, Scenario("x", 60.0, (Fault.fail("master-1", 60.0),)))


def test_bundled_scenarios_are_valid(cluster: Topology) -> None:
    files = sorted(data_file("scenarios").glob("*.yaml"))
    assert len(files) >= 10
    with_kms = cluster.with_component(Kms(name="kms"))
    for file in files:
        assert load_scenario(file, with_kms).name == file.stem
