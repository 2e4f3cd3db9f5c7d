"""End-to-end runs with patches: Cilium from rendered manifests, and config changes that roll through a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.session import open_context
from support.addresses import network
from support.e2e_cluster import start

pytestmark = [pytest.mark.embedded, pytest.mark.long]

CILIUM = """\
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cilium, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: cilium}}
  template:
    metadata: {labels: {k8s-app: cilium}}
    spec:
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
        - name: cilium-agent
          image: quay.io/cilium/cilium:v1.19.0
          env: [{name: GOMEMLIMIT, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "1"}}}]
"""
CHANGE = """\
machine: {files: [{path: /var/key, op: create, permissions: 0600, content: hunter2}]}
---
{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, mtu: 9000}
"""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[tuple[Topology, Target]]:
    spec = tmp_path / "cilium.yaml"
    text = data_file("examples/cilium.yaml").read_text().replace("10.40.", f"{network(7)}.")
    # The emulator must not pass this flag to its etcd, which could not start with it.
    text = text.replace(
        "          proxy:", "          etcd: {extraArgs: {listen-metrics-urls: invalid}}\n          proxy:"
    )
    spec.write_text(f"{text}networks: {{pods: {network(8)}.0.0/16}}\n")
    (tmp_path / "cilium-manifests.yaml").write_text(CILIUM)
    (tmp_path / "change.yaml").write_text(CHANGE)
    try:
        yield load(spec), lifecycle.up(spec, state=tmp_path / "state", mode="direct")
    finally:
        lifecycle.down(tmp_path / "state")


def read_boot_ids(cluster: Topology, target: Target) -> set[str]:
    boot_ids = set()
    with open_context(target, cluster.name) as context:
        for machine in cluster.machines:
            with context.connections.talos(machine.address) as client:
                boot_ids.add(client.boot_id())
    return boot_ids


def test_cilium_cluster_comes_up_and_takes_a_change_one_node_at_a_time(site: tuple[Topology, Target]) -> None:
    cluster, target = site
    run = start(plan_bringup(cluster, target), cluster, target)
    assert run.wait() is Outcome.DONE, run.text
    assert plan_bringup(cluster, target).empty
    with open_context(target, cluster.name) as context:
        daemon_sets = context.connections.kubernetes.list("apps/v1", "DaemonSet")
    assert [item["metadata"]["name"] for item in daemon_sets] == ["cilium"]
    boot_ids = read_boot_ids(cluster, target)

    # One control-plane node cannot reboot without an outage, so it gets a change that needs none.
    worker = replace(cluster.machine("worker-1"), patches=("change.yaml",))
    master = replace(cluster.machine("master-1"), sysctls=("vm.swappiness=10",))
    changed = cluster.with_component(worker).with_component(master)
    plan = plan_bringup(changed, target)
    edits = {edit.path: edit.reboots for edit in plan.edits["talos/worker-1-config"]}
    assert edits == {"document LinkConfig eth1": False, "machine.files[0]": True}
    assert {"talos/ready-master-1", "kubernetes/workloads-before-worker-1"} <= plan.ancestors(
        "talos/worker-1-config"
    )
    run = start(plan, changed, target)
    assert run.wait() is Outcome.DONE, run.text

    assert len(read_boot_ids(cluster, target) - boot_ids) == 1
    assert plan_bringup(changed, target).empty
    with open_context(target, cluster.name) as context:
        assert context.journal
        records = [record for record in context.journal.records() if record.step == "talos/worker-1-config"]
    assert any(record.kind is RecordKind.PROGRESS and "reverts" in record.text for record in records)
    stored = [path for path in target.cluster_directory(cluster.name).rglob("*") if path.is_file()]
    assert stored and not any(b"hunter2" in path.read_bytes() for path in stored)
