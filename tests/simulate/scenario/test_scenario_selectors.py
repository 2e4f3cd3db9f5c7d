"""Scenarios select their targets by role, so the bundled ones fit any cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.model import Topology
from meshlab.model.spec import load, parse, reference
from meshlab.simulate.scenario.bundled import (
    NotApplicable,
    bundled_files,
    bundled_scenarios,
    inapplicable_scenarios,
)
from meshlab.simulate.scenario.file import load_scenario, parse_scenario
from meshlab.simulate.scenario.selectors import select


def build_rack(nodes: int) -> Topology:
    """A cluster without zones, workers, Vault or Omni."""
    names = [f"n{number}" for number in range(1, nodes + 1)]
    machines = [{"name": name, "role": "control-plane", "site": "rack"} for name in names]
    return parse(
        f"meshlab: v1\nname: small\nsites: [{{name: rack}}]\nmachines: {machines}\n"
        f"links: [{{between: [rack, rack], latency: 1ms}}]\n"
        f"raft-groups: [{{name: store, engine: etcd, voters: {names}}}]\n"
    )


def test_targets_and_leaders_on_the_reference_cluster() -> None:
    first = {"etcd": "master-1", "vault": "master-1"}
    all_nodes = "master-1 master-2 master-3 worker-1 worker-2 worker-3"
    assert {
        name: (" ".join(target for fault in scenario.faults for target in fault.names), scenario.initial)
        for name, scenario in bundled_scenarios(reference()).items()
    } == {
        "asg-replaces-master": ("master-1 master-1 master-2 master-2", {}),
        "crash-etcd": ("etcd master-1", first),
        "cut-datacentre": ("us-east-1 dc-1", {}),
        "cut-datacentre-one-way": ("us-east-1 dc-1", {}),
        "discovery-down-reboot": ("discovery worker-2", {}),
        "drain-worker": ("worker-1", {}),
        "etcd-full": ("etcd", first),
        "kubelet-hangs": ("master-2 worker-3", first),
        "lose-master": ("master-1", first),
        "lose-two-masters": ("master-1 master-2", first),
        "lose-worker-disk": ("worker-2", {}),
        "lose-host": ("master-1", {}),
        "lose-worker": ("worker-1", {}),
        "lose-zone": ("us-east-1a", {"etcd": "master-2", "vault": "master-3"}),
        "omni-down": ("omni", {}),
        "rolling-reboot-masters": ("master-1 master-2 master-3", first),
        "rolling-upgrade": (all_nodes, {}),
        "rolling-upgrade-forced": (all_nodes, {}),
        "slow-link": ("us-east-1 dc-1", {}),
        "solana-halt": ("solana worker-1", {}),
        "stall-disk-of-leader": ("master-1", first),
    }


@pytest.mark.parametrize("nodes", [1, 5])
def test_each_bundled_scenario_applies_or_has_a_reason(nodes: int) -> None:
    scenarios = bundled_scenarios(build_rack(nodes))
    reasons = inapplicable_scenarios(build_rack(nodes))
    assert sorted([*scenarios, *reasons]) == list(bundled_files())
    assert ("lose-two-masters" in scenarios) == (nodes == 5)
    assert "zone" in reasons["lose-zone"] and "worker" in reasons["lose-worker-disk"]
    rolling = scenarios["rolling-reboot-masters"]
    assert [(f.at, *f.targets) for f in rolling.faults] == [(300 * n, f"n{n}") for n in range(1, nodes + 1)]
    assert rolling.initial == {"store": "n1"}


@pytest.mark.parametrize(
    ("selector", "names"),
    [
        ("$worker.site", "on-prem"),
        ("$wan", "cloud--on-prem"),
        ("$api.2.zone", "us-east-1b"),
        ("$control-plane.all.site", "cloud"),
        ("$remote-site.all", "worker-1 worker-2"),
        ("$vault or $worker.zone or $overlay", "kubespan"),
    ],
)
def test_selectors(selector: str, names: str) -> None:
    assert select(selector, load("starter").without("vault", "vault-server")) == tuple(names.split())


def test_all_fills_one_side_of_a_partition() -> None:
    text = "horizon: 1h\nfaults: [{at: 1m, partition: [[$worker.all], [cp-1, $etcd.last]]}]"
    assert parse_scenario(text, load("starter")).faults[0].groups == (
        ("worker-1", "worker-2"),
        ("cp-1", "cp-3"),
    )


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("faults: [{at: 1m, fail: $wroker}]", "$worker?"),
        ("faults: [{at: 1m, fail: $worker or $wroker}]", "$worker?"),
        ("faults: [{at: 1m, fail: $worker.0}]", "POSITION"),
        ("faults: [{at: 1m, fail: $wan.zone}]", "$wan"),
        ("faults: [{at: 1m, fail: $worker, stagger: 1m}]", ".all"),
        ("leaders: {$etcd: $etcd.all}", ".first"),
        ("leaders: {$ectd: master-1}", "$etcd?"),
    ],
)
def test_a_wrong_selector_is_an_error_with_its_line(line: str, hint: str) -> None:
    with pytest.raises(InputError) as raised:
        parse_scenario(f"horizon: 1h\n{line}", reference())
    [problem] = raised.value.problems
    assert problem.line == 2 and hint in str(problem)
    assert not isinstance(raised.value, NotApplicable)


def test_a_file_takes_precedence_over_a_bundled_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(NotApplicable):
        load_scenario("lose-zone", build_rack(1))
    with pytest.raises(InputError, match="'lose-zone'"):
        load_scenario("loose-zone", build_rack(1))
    Path("lose-zone").write_text("horizon: 7s")
    assert load_scenario("lose-zone", build_rack(1)).horizon == 7
