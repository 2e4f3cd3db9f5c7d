"""A real Omni answers as the emulated one does. It gets a cluster of its own for the time of each test.

``MESHLAB_OMNI`` is its endpoint, ``OMNI_SERVICE_ACCOUNT_KEY`` the key of an Operator there. Machines are used, and
wiped, only where ``MESHLAB_OMNI_MACHINES`` names them by UUID: three control planes and a worker, separated by commas.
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
from meshlab.live.omni.door import through_omni
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.systems.omni.rendering import template
from support import needs
from support.clock import until

ENDPOINT = os.environ.get("MESHLAB_OMNI", "")
MACHINES = [uuid for uuid in os.environ.get("MESHLAB_OMNI_MACHINES", "").split(",") if uuid]
MACHINES_TAKE_S = 1800.0
pytestmark = pytest.mark.skipif(not ENDPOINT, reason=needs.lacking("a real Omni"))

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
    """Our service account at the real Omni, and a name for a cluster that nobody else has."""

    def __init__(self) -> None:
        self.who = ServiceAccount.from_environment_value(os.environ["OMNI_SERVICE_ACCOUNT_KEY"])
        self.client = OmniClient(ENDPOINT, self.who)
        self.cluster = f"meshlab-{uuid4().hex[:8]}"

    def versions(self) -> tuple[str, str]:
        """Gives the newest Talos that it offers without a warning, and the newest Kubernetes for it."""

        def order(version: str) -> list[int]:
            return [int(part) for part in version.split(".")]

        offered = {
            one.id: list(one.spec.compatible_kubernetes_versions)
            for one in self.client.resources(types.TALOS_VERSION)
            if not one.spec.deprecated and "-" not in one.id and one.spec.compatible_kubernetes_versions
        }
        talos = max(offered, key=order)
        kubernetes = max((one for one in offered[talos] if "-" not in one), key=order)
        return f"v{talos}", f"v{kubernetes}"


def patiently(still: Callable[[], list[str]]) -> None:
    """Waits until nothing is left of what was given up."""
    until(lambda: not still(), "Omni to clean up", MACHINES_TAKE_S, pause_s=1.0)


@pytest.fixture
def account() -> Iterator[Account]:
    here = Account()
    yield here
    if clusters.of_cluster(here.client, here.cluster):
        clusters.delete(here.client, here.cluster, patiently)
    here.client.close()


def test_a_cluster_without_machines_is_made_compared_and_given_up(account: Account) -> None:
    client = account.client
    talos, kubernetes = account.versions()
    text = EMPTY.format(name=account.cluster, talos=talos, kubernetes=kubernetes)
    clusters.sync(client, clusters.changes(client, text), patiently)
    assert clusters.changes(client, text) == []
    with pytest.raises(OmniError) as refused:
        clusters.sync(client, clusters.changes(client, text.replace(kubernetes, "v1.20.0")), patiently)
    assert refused.value.code == "INVALID_ARGUMENT"
    said = Talosconfig.from_yaml(client.talosconfig(account.cluster))
    assert said.through_omni and said.cluster == account.cluster and said.identity == account.who.identity
    made = client.kubeconfig(account.cluster, "meshlab", ["system:masters"], timedelta(days=1))
    assert Kubeconfig.read(made).token_ends is not None
    clusters.delete(client, account.cluster, patiently)
    assert clusters.of_cluster(client, account.cluster) == []


def test_a_join_token_is_made_written_out_and_revoked(account: Account) -> None:
    client = account.client
    token = client.create_join_token(account.cluster, timedelta(hours=1))
    try:
        assert token.reveal_text() in client.join_config(token).reveal_text()
        assert f"jointoken={token.reveal_text()}" in client.join_arguments(token).reveal_text()
    finally:
        client.revoke_join_token(token)
    mine = [one.spec for one in client.resources(types.JOIN_TOKEN) if one.spec.name == account.cluster]
    assert all(one.revoked for one in mine)


@pytest.mark.skipif(not MACHINES, reason=needs.lacking("a real Omni", "and machines that it may wipe"))
def test_the_template_of_a_plan_makes_a_cluster_of_machines(account: Account, tmp_path: Path) -> None:
    client = account.client
    talos, kubernetes = account.versions()
    topology = reference()
    topology = replace(topology, versions=replace(topology.versions, talos=talos, kubernetes=kubernetes))
    plan = plan_bringup(topology, Target.for_loopback(tmp_path), mode="omni", looked=False)
    settings = dict(next(step for step in plan if step.id == "omni/cluster").settings)
    machines = dict(zip(["master-1", "master-2", "master-3", "worker-1"], MACHINES, strict=True))
    disk = client.get(types.MACHINE_STATUS, machines["worker-1"]).spec.hardware.blockdevices[0].linux_name
    nodes = {name: settings["nodes"][name] for name in machines}
    nodes["worker-1"] = nodes["worker-1"] | {"install_disk": disk}
    settings |= {"cluster": settings["cluster"] | {"name": account.cluster}, "nodes": nodes}

    clusters.sync(client, clusters.changes(client, template(settings, machines)), patiently)

    def running() -> bool:
        status = client.find(types.CLUSTER_STATUS, account.cluster)
        return status is not None and status.spec.ready and status.spec.machines.healthy == len(machines)

    until(running, "a cluster that Omni calls ready", MACHINES_TAKE_S, pause_s=1.0)
    for name, uuid in machines.items():
        with through_omni(ENDPOINT, account.who, account.cluster, uuid, timeout_s=30.0) as machine:
            assert machine.hostname() == name and machine.talos_version() == talos
            if name.startswith("master"):
                assert len(machine.etcd_member_list()) == 3
