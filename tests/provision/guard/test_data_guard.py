"""No last copy of any data is wiped without consent that names it.

`Disks` is the independent record: it knows where each copy lives, and renders what Kubernetes and Talos would report.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, repeat
from random import Random
from types import SimpleNamespace

import pytest

from fakes.manifests import build_chain_affinity
from fakes.racks import HOSTS, start_bare_metal_site
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import TargetTimeouts
from meshlab.model.constraints import Volume
from meshlab.provision.bringup import destroy
from meshlab.provision.guard.data import DestroyGate, guard_data, with_data_losses
from meshlab.provision.maintenance.recovery import etcd
from meshlab.provision.manifests.chains import build_labels
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.data_loss import format_data_losses
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.approval import NotApproved, require_data_consent
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems import verify
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.table import SYSTEMS
from meshlab.provision.systems.talos.calls import EtcdMembership
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport
from support.archive_server import build_archive, serve_archive

HOSTNAME = "kubernetes.io/hostname"
DATA_DISK = "/var/mnt/disk"


@dataclass
class Copy:
    """A copy on a disk. Its Kubernetes object outlives a wipe, as that of a detached volume does."""

    kind: str
    name: str
    node: str
    path: str
    failed: bool = False
    erased: bool = False
    annotations: dict | None = None
    archive_url: str = ""


def make_replica(name, node, disk="/var/lib/longhorn", **state):
    return Copy("longhorn", name, node, f"{disk}/replicas/{name}-1a2b", **state)


def make_monitor(node):
    return Copy("mon", "rook-ceph-mon", node, f"/var/lib/rook/mon-{node}/data")


def render(copy):
    """Yield the kind and content of each object that declares a copy."""
    metadata = {"name": copy.name, "namespace": "app"}
    claim = {"claimRef": metadata}
    volumes = [{"name": "ceph-daemon-data", "hostPath": {"path": copy.path}}]
    if copy.kind == "chain":
        metadata = {"name": f"data-{copy.name}", "namespace": "chains"}
        claim = {"claimRef": metadata}
        status = {"conditions": [{"type": "Ready", "status": str(not copy.failed)}]}
        labels = build_labels("tron") | {"meshlab/workload": "trx", "controller-revision-hash": "a"}
        pod = {"name": copy.name, "namespace": "chains", "labels": labels}
        yield (
            "Pod",
            {"metadata": pod, "spec": {"affinity": build_chain_affinity(copy.node)}, "status": status},
        )
        own = pod | {"name": copy.name.removesuffix("-0"), "generation": 1, "annotations": copy.annotations}
        template = {"metadata": pod, "spec": {"affinity": build_chain_affinity(copy.node)}}
        if copy.archive_url:
            variable = {"name": "ARCHIVE_URL", "value": copy.archive_url}
            template["spec"]["initContainers"] = [{"name": "initial-data", "env": [variable]}]
        rollout = {"observedGeneration": 1, "updateRevision": "a"}
        yield "StatefulSet", {"metadata": own, "spec": {"template": template}, "status": rollout}
    if copy.kind in ("local", "chain"):
        rule = {"key": HOSTNAME, "operator": "In", "values": [copy.node]}
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}
        spec = claim | {"hostPath": {"path": copy.path}, "nodeAffinity": affinity}
        yield "PersistentVolume", {"metadata": metadata, "spec": spec}
    elif copy.kind == "longhorn":
        disk, _, directory = copy.path.partition("/replicas/")
        spec = {
            "volumeName": copy.name,
            "nodeID": copy.node,
            "diskPath": disk,
            "dataDirectoryName": directory,
        }
        spec |= {"healthyAt": "2026-01-01T00:00:00Z", "failedAt": "2026-01-02T00:00:00Z" * copy.failed}
        yield "Replica", {"metadata": metadata, "spec": spec}
        yield "PersistentVolume", {"metadata": metadata, "spec": claim | {"csi": {"volumeHandle": copy.name}}}
    elif copy.kind == "host":
        spec = {"nodeName": copy.node, "volumes": volumes, "containers": [{"volumeMounts": volumes}]}
        yield "Pod", {"metadata": metadata, "spec": spec}
    else:
        spec = {"template": {"spec": {"nodeSelector": {HOSTNAME: copy.node}, "volumes": volumes}}}
        metadata["labels"] = {"app": f"rook-ceph-{copy.kind}"}
        yield (
            "Deployment",
            {"metadata": metadata, "spec": spec, "status": {"readyReplicas": int(not copy.failed)}},
        )


class Disks:
    def __init__(self, topology, *copies):
        self.topology = topology
        self.copies = list(copies)
        self.names = {machine.address: machine.name for machine in topology.machines}
        self.kubernetes = self
        self.api_is_up = True
        self.silent = set()
        self.volumes = []
        self.approved = set()
        journal = SimpleNamespace(approved_wipes=lambda: self.approved)
        target = SimpleNamespace(timeouts=TargetTimeouts(poll=0, replicas_healthy=0.5), real=True)
        self.context = OperationContext(target, topology.name, None, self, journal)
        self.heights = count(1)

    def request(self, *_, **__):
        return {"block_header": {"raw_data": {"number": next(self.heights), "timestamp": time.time() * 1000}}}

    def find(self, *_):
        return None

    def ready(self):
        return self.api_is_up

    def list(self, api_version, kind, namespace=None):
        if kind == "Node":
            return [self._render_node(name, address) for address, name in self.names.items()]
        objects = [item for copy in self.copies for item_kind, item in render(copy) if item_kind == kind]
        if kind == "Replica" and not objects:
            raise KubernetesError("not found", 404)
        return objects

    def _render_node(self, name, address):
        addresses = [{"type": "InternalIP", "address": address}]
        status = {"addresses": addresses, "conditions": [{"type": "Ready", "status": "True"}]}
        return {"metadata": {"name": name, "labels": {HOSTNAME: name}}, "status": status}

    def talos(self, address, **_):
        if self.names[address] in self.silent:
            raise TalosError("UNAVAILABLE", "no answer", address, "List")
        devices = {"/var": "/dev/sda4", "/var/mnt/folder": "/dev/sda4", DATA_DISK: "/dev/sdb1"}
        client = SimpleNamespace(
            mounts=lambda: [SimpleNamespace(mounted_on=path, filesystem=devices[path]) for path in devices],
            list=lambda _: self.volumes,
            list_directory=partial(self._list_directory, self.names[address]),
        )
        return nullcontext(client)

    def _list_directory(self, node, path):
        files = [f"{copy.path}/file" for copy in self.copies if copy.node == node and not copy.erased]
        files += ["/var/lib/etcd/member/db", "/var/log/pods/a.log", "/opt/cni/bin/flannel"]
        below = [file.removeprefix(f"{path}/") for file in files if file.startswith(f"{path}/")]
        return {file.partition("/")[0]: "/" in file for file in below}

    def annotate(self, plan):
        return with_data_losses(plan, self.topology, self.context)

    def execute(self, step):
        """Erase what a step erases, and return the copies whose data has no healthy copy left."""
        if step.operation in ("talos.empty", "talos.empty-etcd", "talos.rejoin"):
            spared = (DATA_DISK, "/dev")
        elif step.operation in ("talos.config", "omni.member"):
            spared = ()
        else:
            return []
        node = self.names[step.settings["address"]]
        erased = [c for c in self.copies if c.node == node and not c.erased and not c.path.startswith(spared)]
        for copy in erased:
            copy.erased = True
        remaining = {copy.name for copy in self.copies if not (copy.erased or copy.failed)}
        return [copy for copy in erased if copy.name not in remaining]


@pytest.fixture
def topology(cluster):
    for number in (4, 5):
        worker = replace(cluster.machine("worker-1"), name=f"worker-{number}", address=f"10.40.0.9{number}")
        cluster = cluster.with_component(worker)
    return cluster


@pytest.fixture
def plan(topology, target, monkeypatch):
    """A function that plans a request, on a cluster whose state allows every kind of wipe."""
    addresses = tuple(machine.address for machine in topology.control_plane)
    health = {machine.name: NodeHealthReport({"/var": 0.9}, 0.0) for machine in topology.machines}
    members = [etcd.EtcdNodeState(node, True, node.name == "master-1") for node in topology.control_plane]
    monkeypatch.setattr(ObservedState, "node_health", health)
    monkeypatch.setattr(ObservedState, "drain_blockers", {})
    monkeypatch.setattr(ObservedState, "etcd", EtcdMembership(addresses[0], addresses, addresses[:2], ()))
    monkeypatch.setattr(etcd, "_query_nodes", lambda *_: members)
    monkeypatch.setattr("meshlab.provision.planner.check_plan", lambda *_: None)

    def build(disks, mode="direct", **request):
        monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset(request.get("lost", ())))
        monkeypatch.setattr(Connections, "kubernetes", disks)
        monkeypatch.setattr(Connections, "talos", disks.talos)
        return PlanRequest(**request).plan(topology, replace(target, mode=mode))

    monkeypatch.setattr("meshlab.provision.protection.running_pods.with_running_pods", lambda plan, *_: plan)
    return build


def test_every_operation_declares_what_it_can_destroy():
    operations = [item for system in (*SYSTEMS, verify.SYSTEM) for item in system.operations]
    changing = [item for item in operations if not issubclass(item, WaitOperation)]
    assert all(item.destroys for item in changing)
    assert all(item.destroys_when_undone for item in changing if item.undo is not Operation.undo)


def test_wipe_lists_what_is_on_ephemeral_and_where_it_remains(topology, plan):
    disks = Disks(
        topology,
        make_replica("only", "worker-4"),
        make_replica("only", "worker-5", failed=True),
        *(make_replica("mirrored", node) for node in ("worker-4", "worker-5")),
        make_replica("kept", "worker-4", DATA_DISK),
        Copy("local", "folder", "worker-4", "/var/mnt/folder/db"),
        Copy("host", "files", "worker-4", "/var/my files;"),
        Copy("osd", "rook-ceph-osd-0", "worker-4", "/dev/sdc"),
        *map(make_monitor, ("worker-4", "worker-5")),
    )
    wipe = plan(disks, wipe_ephemeral="worker-4")
    assert {loss.name: (loss.other_copies, loss.needs_consent) for loss in wipe.losses} == {
        "app/only": ((), True),
        "app/mirrored": (("worker-5",), False),
        "app/folder": ((), True),
        "worker-4:/var/my_files_": ((), True),
        "app/rook-ceph-mon": (("worker-5",), True),
    }
    assert Plan.from_dict(json.loads(json.dumps(wipe.to_dict()))).losses == wipe.losses
    assert replace(wipe, losses=()).hash != wipe.hash
    assert "wipe app/only" in format_data_losses(wipe.losses)[-1]
    many = [replace(wipe.losses[0], name=f"app/{n}", needs_consent=True) for n in range(20)]
    assert [line.strip() for line in format_data_losses(many)[1:-1]] == list(map(str, many))
    require_data_consent(wipe, wipe.last_copies)
    with pytest.raises(NotApproved):
        require_data_consent(wipe, wipe.last_copies[1:])
    for lost in ((), ("worker-4",)):
        retirement = plan(disks, retire=("worker-4",), lost=lost)
        assert set(retirement.last_copies) == {*wipe.last_copies, "app/kept", "app/rook-ceph-osd-0"}


def make_chain(*nodes):
    return [Copy("chain", f"trx-{node}-0", node, "/var/mnt/tron") for node in nodes]


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_last_synced_copy_of_a_chain_needs_its_own_consent(mode, topology, plan):
    disks = Disks(topology, *make_chain("worker-3", "worker-4"))
    assert "trx:last-copy" in plan(disks, mode, retire=("worker-3", "worker-4")).last_copies
    retirement = plan(disks, mode, retire=("worker-3",))
    assert [(loss.name, loss.other_copies) for loss in retirement.losses if loss.needs_consent] == [
        ("chains/data-trx-worker-3-0", ("worker-4",))
    ]
    wipe = retirement[retirement.losses[0].step]
    disks.approved = set(retirement.last_copies)
    disks.copies[0].failed = True  # The drain has stopped it.
    guard_data(wipe, disks.context)

    disks.copies[1].failed = True
    with pytest.raises(StepFailed, match=r"wipe trx:last-copy$"):
        guard_data(wipe, disks.context)
    disks.approved.add("trx:last-copy")
    guard_data(wipe, disks.context)


def approve_retirement(disks, plan):
    """Approve the retirement of worker-3 with all that its plan names, and return the step that wipes it."""
    retirement = plan(disks, retire=("worker-3",))
    disks.approved = set(retirement.last_copies)
    return retirement["talos/wipe-worker-3"]


def test_a_wipe_waits_for_a_new_block_from_the_remaining_copy(topology, plan):
    disks = Disks(topology, *make_chain("worker-3", "worker-4"))
    wipe = approve_retirement(disks, plan)
    disks.heights = repeat(1)  # The other replica is frozen, but still Ready.
    disks.context.target.timeouts = TargetTimeouts(poll=0, replicas_healthy=0)
    with pytest.raises(StepFailed, match="worker-4"):
        guard_data(wipe, disks.context)


def test_a_replica_that_is_not_ready_is_no_copy(topology, plan):
    disks = Disks(topology, *make_chain("worker-3", "worker-4"))
    disks.copies[1].failed = True
    assert "trx:last-copy" in plan(disks, retire=("worker-3",)).last_copies


@pytest.mark.parametrize("fault", ["failed", "emptied", "unreachable"])
def test_a_wipe_stops_if_the_other_copy_was_lost_after_planning(topology, plan, fault):
    disks = Disks(topology, make_replica("db", "worker-3"), make_replica("db", "worker-4"))
    wipe = approve_retirement(disks, plan)
    guard_data(wipe, disks.context)
    disks.copies[1].failed = fault == "failed"
    disks.copies[1].erased = fault == "emptied"
    if fault == "unreachable":
        disks.silent.add("worker-4")
    with pytest.raises(StepFailed, match=r"wipe app/db$"):
        guard_data(wipe, disks.context)


@pytest.mark.parametrize("silent_api", ["Talos", "Kubernetes"])
def test_a_wipe_waits_while_the_data_cannot_be_listed(topology, plan, silent_api):
    disks = Disks(topology)
    wipe = approve_retirement(disks, plan)
    if silent_api == "Talos":
        disks.silent.add("worker-3")
    else:
        disks.api_is_up = False
    with pytest.raises(StepFailed, match=r"wipe worker-3:unlisted-data$") as failure:
        guard_data(wipe, disks.context)
    assert failure.value.reaction == "retry"
    guard_data(wipe, disks.context, attempted=True)


def test_a_destroy_lists_the_data_again_before_its_first_removal(topology, target):
    disks = Disks(topology)
    disks.context.journal.records = lambda run: []
    plan = disks.annotate(destroy(topology, target, compare_live=False))
    removal = next(step for step in plan if step.intent == "remove")
    disks.copies.append(Copy("local", "orders", "worker-1", "/var/lib/shop"))
    gate = DestroyGate(plan, topology)
    with pytest.raises(StepFailed, match=r"wipe app/orders$"):
        gate.check(removal, disks.context)
    disks.approved.add("app/orders")
    gate.check(removal, disks.context)


@pytest.mark.parametrize(
    ("option", "path", "is_checked"),
    [
        ("wipe_ephemeral", "/var/mnt/tron", True),
        ("wipe_ephemeral", f"{DATA_DISK}/tron", False),
        ("retire", "/var/mnt/tron", False),
    ],
)
def test_a_wipe_checks_the_archive_of_a_replica_that_will_download_it(
    topology, plan, monkeypatch, option, path, is_checked
):
    monkeypatch.setenv("no_proxy", "*")
    with serve_archive(build_archive({"database/1": b"1"})) as server:
        replica = Copy("chain", "trx-0", "worker-4", path, archive_url=server.url)
        disks = Disks(topology, replica, make_replica("other", "worker-4"))
        maintenance = plan(
            disks, **({option: "worker-4"} if option == "wipe_ephemeral" else {"retire": ("worker-4",)})
        )
        wipe, disks.approved = maintenance[maintenance.losses[0].step], set(maintenance.last_copies)
        guard_data(wipe, disks.context)
        server.check_fault = 404
        with pytest.raises(StepFailed, match="404") if is_checked else nullcontext():
            guard_data(wipe, disks.context)
        assert bool(server.checks) == is_checked


@pytest.mark.parametrize("annotations", [{"meshlab/mode": "lite"}, {"meshlab/network": "nile"}])
def test_a_replica_with_less_or_other_data_is_no_copy(topology, plan, annotations):
    disks = Disks(topology, *make_chain("worker-3", "worker-4"))
    disks.copies[1].annotations = annotations
    assert "trx:last-copy" in plan(disks, retire=("worker-3",)).last_copies


def test_destroy_covers_every_volume_of_a_chain(topology, target):
    chain = replace(topology.workload("tron"), extra_volumes=(Volume("logs", 2**30, "local"),))
    topology = topology.with_component(chain)
    disks = Disks(topology, *make_chain("worker-3"), Copy("local", "logs", "worker-3", "/var/mnt/tron-logs"))
    plan = disks.annotate(destroy(topology, target, compare_live=False))
    assert ({loss.name for loss in plan.losses}, plan.last_copies) == (
        {"chains/data-trx-worker-3-0", "app/logs"},
        (),
    )


def test_recovery_lists_directories_through_talos_or_asks(topology, plan):
    disks = Disks(topology, make_replica("db", "master-1"), make_monitor("master-1"))
    disks.api_is_up, disks.silent = False, {"master-3"}
    assert plan(disks, recover="etcd").last_copies == (
        "master-1:/var/lib/longhorn/replicas/db-1a2b",
        "master-1:/var/lib/rook/mon-master-1",
        "master-3:unlisted-data",
    )


@pytest.mark.parametrize(
    ("mode", "status", "is_lost"),
    [
        ("omni", {"configuredEncryptionKeys": ["kms"]}, True),
        ("omni", {"configuredEncryptionKeys": ["kms", "static"]}, False),
        ("direct", {"configuredEncryptionKeys": ["kms"]}, False),
        ("direct", {"configuredEncryptionKeys": ["tpm"], "encryptionLockedToState": True}, True),
    ],
)
def test_removal_names_volumes_whose_key_is_deleted(mode, status, is_lost, topology, plan):
    disks = Disks(topology)
    disks.volumes = [SimpleNamespace(id="u-disk", data={"encryptionProvider": "luks2", **status})]
    assert plan(disks, mode, retire=("worker-4",)).last_copies == ("worker-4:u-disk",) * is_lost
    assert not plan(disks, wipe_ephemeral="worker-4").losses


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_destroy_asks_only_for_data_that_the_spec_does_not_define(mode, topology, target):
    disks = Disks(
        topology,
        Copy("local", "vault", "master-1", "/var/mnt/vault"),
        Copy("local", "on-ebs", "master-1", f"{DATA_DISK}/db"),
        Copy("local", "on-metal", "worker-1", f"{DATA_DISK}/db"),
    )
    disks.silent = {"master-2"}
    losses = disks.annotate(destroy(topology, target, mode, compare_live=False)).losses
    expected = {"app/vault": False, "app/on-ebs": True, "master-2:unlisted-data": False}
    assert {loss.name: loss.needs_consent for loss in losses} == expected


@pytest.mark.parametrize(
    ("started", "asks"), [("", True), ("aws/master-1", False), ("aws/master-1 omni/cluster", True)]
)
def test_aws_only_destroy_asks_about_instances_that_may_have_data(started, asks, topology, target):
    rows = [SimpleNamespace(step=step, kind=RecordKind.INTENT) for step in started.split()]
    context = SimpleNamespace(ownership=SimpleNamespace(current_rows=rows))  # It has no connections.
    plan = with_data_losses(destroy(topology, target, aws_only=True, compare_live=False), topology, context)
    assert ("master-1:unlisted-data" in plan.last_copies) == asks
    assert not any(loss.machine.startswith("worker") for loss in plan.losses)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_destroy_stops_for_data_that_was_written_after_planning(mode, tmp_path):
    with start_bare_metal_site(tmp_path, mode) as site:
        _, worker = map(site.boot, HOSTS)
        goals = ("omni/running", "omni/talosconfig") if mode == "omni" else ("talos/worker-1-config",)
        assert site.run(site.plan(*goals)) is Outcome.DONE, site.text
        plan = destroy(site.topology, site.target)
        assert not plan.last_copies
        file = next(tmp_path.rglob("worker-1/EPHEMERAL")) / "lib/shop/orders"
        file.parent.mkdir(parents=True)
        file.touch()
        name = "worker-1:/var/lib/shop"
        assert site.run(plan, topology=site.topology) is Outcome.NEEDS_YOU and f"wipe {name}" in site.text
        assert file.exists() and worker.config is not None
        assert site.run(plan, wipe=name, topology=site.topology) is Outcome.DONE, site.text
        assert not file.exists()


def draw_copies(rng, nodes):
    yield from map(make_monitor, rng.sample(nodes, rng.choice((0, 1, 3))))
    for name in "abcde"[: rng.randint(1, 5)]:
        kind = rng.choice(("longhorn", "longhorn", "longhorn", "local", "host", "osd"))
        if kind == "longhorn":
            for node in rng.sample(nodes, rng.randint(1, 3)):
                yield make_replica(name, node, rng.choice(("/var/lib/longhorn", "/var/custom", DATA_DISK)))
        else:
            root = rng.choice(("/opt/local-path-provisioner", "/var/lib", "/var/mnt/folder", DATA_DISK))
            yield Copy(kind, name, rng.choice(nodes), f"{'/dev' if kind == 'osd' else root}/{name}")


def is_named(copy, disks):
    """Return whether the consent names a copy: by its claim or a directory, or as unlisted while an API is down."""
    names = {f"app/{copy.name}"}
    if copy.node in disks.silent or not disks.api_is_up:
        names.add(f"{copy.node}:unlisted-data")
    return any(name in names or f"{copy.node}:{copy.path}/".startswith(f"{name}/") for name in disks.approved)


@pytest.mark.long
def test_no_sequence_of_operations_loses_a_last_copy_without_consent(topology, plan):
    nodes = ["master-1", "master-3", "worker-4", "worker-5"]
    requests = [{"wipe_ephemeral": node} for node in nodes[1:]] + [
        {"recover": "etcd"},
        {"repair_members": True},
    ]
    requests += [
        {"retire": names, "mode": mode} for names in (nodes[2:], nodes[3:]) for mode in ("direct", "omni")
    ]
    plans = [plan(Disks(topology), **request) for request in requests]
    rng = Random(63)
    seen = Counter()
    for _ in range(300):
        disks = Disks(topology, *draw_copies(rng, nodes))
        for steps in rng.choices(plans, k=4):
            disks.api_is_up = steps.purpose != "recovery" and rng.random() > 0.1
            disks.silent = {node for node in nodes if rng.random() < 0.05}
            planned = disks.annotate(steps)
            disks.approved = {name for name in planned.last_copies if rng.random() < 0.9}
            is_undisturbed = disks.approved == set(planned.last_copies)
            for step in planned:
                if rng.random() < 0.05:
                    rng.choice(disks.copies).failed = True
                    is_undisturbed = False
                try:
                    guard_data(step, disks.context)
                except StepFailed:
                    assert not is_undisturbed, "the plan did not name everything that its run asks for"
                    seen["refused"] += 1
                    break
                for copy in disks.execute(step):
                    assert is_named(copy, disks), (planned.name, copy)
                    seen[copy.kind] += 1
            else:
                seen["needed no consent"] += bool(planned.losses and not planned.last_copies)
    assert len(seen) == 7 and min(seen.values()) >= 10, seen
