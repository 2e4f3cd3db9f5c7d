"""Day-two plans on a real Omni: upgrade, scale down, replace a control-plane node, and destroy.

The requirements are those of `test_real_omni.py`, and siderolabs/talemu machines suffice. They run no pods,
KubeSpan or etcd, so steps that need those are skipped here and covered by
`tests/provision/e2e/test_through_omni.py`. The tests share one cluster and run in order.

If ``MESHLAB_OMNI_POWER_OFF`` is set to a command that powers off a machine (UUID as the last argument), the
node is powered off before it is replaced.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from uuid import uuid4

import pytest
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target, TargetTimeouts
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import destroy, detect_drift, plan_bringup
from meshlab.provision.maintenance import retire
from meshlab.provision.maintenance.running_versions import read_running_versions
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from support import needs

ENDPOINT = os.environ.get("MESHLAB_OMNI", "")
MACHINES = [uuid for uuid in os.environ.get("MESHLAB_OMNI_MACHINES", "").split(",") if uuid]
POWER_OFF = shlex.split(os.environ.get("MESHLAB_OMNI_POWER_OFF", ""))
pytestmark = [
    pytest.mark.skipif(not ENDPOINT, reason=needs.format_skip_reason("a real Omni")),
    pytest.mark.skipif(
        not MACHINES, reason=needs.format_skip_reason("a real Omni", "and machines that it may wipe")
    ),
]

NOT_SIMULATED = ("talos/mesh", "talos/etcd-voters", "talos/etcd-without-master-3", "verify/claims")
"""Steps that wait for KubeSpan tunnels, an etcd leader or pods."""
SPEC = """
meshlab: v1
name: {name}
versions: {{talos: v{talos}, kubernetes: v{kubernetes}, cni: flannel}}
networks: {{pods: "fd40::/56", services: "fd41::/112", endpoint: "https://kubernetes.internal:6443"}}
sites: [{{name: dc-1, place: datacentre}}]
machines:
{machines}
orchestrator: {{name: omni, endpoint: "{endpoint}", hosted: self}}
raft-groups: [{{name: etcd, engine: etcd, voters: [master-1, master-2, master-3]}}]
services: [{{name: kubernetes-api, role: api, members: [master-1, master-2, master-3], needs: [etcd]}}]
"""
MACHINE = (
    '- {{name: {name}, role: {role}, site: dc-1, address: "{address}", cores: 4, memory: 8GiB,'
    " disks: [{{name: {disk}, size: 50GB, medium: ssd, system: true}}]}}"
)


def parse_version(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


@dataclass
class Site:
    """A test cluster on a real Omni. `machine_ids` maps names in the spec to Omni IDs."""

    folder: Path
    client: OmniClient
    target: Target
    name: str
    machine_ids: dict[str, str]
    talos: tuple[str, str]
    kubernetes: tuple[str, str]

    def spec(self, *, talos: int = 0, kubernetes: int = 0) -> Topology:
        """Build the spec with the older (0) or newer (1) versions. Addresses are reread because they can change."""
        machines = []
        for name, id in self.machine_ids.items():
            status = self.client.get(types.MACHINE_STATUS, id).spec
            role = "control-plane" if name.startswith("master") else "worker"
            address = status.network.addresses[0].partition("/")[0]
            disk = status.hardware.blockdevices[0].linux_name.removeprefix("/dev/")
            machines.append(MACHINE.format(name=name, role=role, address=address, disk=disk))
        versions = {"talos": self.talos[talos], "kubernetes": self.kubernetes[kubernetes]}
        path = self.folder / "spec.yaml"
        path.write_text(
            SPEC.format(name=self.name, endpoint=ENDPOINT, machines="\n".join(machines), **versions)
        )
        return load(path)

    def run(self, plan: Plan, topology: Topology, *, override: bool = False) -> RunHandle:
        """Run a plan without the steps that talemu cannot complete.

        Wiping a control-plane node needs `override`, because the guard cannot confirm that talemu's etcd is healthy.
        """
        steps: list[Step] = []
        before: dict[str, tuple[str, ...]] = {}
        for step in plan:
            needs = tuple(dict.fromkeys(item for need in step.needs for item in before.get(need, (need,))))
            if step.id in NOT_SIMULATED:
                before[step.id] = needs  # dependents inherit the skipped step's dependencies
            else:
                reads = tuple(item for item in step.reads if item not in before)
                steps.append(replace(step, needs=needs, reads=reads))
        plan = replace(plan, steps=tuple(steps))
        with Journal(Workspace.ensure(self.target, plan.cluster).journal) as journal:
            approval = approve(plan, format_approval_phrase(plan), journal)
            override_phrase = format_approval_phrase(plan, "override")
            override_approval = (
                approve(plan, override_phrase, journal, purpose="override") if override else None
            )
        run = start_or_attach(plan, topology, self.target, approval, override=override_approval)
        assert run.wait() is Outcome.DONE, run.text
        return run

    def versions(self, topology: Topology) -> tuple[set[str], set[str]]:
        """Return the running Talos and Kubernetes versions."""
        with open_context(self.target, self.name) as context:
            report = read_running_versions(context, topology)
        return set(report.talos.values()), set(report.kubernetes.values())


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    account = ServiceAccount.from_environment_value(os.environ["OMNI_SERVICE_ACCOUNT_KEY"])
    folder = tmp_path_factory.mktemp("day-two")
    target = Target(
        "real-omni", folder / "state", omni_endpoint=ENDPOINT, mode="omni", timeouts=TargetTimeouts(poll=1.0)
    )
    with OmniClient(ENDPOINT, account) as client:
        offered = {
            item.id: {version for version in item.spec.compatible_kubernetes_versions if "-" not in version}
            for item in client.resources(types.TALOS_VERSION)
            if not item.spec.deprecated and "-" not in item.id
        }
        talos = sorted(offered, key=parse_version)[-2:]
        both = sorted(offered[talos[0]] & offered[talos[1]], key=parse_version)
        uses = dict(zip(["master-1", "master-2", "master-3", "worker-1"], MACHINES, strict=True))
        name = f"meshlab-{uuid4().hex[:8]}"
        omni_site = Site(folder, client, target, name, uses, (talos[0], talos[1]), (both[-2], both[-1]))
        yield omni_site
        if client.find(types.CLUSTER, name):
            topology = omni_site.spec(talos=1, kubernetes=1)
            omni_site.run(destroy(topology, target, fresh=True), topology, override=True)


def test_bringup_leaves_no_drift(site: Site) -> None:
    site.run(plan_bringup(site.spec(), site.target), site.spec())
    topology = site.spec()
    report = detect_drift(topology, site.target)
    assert {item.step for item in report.differences} <= set(NOT_SIMULATED) and not report.unreachable
    site.target.save(site.folder / "target.json")
    result = CliRunner().invoke(
        app, ["status", topology.origin, "--target", str(site.folder / "target.json"), "--json"]
    )
    machines = json.loads(result.output)["machines"]
    assert {name: item["talos"] for name, item in machines.items()} == dict.fromkeys(site.machine_ids, "up")


def test_talos_upgrade(site: Site) -> None:
    newer = site.spec(talos=1)
    run = site.run(plan_upgrade(newer, site.target, "talos"), newer)
    assert run.results()["omni/talos-upgraded"].to_stored()["machines"] == len(newer.control_plane)
    assert site.versions(newer) == ({f"v{site.talos[1]}"}, {f"v{site.kubernetes[0]}"})
    assert plan_upgrade(newer, site.target, "talos").empty


def test_kubernetes_upgrade(site: Site) -> None:
    newer = site.spec(talos=1, kubernetes=1)
    site.run(plan_upgrade(newer, site.target, "kubernetes"), newer)
    assert site.versions(newer) == ({f"v{site.talos[1]}"}, {f"v{site.kubernetes[1]}"})


def test_retired_worker_replaces_control_plane_node(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    topology = site.spec(talos=1, kubernetes=1)
    site.run(retire.plan_retirement(topology, site.target, ["worker-1"]), topology)
    free = site.machine_ids.pop("worker-1")
    assert site.client.get(types.MACHINE_STATUS, free).spec.cluster == ""

    # talemu reports only the names of etcd members, so supply their addresses.
    monkeypatch.setattr(
        retire, "_require_etcd_members", lambda now: [m.address for m in now.topology.control_plane]
    )
    topology = site.spec(talos=1, kubernetes=1)
    removed = site.machine_ids["master-3"]
    if POWER_OFF:
        subprocess.run([*POWER_OFF, removed], check=True)
    lost = ["master-3"] if POWER_OFF else []
    plan = retire.plan_retirement(topology, site.target, ["master-3"], lost)
    site.run(plan, topology, override=not lost)
    assert site.client.find(types.CLUSTER_MACHINE_STATUS, removed) is None

    site.machine_ids["master-3"] = free
    site.run(plan_bringup(site.spec(talos=1, kubernetes=1), site.target), site.spec(talos=1, kubernetes=1))
    report = detect_drift(site.spec(talos=1, kubernetes=1), site.target)
    assert {item.step for item in report.differences} <= set(NOT_SIMULATED) and not report.unreachable


def test_destroy_releases_all_machines(site: Site) -> None:
    topology = site.spec(talos=1, kubernetes=1)
    site.run(destroy(topology, site.target), topology, override=True)
    assert clusters.list_cluster_resources(site.client, site.name) == []
    machines = [site.client.get(types.MACHINE_STATUS, id).spec for id in site.machine_ids.values()]
    assert [item.cluster for item in machines] == [""] * len(site.machine_ids)
    assert destroy(topology, site.target).empty
