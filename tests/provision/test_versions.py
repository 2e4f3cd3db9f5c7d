"""The images that a spec can set, and the checks that versions are current."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.doctor.versions import check_chain_clients
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.kubernetes.images import list_required_images


def with_workload(cluster: Topology, name: str, **fields: str) -> Topology:
    return cluster.with_component(replace(cluster.workload(name), **fields))


def with_images(cluster: Topology, images: dict[str, str]) -> Topology:
    return replace(cluster, versions=replace(cluster.versions, images=tuple(sorted(images.items()))))


@pytest.fixture
def current(cluster: Topology) -> Topology:
    """The reference, with a row that gives Agave a minimum for its next floor."""
    floor = {
        "chain": "solana",
        "network": "mainnet",
        "fork": "the version floor of 5.0",
        "date": "2027-02-01",
    }
    floor |= {"client": "agave", "minimum": "5.0.0"}
    cluster = with_workload(cluster, "solana", image="acme/agave:v5.0.0")
    return replace(cluster, tables=replace(cluster.tables, forks=(tuple(floor.items()),)))


def test_the_reference_lacks_only_the_releases_for_the_next_forks(
    cluster: Topology, current: Topology
) -> None:
    results = check_chain_clients(cluster)
    assert [result.id for result in results if result.status != "pass"] == ["version.agave/solana"]
    assert [result.status for result in check_chain_clients(current)] == ["pass"] * 4


@pytest.mark.parametrize(
    ("workload", "field", "image", "check"),
    [
        ("solana", "image", "acme/agave:v4.2.2", "version.agave/solana"),
        ("solana", "image", "acme/agave:latest", "version.agave/solana"),
        ("ethereum", "consensus_image", "sigp/lighthouse:v7.1.0", "version.lighthouse/ethereum"),
        ("tron", "image", "tronprotocol/java-tron:GreatVoyage-v4.8.1", "version.java-tron/tron"),
    ],
)
def test_an_outdated_chain_client_warns(
    current: Topology, workload: str, field: str, image: str, check: str
) -> None:
    results = check_chain_clients(with_workload(current, workload, **{field: image}))
    assert [result.id for result in results if result.status != "pass"] == [check]


@pytest.mark.parametrize(("tag", "status"), [("v7.1.0", "fail"), ("v8.3.3", "unknown"), ("v99.0.0", "pass")])
def test_only_a_missed_past_fork_blocks_a_first_bring_up(cluster: Topology, tag: str, status: str) -> None:
    results = check_chain_clients(
        with_workload(cluster, "ethereum", consensus_image=f"sigp/lighthouse:{tag}")
    )
    [result] = (result for result in results if result.id == "version.lighthouse/ethereum")
    assert result.status == status
    assert (f"--skip-check {result.id}" in result.fix) == (status == "fail")


def test_the_consensus_and_probe_images_reach_the_plan(cluster: Topology, tmp_path: Path) -> None:
    cluster = with_workload(cluster, "ethereum", consensus_image="mirror.lab/lighthouse:v8.3.0")
    cluster = with_images(cluster, {"probe": "mirror.lab/busybox:1.37"})
    plan = plan_bringup(cluster, Target("live", tmp_path), "direct", compare_live=False)
    pod = plan["kubernetes/ethereum-statefulset"].settings["manifest"]["spec"]["template"]["spec"]
    assert [container["image"] for container in pod["containers"]] == [
        cluster.workload("ethereum").image,
        "mirror.lab/lighthouse:v8.3.0",
    ]
    assert plan["verify/claims"].settings["probe_image"] == "mirror.lab/busybox:1.37"


@pytest.mark.parametrize(
    ("workload", "image"), [("tron", "sigp/lighthouse:v8.2.3"), ("ethereum", "acme/prysm:v7")]
)
def test_an_unusable_consensus_image_is_refused(
    cluster: Topology, target: Target, workload: str, image: str
) -> None:
    with pytest.raises(CannotPlan, match="consensus"):
        plan_bringup(with_workload(cluster, workload, consensus_image=image), target, compare_live=False)


def test_doctor_checks_the_images_of_the_spec(cluster: Topology, tmp_path: Path) -> None:
    components = ("kubelet", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
    overrides = {name: f"mirror.lab/{name}" for name in components}
    overrides |= {name: f"mirror.lab/{name}:v1" for name in ("etcd", "coredns", "probe")}
    cluster = replace(with_images(cluster, overrides), installer_image="mirror.lab/installer")
    required = list_required_images(PlanBuilder(cluster, Target("live", tmp_path)))
    assert f"mirror.lab/kubelet:{cluster.versions.kubernetes}" in required
    assert f"mirror.lab/installer:{cluster.versions.talos}" in required
    defaults = {
        image.partition(":")[0] for image in required if image.startswith(("ghcr.io", "registry.k8s.io"))
    }
    assert defaults == {
        "ghcr.io/siderolabs/flannel",
        "registry.k8s.io/pause",
        "registry.k8s.io/networking/kube-network-policies",
    }
