"""Check that a real Omni behaves like the emulator. Each test uses a temporary cluster.

``MESHLAB_OMNI`` is its endpoint, ``OMNI_SERVICE_ACCOUNT_KEY`` the key of an Operator there. Machines are used, and
wiped, only where ``MESHLAB_OMNI_MACHINES`` names them by UUID: three control planes and a worker, separated by
commas.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from uuid import uuid4

import pytest

from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.omni.talos_proxy import connect_through_omni
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.rendering import render_template
from support import needs
from support.clock import until
from support.omni_templates import diff_template

ENDPOINT = os.environ.get("MESHLAB_OMNI", "")
MACHINES = [uuid for uuid in os.environ.get("MESHLAB_OMNI_MACHINES", "").split(",") if uuid]
MACHINE_TIMEOUT_S = 1800.0
pytestmark = pytest.mark.skipif(not ENDPOINT, reason=needs.format_skip_reason("a real Omni"))

EMPTY = """
kind: Cluster
name: {name}
kubernetes: {{version: {kubernetes}}}
talos: {{version: {talos}}}
patches:
- name: settings
  inline: {{machine: {{sysctls: {{vm.max_map_count: "262144"}}}}}}
---
kind: ControlPlane
---
kind: Workers
"""


class Account:
    """A service account on the real Omni, and a unique cluster name."""

    def __init__(self) -> None:
        self.service_account = ServiceAccount.from_environment_value(os.environ["OMNI_SERVICE_ACCOUNT_KEY"])
        self.client = OmniClient(ENDPOINT, self.service_account)
        self.cluster = f"meshlab-{uuid4().hex[:8]}"

    def versions(self) -> tuple[str, str]:
        """Return the newest stable Talos version on offer, and its newest compatible Kubernetes version."""

        def order(version: str) -> list[int]:
            return [int(part) for part in version.split(".")]

        offered = {
            item.id: list(item.spec.compatible_kubernetes_versions)
            for item in self.client.resources(types.TALOS_VERSION)
            if not item.spec.deprecated and "-" not in item.id and item.spec.compatible_kubernetes_versions
        }
        talos = max(offered, key=order)
        kubernetes = max((item for item in offered[talos] if "-" not in item), key=order)
        return f"v{talos}", f"v{kubernetes}"


def wait_for_teardown(list_remaining: Callable[[], list[str]]) -> None:
    until(lambda: not list_remaining(), "Omni to clean up", MACHINE_TIMEOUT_S, pause_s=1.0)


@pytest.fixture
def account() -> Iterator[Account]:
    omni = Account()
    yield omni
    if clusters.list_cluster_resources(omni.client, omni.cluster):
        clusters.delete(omni.client, omni.cluster, wait_for_teardown)
    omni.client.close()


def test_empty_cluster_lifecycle(account: Account) -> None:
    client = account.client
    talos, kubernetes = account.versions()
    text = EMPTY.format(name=account.cluster, talos=talos, kubernetes=kubernetes)
    clusters.sync(client, diff_template(client, text), wait_for_teardown)
    assert diff_template(client, text) == []
    with pytest.raises(OmniError) as refused:
        clusters.sync(client, diff_template(client, text.replace(kubernetes, "v1.20.0")), wait_for_teardown)
    assert refused.value.code == "INVALID_ARGUMENT"
    talosconfig = Talosconfig.from_yaml(client.talosconfig(account.cluster))
    assert (
        talosconfig.through_omni
        and talosconfig.cluster == account.cluster
        and talosconfig.identity == account.service_account.identity
    )
    kubeconfig = client.kubeconfig(account.cluster, "meshlab", ["system:masters"], timedelta(days=1))
    assert Kubeconfig.read(kubeconfig).token_expires_at is not None
    clusters.delete(client, account.cluster, wait_for_teardown)
    assert clusters.list_cluster_resources(client, account.cluster) == []


def test_join_token_lifecycle(account: Account) -> None:
    client = account.client
    token = client.create_join_token(account.cluster, timedelta(hours=1))
    try:
        assert token.reveal_text() in client.join_config(token).reveal_text()
        assert f"jointoken={token.reveal_text()}" in client.join_arguments(token).reveal_text()
    finally:
        client.revoke_join_token(token)
    tokens = [item.spec for item in client.resources(types.JOIN_TOKEN) if item.spec.name == account.cluster]
    assert all(item.revoked for item in tokens)


@pytest.mark.skipif(
    not MACHINES, reason=needs.format_skip_reason("a real Omni", "and machines that it may wipe")
)
def test_plan_template_creates_ready_cluster(account: Account, tmp_path: Path) -> None:
    client = account.client
    talos, kubernetes = account.versions()
    topology = reference()
    topology = replace(topology, versions=replace(topology.versions, talos=talos, kubernetes=kubernetes))
    plan = plan_bringup(topology, Target.for_loopback(tmp_path), mode="omni", compare_live=False)
    template = SyncOmniCluster.from_step(plan["omni/cluster"]).template
    machines = dict(zip(["master-1", "master-2", "master-3", "worker-1"], MACHINES, strict=True))
    disk = client.get(types.MACHINE_STATUS, machines["worker-1"]).spec.hardware.blockdevices[0].linux_name
    nodes = {name: template.nodes[name] for name in machines}
    nodes["worker-1"] = replace(nodes["worker-1"], install_disk=disk)
    template = replace(template, cluster=replace(template.cluster, name=account.cluster), nodes=nodes)

    clusters.sync(client, diff_template(client, render_template(template, machines)), wait_for_teardown)

    def running() -> bool:
        status = client.find(types.CLUSTER_STATUS, account.cluster)
        return status is not None and status.spec.ready and status.spec.machines.healthy == len(machines)

    until(running, "a cluster that Omni calls ready", MACHINE_TIMEOUT_S, pause_s=1.0)
    for name, uuid in machines.items():
        with connect_through_omni(
            ENDPOINT, account.service_account, account.cluster, uuid, timeout_s=30.0
        ) as machine:
            assert machine.hostname() == name and machine.talos_version() == talos
            if name.startswith("master"):
                assert len(machine.etcd_member_list()) == 3
