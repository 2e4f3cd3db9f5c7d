"""Verdicts on an imported cluster reflect missing data, and importing never changes a plan."""

from __future__ import annotations

import copy
import json
import random
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import meshlab
from meshlab.capacity.forecast.fits import fits
from meshlab.importers import import_design
from meshlab.importers.condensed import dump_condensed_spec
from meshlab.importers.from_snapshot import topology_of, with_node_states, with_workloads
from meshlab.importers.snapshot import Coverage, Outcome, Snapshot, kubernetes_record
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.live.target import Target
from meshlab.model import InputError, Machine, Topology
from meshlab.model.assumptions.observed import without_observed_values
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.spec import dump, parse, reference
from meshlab.provision.bringup import plan_bringup
from meshlab.review.addresses import check_pod_network_size
from support.forecasts import n_plus_one_date
from support.losses import n_plus_one, survives

Object = dict[str, Any]
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NODES = ("cp-1", "cp-2", "cp-3", "wk-1", "wk-2", "wk-3")
NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease", "shop", "blog")


def item(kind: str, name: str, namespace: str, spec: Object, status: Object) -> Object:
    metadata = {"name": name, "namespace": namespace, "uid": name}
    version = WORKLOAD_KINDS[kind].api_version
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec, "status": status}


def node(name: str, ready: bool = True) -> Object:
    size = {"cpu": "4", "memory": "16Gi", "ephemeral-storage": "200Gi"}
    conditions = [{"type": "Ready", "status": "True" if ready else "Unknown"}]
    roles = [CONTROL_PLANE] if name.startswith(("cp", "master")) else []
    keys = roles if ready else [*roles, "node.kubernetes.io/unreachable"]
    spec = {"taints": [{"key": key, "effect": "NoSchedule"} for key in keys]}
    manifest = item("Node", name, "", spec, {"capacity": size, "allocatable": size, "conditions": conditions})
    manifest["metadata"]["labels"] = {"disk": "ssd", **dict.fromkeys(roles, "")}
    return manifest


def deployment(name: str, namespace: str, gib: int, replicas: int = 3) -> list[Object]:
    spec = {"containers": [{"resources": {"requests": {"memory": f"{gib}Gi", "cpu": "100m"}}}]}
    template = {"replicas": replicas, "template": {"spec": spec}}
    objects = [item("Deployment", name, namespace, template, {"replicas": replicas})]
    for number in range(replicas):
        placed = spec | {"nodeName": f"wk-{number % 3 + 1}"}
        pod = item("Pod", f"{name}-5d-{number}", namespace, placed, {"phase": "Running"})
        pod["metadata"]["labels"] = {"app": name, "pod-template-hash": "5d"}
        pod["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet", "name": f"{name}-5d"}]
        objects.append(pod)
    return objects


def cluster(gib: int = 2, not_ready: str = "") -> list[Object]:
    nodes = [node(name, name != not_ready) for name in NODES]
    return [*nodes, *deployment("dns", "kube-system", 1, 1), *deployment("web", "shop", gib)]


def snapshot(
    objects: list[Object], denied: tuple[str, ...] = (), scopes: tuple[str, ...] = ("",)
) -> Snapshot:
    """Return the snapshot of a user who may list all kinds except `denied` in the given namespaces."""
    reads = [
        Coverage(kind, Outcome.DENIED if kind in denied else Outcome.READ, scope, 1.0, "Kubernetes")
        for kind, resource in WORKLOAD_KINDS.items()
        for scope in (scopes if resource.namespaced else ("",))
    ]
    records = (kubernetes_record(entry["kind"], entry, "Kubernetes") for entry in copy.deepcopy(objects))
    permissions = Snapshot((), reads)
    return Snapshot((entry for entry in records if permissions.covers(entry.kind, entry.namespace)), reads)


def write_dump(objects: list[Object], folder: Path) -> list[Path]:
    """Write the layout of `kubectl cluster-info dump --all-namespaces --output-directory`."""
    files = []
    for kind, namespaces in (("Node", [""]), ("Pod", NAMESPACES), ("Deployment", NAMESPACES)):
        for namespace in namespaces:
            items = [
                entry
                for entry in objects
                if (entry["kind"], entry["metadata"]["namespace"]) == (kind, namespace)
            ]
            file = folder / namespace / f"{kind.lower()}s.json"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(json.dumps({"kind": f"{kind}List", "apiVersion": "v1", "items": items}))
            files.append(file)
    return files


def status(topology: Topology) -> str:
    return n_plus_one_date(topology, horizon=86_400.0).status


def assurances(topology: Topology) -> set[tuple[str, str]]:
    """Return every positive verdict."""
    rows = n_plus_one(topology)
    verdicts = {("survives", row.name) for row in rows if row.survives}
    verdicts |= {("has capacity", row.name) for row in rows if row.has_capacity}
    if status(topology) not in ("lost", "unknown"):
        verdicts.add(("holds", ""))
    for lost in ("cp-2", "wk-1"):
        result = meshlab.load(topology).fail(lost)
        serving = {name for name, state in result.states.items() if state.serving}
        verdicts |= {(lost, name) for name in serving - set(result.unknown)}
    return verdicts


def test_live_saved_and_exported_clusters_import_alike(tmp_path: Path) -> None:
    objects = cluster(not_ready="wk-3")
    live = topology_of(snapshot(objects))
    save_snapshot(snapshot(objects), tmp_path / "saved.zip")
    random.Random(0).shuffle(objects)
    (tmp_path / "list.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    write_dump(objects, tmp_path / "dump")

    for name in ("saved.zip", "list.json", "dump"):
        assert import_design(tmp_path / name).topology.components == live.components, name
    assert (live.workload("web").namespace, live.workload("web").labels) == ("shop", (("app", "web"),))


def test_removing_evidence_never_improves_a_verdict(tmp_path: Path) -> None:
    outcomes: Counter[tuple[str, str]] = Counter()
    for seed in range(40):
        rng = random.Random(seed)
        objects = cluster(rng.randint(1, 9), rng.choice(("", "", "cp-1", "wk-3")))
        objects += deployment("posts", "blog", rng.randint(1, 6), rng.randint(1, 3))
        complete = topology_of(snapshot(objects))
        design = with_node_states(complete.without("dns", "web", "posts"), dict.fromkeys(NODES, False))
        kinds = tuple(rng.sample(("Node", "Pod", "Deployment"), rng.randint(1, 2)))
        parts = [
            with_workloads(design, snapshot(objects, denied=kinds)),
            topology_of(snapshot(objects, scopes=tuple(rng.sample(NAMESPACES, 4)))),
            topology_of(
                snapshot([entry for entry in objects if entry["kind"] != "Pod" or rng.random() < 0.7])
            ),
        ]
        for file in rng.sample(write_dump(objects, tmp_path / str(seed))[1:], rng.randint(1, 3)):
            file.unlink()
        parts.append(import_design(tmp_path / str(seed)).topology)

        proven = assurances(complete)
        for number, part in enumerate(parts):
            assert assurances(part) <= proven, (seed, number)
            outcomes[status(complete), status(part)] += 1
    assert {("lost", "unknown"), ("lost", "lost"), ("no-growth-data", "unknown")} <= outcomes.keys()


@pytest.mark.parametrize(
    ("position", "section", "change", "gap"),
    [
        (3, "status", {"volumesInUse": ["kubernetes.io/csi/a^1"]}, "workloads"),
        (3, "status", {"conditions": []}, "node-states"),
        (-1, "metadata", {"name": "?", "ownerReferences": []}, "workloads"),
        (6, "status", {"replicas": 2}, "workloads"),
        (-1, "spec", {"nodeName": "elsewhere"}, "nodes"),
        (-1, "spec", {"volumes": [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]}, "workloads"),
    ],
)
def test_contradictions_make_a_saved_spec_unknown(
    position: int, section: str, change: Object, gap: str
) -> None:
    objects = cluster()
    assert survives(topology_of(snapshot(objects))) is True
    objects[position][section] |= change
    imported = topology_of(snapshot(objects))

    for text in (dump(imported), dump_condensed_spec(imported, "test")):
        assert {key for key, _ in compute_scope(parse(text)).gaps} == {gap, "admission"}
        assert survives(parse(text)) is None
    assert survives(with_workloads(imported, snapshot(cluster()))) is True


def test_proving_shortage_needs_all_nodes_not_all_pods() -> None:
    assert status(topology_of(snapshot(cluster(9), scopes=("shop",)))) == "lost"
    assert (
        status(topology_of(snapshot([entry for entry in cluster(9) if entry != node("wk-3")]))) == "unknown"
    )


def test_every_result_reports_an_incomplete_import() -> None:
    partial = meshlab.load(topology_of(snapshot(cluster(), scopes=("kube-system",))))
    capacity = partial.capacity(samples=200)
    failure = partial.fail("wk-1")
    simulation = partial.simulate(fail="wk-1", replicates=1)
    report = partial.report(samples=200)
    designs = partial.explore(workers=[3, 4], samples=200)

    for result in (capacity, failure, simulation, partial.availability(), designs):
        assert "unknown" in result.title.lower()
        assert "kube-system" in " ".join(result.notes)
    assert capacity.fits is None
    assert capacity.to_dict()["coverage"]["complete"] is simulation.to_dict()["coverage"]["complete"] is False
    assert failure.to_frame()["state"][["dns", "etcd"]].tolist() == ["unknown", "up"]
    assert "import-incomplete" in partial.review().to_frame().index
    assert "● yes" not in set(report.to_frame()["verdict"][["Is it available?", "Is it big enough?"]])


def test_an_assumed_pod_cidr_proves_no_shortage() -> None:
    topology = topology_of(snapshot([*cluster(), *(node(f"wk-{number}") for number in range(4, 300))]))
    [fit] = (fit for fit in fits(topology) if fit.resource == "nodes")
    assert fit.fits and fit.unknown
    assert [finding.severity for finding in check_pod_network_size(topology)] == ["info"]


def test_a_not_ready_node_does_not_vote() -> None:
    saved = meshlab.load(parse(dump_condensed_spec(topology_of(snapshot(cluster(not_ready="cp-1"))), "test")))

    assert {row.name for row in n_plus_one(saved) if not row.survives} == {"cp-2", "cp-3"}
    assert saved.fail("cp-2").states["etcd"] == "no-quorum"
    assert saved.simulate(fail="cp-2", duration="10m", replicates=1).prediction.services["etcd"].p50 >= 600
    assert saved.simulate(fail="cp-1", duration="10m", replicates=3).prediction.services["etcd"].p95 == 0
    assert "node-not-ready" in saved.review().to_frame().index


def test_a_not_ready_worker_has_no_capacity_until_it_is_back() -> None:
    imported = meshlab.load(topology_of(snapshot(cluster(6, not_ready="wk-3"))))

    assert survives(imported) is False
    assert survives(imported.size_workers().fixed) is True
    assert survives(imported.add_machine("wk-4", like="wk-3")) is True
    assert survives(imported.update("wk-3", not_ready=False)) is True
    assert survives(with_node_states(imported, {"wk-3": False})) is True
    assert survives(with_workloads(imported, snapshot(cluster(6)))) is True


@pytest.mark.parametrize(("maximum", "warns"), [(15, False), (16, True)])
def test_capacity_checks_the_maximum_of_an_autoscaler(maximum: int, warns: bool) -> None:
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": maximum}
    imported = topology_of(snapshot([*cluster(), item("HorizontalPodAutoscaler", "web", "shop", spec, {})]))

    assert bool(n_plus_one_date(imported, horizon=86_400.0).autoscaling) is warns


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_importing_nodes_leaves_the_plan_unchanged(mode: Any, tmp_path: Path) -> None:
    labels = (("disk", "nvme"), ("topology.kubernetes.io/zone", "us-east-1a"))
    first = replace(reference().machine("master-1"), labels=labels, taints=("own:PreferNoSchedule",))
    design = reference().with_component(first)
    design = design.with_component(replace(design.machine("master-2"), cores=0, disks=()))
    nodes = [node(machine.name, machine.name != "worker-3") for machine in design.machines]
    for entry in nodes:
        entry["spec"]["taints"].append({"key": "spot", "effect": "PreferNoSchedule"})
    imported = parse(dump(with_workloads(with_workloads(design, snapshot(nodes)), snapshot(nodes))))
    target = Target("test", tmp_path)

    def plan_hash(topology: Topology) -> str:
        return plan_bringup(topology, target, mode=mode, compare_live=False).hash

    assert imported.machine("worker-1").labels == (("disk", "ssd"),)
    assert plan_hash(imported) == plan_hash(design)
    assert plan_hash(meshlab.load(imported).update("worker-1", observed=[])) != plan_hash(design)


def test_only_edited_labels_become_part_of_the_design() -> None:
    edited = meshlab.load(topology_of(snapshot(cluster()))).update(
        "wk-1", labels={"disk": "ssd", "rack": "1"}
    )
    machine: Machine = edited.topology.machine("wk-1")

    assert without_observed_values(machine).labels == (("rack", "1"),)


def test_a_snapshot_without_nodes_is_refused() -> None:
    with pytest.raises(InputError, match="denied"):
        topology_of(snapshot(cluster(), denied=("Node",)))
