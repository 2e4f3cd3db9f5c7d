"""Day two on a real Omni, by the product's own plans: upgraded, shrunk, a master replaced, given up.

Needs what `test_real_omni.py` needs, and machines of siderolabs/talemu are enough. These run no pods, no KubeSpan and
no etcd of their own, so the steps that ask for these are left out here; they are played on the stand-in
(`tests/provision/e2e/test_through_omni.py`). One cluster goes through all tests, in their order.

Where ``MESHLAB_OMNI_POWER_OFF`` is a command that takes the power from a machine (its UUID is the last argument), the
master that is replaced is a dead one.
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

from meshlab.cli import app
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Patience, Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import destroy, drift, plan_bringup
from meshlab.provision.maintenance import retire
from meshlab.provision.maintenance.running import running
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import Attached, start_or_attach
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import opened
from support import needs

ENDPOINT = os.environ.get("MESHLAB_OMNI", "")
MACHINES = [uuid for uuid in os.environ.get("MESHLAB_OMNI_MACHINES", "").split(",") if uuid]
POWER_OFF = shlex.split(os.environ.get("MESHLAB_OMNI_POWER_OFF", ""))
pytestmark = [
    pytest.mark.skipif(not ENDPOINT, reason=needs.lacking("a real Omni")),
    pytest.mark.skipif(not MACHINES, reason=needs.lacking("a real Omni", "and machines that it may wipe")),
]

NOT_SIMULATED = ("talos/mesh", "talos/etcd-voters", "talos/etcd-without-master-3", "verify/claims")
"""Steps that wait for tunnels, for a leader of etcd, for pods."""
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


def numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


@dataclass
class Site:
    """Machines that a real Omni has for us, and the cluster that is made of them.

    Parameters
    ----------
    uses
        By the name in the spec, the id of the machine.
    """

    folder: Path
    client: OmniClient
    target: Target
    name: str
    uses: dict[str, str]
    talos: tuple[str, str]
    kubernetes: tuple[str, str]

    def spec(self, *, talos: int = 0, kubernetes: int = 0) -> Topology:
        """Gives the spec with the older (0) or newer (1) versions; a simulated machine has a new address at times."""
        machines = []
        for name, id in self.uses.items():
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

    def run(self, plan: Plan, topology: Topology, *, override: bool = False) -> Attached:
        """Carries a plan out, without the steps for which a simulated machine has no answer.

        The guard is overridden where a master's data go: it asks etcd, and a simulated one does not say that it serves.
        """
        steps: list[Step] = []
        before: dict[str, tuple[str, ...]] = {}
        for step in plan:
            needs = tuple(dict.fromkeys(one for need in step.needs for one in before.get(need, (need,))))
            if step.id in NOT_SIMULATED:
                before[step.id] = needs  # who waits for it waits for what it waited for
            else:
                reads = tuple(one for one in step.reads if one not in before)
                steps.append(replace(step, needs=needs, reads=reads))
        plan = replace(plan, steps=tuple(steps))
        with Journal(Workspace.of(self.target, plan.cluster).journal) as journal:
            approval = approve(plan, phrase(plan), journal)
            word = phrase(plan, "override")
            against = approve(plan, word, journal, purpose="override") if override else None
        run = start_or_attach(plan, topology, self.target, approval, override=against)
        assert run.wait() is Outcome.DONE, run.text
        return run

    def versions(self, topology: Topology) -> tuple[set[str], set[str]]:
        """Gives the Talos and the Kubernetes that run there."""
        with opened(self.target, self.name) as context:
            found = running(context, topology)
        return set(found.talos.values()), set(found.kubernetes.values())


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    account = ServiceAccount.from_environment_value(os.environ["OMNI_SERVICE_ACCOUNT_KEY"])
    folder = tmp_path_factory.mktemp("day-two")
    target = Target(
        "real-omni", folder / "state", omni_endpoint=ENDPOINT, mode="omni", patience=Patience(poll=1.0)
    )
    with OmniClient(ENDPOINT, account) as client:
        offered = {
            one.id: {version for version in one.spec.compatible_kubernetes_versions if "-" not in version}
            for one in client.resources(types.TALOS_VERSION)
            if not one.spec.deprecated and "-" not in one.id
        }
        talos = sorted(offered, key=numbers)[-2:]
        both = sorted(offered[talos[0]] & offered[talos[1]], key=numbers)
        uses = dict(zip(["master-1", "master-2", "master-3", "worker-1"], MACHINES, strict=True))
        name = f"meshlab-{uuid4().hex[:8]}"
        here = Site(folder, client, target, name, uses, (talos[0], talos[1]), (both[-2], both[-1]))
        yield here
        if client.find(types.CLUSTER, name):
            topology = here.spec(talos=1, kubernetes=1)
            here.run(destroy(topology, target, fresh=True), topology, override=True)


def test_a_cluster_comes_up_by_the_plan_and_differs_in_nothing_that_omni_has(site: Site) -> None:
    site.run(plan_bringup(site.spec(), site.target), site.spec())
    topology = site.spec()
    found = drift(topology, site.target)
    assert {one.step for one in found.differences} <= set(NOT_SIMULATED) and not found.unseen
    site.target.save(site.folder / "target.json")
    told = CliRunner().invoke(
        app, ["status", topology.origin, "--target", str(site.folder / "target.json"), "--json"]
    )
    machines = json.loads(told.output)["machines"]
    assert {name: one["talos"] for name, one in machines.items()} == dict.fromkeys(site.uses, "up")


def test_omni_upgrades_talos_machine_after_machine_where_no_pod_has_to_move(site: Site) -> None:
    newer = site.spec(talos=1)
    run = site.run(plan_upgrade(newer, site.target, "talos"), newer)
    assert run.results()["omni/talos-upgraded"]["machines"] == len(site.uses)
    assert site.versions(newer) == ({f"v{site.talos[1]}"}, {f"v{site.kubernetes[0]}"})
    assert plan_upgrade(newer, site.target, "talos").empty


def test_omni_upgrades_every_program_of_kubernetes(site: Site) -> None:
    newer = site.spec(talos=1, kubernetes=1)
    site.run(plan_upgrade(newer, site.target, "kubernetes"), newer)
    assert site.versions(newer) == ({f"v{site.talos[1]}"}, {f"v{site.kubernetes[1]}"})


def test_a_worker_leaves_and_its_machine_takes_the_place_of_a_master(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    topology = site.spec(talos=1, kubernetes=1)
    site.run(retire.plan_retirement(topology, site.target, ["worker-1"]), topology)
    free = site.uses.pop("worker-1")
    assert site.client.get(types.MACHINE_STATUS, free).spec.cluster == ""

    # Of etcd's members a simulated machine tells the names only: that all are in it is said here.
    monkeypatch.setattr(retire, "_members", lambda now: [m.address for m in now.topology.control_plane])
    topology = site.spec(talos=1, kubernetes=1)
    left = site.uses["master-3"]
    if POWER_OFF:
        subprocess.run([*POWER_OFF, left], check=True)
    lost = ["master-3"] if POWER_OFF else []
    plan = retire.plan_retirement(topology, site.target, ["master-3"], lost)
    site.run(plan, topology, override=not lost)
    assert site.client.find(types.CLUSTER_MACHINE_STATUS, left) is None

    site.uses["master-3"] = free
    site.run(plan_bringup(site.spec(talos=1, kubernetes=1), site.target), site.spec(talos=1, kubernetes=1))
    found = drift(site.spec(talos=1, kubernetes=1), site.target)
    assert {one.step for one in found.differences} <= set(NOT_SIMULATED) and not found.unseen


def test_a_destroy_leaves_its_machines_free_and_nothing_else(site: Site) -> None:
    topology = site.spec(talos=1, kubernetes=1)
    site.run(destroy(topology, site.target), topology, override=True)
    assert clusters.of_cluster(site.client, site.name) == []
    machines = [site.client.get(types.MACHINE_STATUS, id).spec for id in site.uses.values()]
    assert [one.cluster for one in machines] == [""] * len(site.uses)
    assert destroy(topology, site.target).empty
