"""End-to-end runs of a cluster that is created with Talos 1.14, in an existing VPC."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Literal

import pytest

from meshlab.emulate import lifecycle
from meshlab.live import yaml_text
from meshlab.live.talos.config_view import ConfigView
from meshlab.model.spec import load
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support.addresses import network
from support.e2e_cluster import start
from support.fixed_versions import read_with_fixed_versions

pytestmark = [pytest.mark.embedded, pytest.mark.long]

COREDNS = "mirror.lab/coredns:v1.14.7"


@pytest.mark.parametrize("mode", [pytest.param("direct", marks=pytest.mark.nightly), "omni"])
def test_bring_up_kubernetes_upgrade_and_destroy(tmp_path: Path, mode: Literal["direct", "omni"]) -> None:
    text = read_with_fixed_versions("examples/existing-vpc.yaml")
    text = text.replace("10.30.", f"{network(6)}.").replace(
        "networks:", f"networks:\n  pods: {network(8)}.0.0/16"
    )
    text = text.replace("v1.36.3", f'v1.36.3, images: {{coredns: "{COREDNS}"}}')
    spec = tmp_path / "cluster.yaml"
    spec.write_text(text + ("orchestrator: {name: omni}\n" if mode == "omni" else ""), encoding="utf-8")
    cluster = load(spec)
    try:
        target = lifecycle.up(spec, state=tmp_path / "state", mode=mode)
        run = start(plan_bringup(cluster, target), cluster, target)
        assert run.wait() is Outcome.DONE, run.text

        cluster = replace(cluster, versions=replace(cluster.versions, kubernetes="v1.37.3"))
        run = start(plan_upgrade(cluster, target, "kubernetes"), cluster, target)
        assert run.wait() is Outcome.DONE, run.text
        assert plan_bringup(cluster, target).empty

        with open_context(target, cluster.name) as context:
            nodes = context.connections.kubernetes.list("v1", "Node")
            deployment = context.connections.kubernetes.get("apps/v1", "Deployment", "coredns", "kube-system")
            if mode == "direct":
                with context.connections.talos(cluster.machines[0].address) as client:
                    config = ConfigView(yaml_text.load_all(client.machine_configuration().reveal()))
                assert config.get_value("machine.install.image").startswith("factory.talos.dev/")
        assert {node["status"]["nodeInfo"]["kubeletVersion"] for node in nodes} == {"v1.37.3"}
        assert {node["status"]["nodeInfo"]["osImage"] for node in nodes} == {"Talos (v1.14.7)"}
        assert not any(node["spec"].get("taints") for node in nodes)
        assert deployment["spec"]["template"]["spec"]["containers"][0]["image"] == COREDNS

        run = start(destroy(cluster, target), cluster, target)
        assert run.wait() is Outcome.DONE, run.text
    finally:
        lifecycle.down(tmp_path / "state")
