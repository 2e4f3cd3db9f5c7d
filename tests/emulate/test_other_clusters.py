"""Validation, assumptions and bring-up for clusters other than the reference cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Literal

import pytest

from meshlab.api import embedded
from meshlab.emulate import host_loopback, requirements, reservations
from meshlab.emulate.cluster import EmulatedCluster
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.pods.vault import rewrite_to_loopback
from meshlab.emulate.running import EmulatorConflict
from meshlab.emulate.talos.etcd import to_cluster_url
from meshlab.live.target import NoTarget, Target
from meshlab.model import Firewall, Topology
from meshlab.model.spec import dump, parse, reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Absent, StepFailed
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.firewall import build_ingress_rules
from meshlab.provision.systems.effects import resolve_effects
from meshlab.provision.systems.session import open_context
from support.addresses import network
from support.e2e_cluster import start

HOME = """
meshlab: v1
name: home
versions: {talos: v1.13.9, kubernetes: v1.36.3, cni: cilium}
networks: {pods: 172.28.0.0/16}
sites: [{name: attic}]
machines: [{name: nuc, role: control-plane, site: attic, address: 192.168.250.10}]
orchestrator: {name: manager, backup-every: 1h, extensions: [siderolabs/i915]}
raft-groups: [{name: kv, engine: etcd, voters: [nuc]}, {name: safe, engine: hashicorp, voters: [nuc]}]
services: [{name: kapi, role: api, members: [nuc], needs: [kv]}]
workloads: [{name: bao, role: vault, group: safe, machines: [nuc], storage: 1GiB, image: "openbao/openbao:2.7.2"}]
"""


def build_home_cluster(address: str) -> Topology:
    return parse(HOME.replace("192.168.250.10", address))


@pytest.mark.parametrize("address", ["10.3.4.5", "172.31.4.5", "192.168.4.5", "100.101.4.5"])
def test_private_addresses_map_to_loopback_and_back(address: str, tmp_path: Path) -> None:
    emulated = EmulatedCluster(build_home_cluster(address), tmp_path)
    host = emulated.target().dial(address)
    assert host == loopback(address) and host.startswith("127.")
    assert to_cluster_url(f"https://{host}:2380", emulated.site.addresses) == f"https://{address}:2380"
    assert (
        rewrite_to_loopback(f"{address} 0.0.0.0", pod_name="v-0", namespace="v", address_of=str)
        == f"{host} 0.0.0.0"
    )
    with pytest.raises(NoTarget):
        emulated.target().dial("203.0.113.1")


@pytest.mark.parametrize(
    ("old", "new", "names"),
    [
        ("192.168.250.10", "203.0.113.1", "`address`"),
        ("192.168.250.10", "10.0.0.1", "localhost"),
        ("172.28.0.0/16", "203.0.113.0/24", "`networks.pods`"),
        ("v1.13.9", "v1.11.5", "`versions.talos`"),
        ("v1.36.3", "v1.36.99", "`versions.kubernetes`"),
        ("i915", "i916", "did you mean siderolabs/i915"),
        ("nuc", "NUC_1", "node name"),
        (', image: "openbao/openbao:2.7.2"', "", "`image`"),
        ("site: attic", "site: attic, disks: [{name: sda, size: 1TB}]", "`system: true`"),
    ],
)
def test_unsupported_spec_is_rejected_before_start(old: str, new: str, names: str, tmp_path: Path) -> None:
    with pytest.raises(requirements.CannotEmulate, match=names):
        embedded.start(parse(HOME.replace(old, new)), state_dir=tmp_path / "state")
    assert not list(tmp_path.iterdir())


def test_shared_pod_network_yields_distinct_addresses() -> None:
    other = parse(dump(reference()).replace("10.20.", "10.21.").replace("10.40.", "10.41."))
    assert set(host_loopback.list_required_addresses(reference())).isdisjoint(
        host_loopback.list_required_addresses(other)
    )


def test_addresses_are_reserved_and_released() -> None:
    cluster = build_home_cluster(f"{network(5)}.7.10")
    with (
        reservations.reserve_addresses(cluster),
        pytest.raises(EmulatorConflict),
        reservations.reserve_addresses(cluster),
    ):
        pass
    with reservations.reserve_addresses(cluster) as descriptors:
        assert len(descriptors) == 2


def test_planning_rejects_name_invalid_in_omni(tmp_path: Path) -> None:
    cluster = replace(build_home_cluster("10.3.4.5"), name="home.lab")
    with pytest.raises(CannotPlan, match="`name`"):
        plan_bringup(cluster, Target.for_loopback(tmp_path), "omni", compare_live=False)


def test_effects_refer_to_renamed_components(tmp_path: Path) -> None:
    cluster = build_home_cluster("10.3.4.5")
    plan = plan_bringup(cluster, Target.for_loopback(tmp_path), compare_live=False)
    assert {e.component for step in plan for e in resolve_effects(step, cluster)} == {
        "nuc",
        "kv",
        "safe",
        "kapi",
    }


def test_missing_firewall_is_assumed_only_for_emulator(tmp_path: Path) -> None:
    bare = Topology("bare", [component for component in reference() if not isinstance(component, Firewall)])
    imported = bare.with_component(replace(bare["us-east-1"], gaps=("firewall: not in the design",)))
    emulator = Target.for_loopback(tmp_path)
    real = Target("real", tmp_path)
    step = plan_bringup(imported, emulator, compare_live=False)["aws/security-group"]
    assert step.caution
    assert [rule["first"] for rule in step.settings["rules"] if "0.0.0.0/0" in rule["peers"]] == [51820]
    for draft in (PlanBuilder(bare, emulator), PlanBuilder(imported, real)):
        with pytest.raises(CannotPlan) as caught:
            build_ingress_rules(draft)
        repaired = parse(dump(bare) + str(caught.value).partition("\n")[2])
        assert len(build_ingress_rules(PlanBuilder(repaired, real))) == len(step.settings["rules"])


def test_a_repair_hint_appears_only_on_timeout(tmp_path: Path) -> None:
    progress: list[str] = []
    with (
        open_context(Target.for_loopback(tmp_path), "home") as context,
        pytest.raises(StepFailed, match="repair"),
    ):
        context.with_changes(report_progress=progress.append).wait_until(
            lambda: Absent("a learner", "repair"), 0.0, "voters"
        )
    assert progress == ["a learner"]


@pytest.mark.embedded
@pytest.mark.long
@pytest.mark.nightly
def test_two_clusters_come_up_side_by_side(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    clusters: dict[Literal["omni", "direct"], Topology] = {
        "omni": build_home_cluster("192.168.250.10"),
        "direct": build_home_cluster("172.16.250.10"),
    }
    try:
        for mode, cluster in clusters.items():
            target = embedded.start(cluster, mode=mode)
            run = start(plan_bringup(cluster, target), cluster, target)
            assert run.wait() is Outcome.DONE, run.text
            assert run.results()["verify/claims"].to_stored()["holds"]
    finally:
        stopped = [embedded.stop(cluster) for cluster in clusters.values()]
    assert stopped == [True, True]
