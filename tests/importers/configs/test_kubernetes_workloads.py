"""Manifests and kubectl output become workloads with the requests and constraints that the scheduler sees."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

import meshlab
from meshlab.importers import import_design
from meshlab.model import InputError, Topology
from meshlab.model.constraints import DisruptionBudget, PodAffinity, TopologySpread, Volume
from meshlab.model.scheduling import place
from meshlab.model.spec import dump, parse

GIB = 2**30
HOSTNAME = "kubernetes.io/hostname"
WEB = {"matchLabels": {"app": "web"}}
Load = Callable[..., Topology]


def item(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec}


def container(memory: str = "1Gi", **more: Any) -> dict[str, Any]:
    return {"image": "web:1", "resources": {"requests": {"memory": memory}}, **more}


def controller(kind: str = "Deployment", replicas: Any = 2, name: str = "web", **spec: Any) -> dict[str, Any]:
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container()], **spec}}
    return item(kind, name, replicas=replicas, template=template)


def pod(
    name: str, node: str, owner: str = "ReplicaSet/web-5d", phase: str = "Running", **spec: Any
) -> dict[str, Any]:
    manifest = item("Pod", name, **{"nodeName": node, "containers": [container()], **spec})
    reference = dict(zip(("kind", "name"), owner.split("/"), strict=True))
    manifest["metadata"] |= {
        "labels": {"app": "web", "pod-template-hash": "5d"},
        "ownerReferences": [reference],
    }
    return manifest | {"status": {"phase": phase}}


STATUS = {
    "capacity": {"cpu": "4", "memory": "16Gi"},
    "allocatable": {"cpu": "3900m", "memory": "15Gi", "pods": "250"},
}
NODES = [item("Node", name) | {"status": STATUS} for name in "abc"]
MOUNT = [{"name": "data", "persistentVolumeClaim": {"claimName": "files"}}]


@pytest.fixture
def load(tmp_path: Path) -> Load:
    """Import each object or text from a file of its own, and check that the spec can be read back."""

    def run(*objects: Any, nodes: bool = True) -> Topology:
        for i, entry in enumerate([*objects, *NODES * nodes]):
            (tmp_path / f"{i:02}").write_text(entry if isinstance(entry, str) else yaml.safe_dump(entry))
        return parse(dump(import_design(*sorted(tmp_path.iterdir())).topology))

    return run


def gaps(component: Any) -> set[str]:
    return {gap.partition(":")[0] for gap in component.gaps}


@pytest.mark.parametrize(
    "write",
    [
        yaml.safe_dump_all,
        json.dumps,
        lambda items: (
            "\ufeff"
            + yaml.safe_dump({"apiVersion": "v1", "kind": "List", "items": items}).replace("\n", "\r\n")
        ),
        lambda items: "".join(map(yaml.safe_dump, items)),
        lambda items: "\n".join(map(json.dumps, items)),
        lambda items: "$ kubectl get all -o json\n" + "".join(json.dumps(entry, indent=4) for entry in items),
        lambda items: '\n==== START logs ====\n{"level": \n==== END logs ====\n'.join(
            json.dumps(entry, indent=4) for entry in items
        ),
    ],
)
def test_every_serialisation_gives_the_same_cluster(load: Load, write: Callable[[Any], str]) -> None:
    result = load(write([*NODES, controller()]), "", '{"kind": "PodList", "items": []}', nodes=False)

    assert (result["web"].replicas, result["web"].memory) == (2, GIB)
    assert [(m.cores, m.reserved_cores, m.reserved_memory, m.max_pods) for m in result.machines] == [
        (4, 0.1, GIB, 250)
    ] * 3


def test_requests_include_defaults_sidecars_and_overhead(load: Load) -> None:
    web = controller(
        containers=[{"resources": {"limits": {"memory": "2Gi"}}}, {}],
        initContainers=[container(restartPolicy="Always"), container("8Gi")],
        runtimeClassName="kata",
    )
    limits = item(
        "LimitRange", "x", limits=[{"type": "Container", "default": {"cpu": "250m", "memory": "3Gi"}}]
    )
    result = load(web, limits, item("RuntimeClass", "kata") | {"overhead": {"podFixed": {"memory": "1Gi"}}})[
        "web"
    ]

    assert (result.cores, result.memory) == (0.75, 10 * GIB)


def test_scheduling_constraints_are_kept(load: Load) -> None:
    term = {"labelSelector": WEB, "topologyKey": HOSTNAME}
    web = controller(
        containers=[container(ports=[{"containerPort": 53, "protocol": "UDP"}])],
        hostNetwork=True,
        nodeSelector={"disk": "ssd"},
        affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}},
        topologySpreadConstraints=[term | {"maxSkew": 2, "whenUnsatisfiable": "ScheduleAnyway"}],
        tolerations=[
            {"key": "pool", "value": "db"},
            {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30},
        ],
        priorityClassName="high",
    )
    budget = item("PodDisruptionBudget", "x", selector=WEB, minAvailable="50%")
    result = load(web, budget, item("PriorityClass", "high") | {"value": 7})["web"]

    assert (result.node_selector, result.tolerations, result.host_ports) == (
        "disk=ssd",
        ("pool=db",),
        ("53/udp",),
    )
    assert result.anti_affinity == (PodAffinity("node", "app=web"),)
    assert result.spread == (TopologySpread("node", "app=web", 2, required=False),)
    assert (result.eviction_delay, result.priority, result.disruption_budget) == (
        30,
        7,
        DisruptionBudget("50%", name="x"),
    )


def test_a_controller_and_its_pods_count_once(load: Load) -> None:
    pods = pod("1", "a"), pod("2", "a"), pod("3", "", phase="Pending"), pod("4", "b", phase="Failed")
    (web,) = load(*pods, controller(replicas=4)).applications

    assert (web.bound, web.memory) == (("a", "a", "", ""), GIB)


@pytest.mark.parametrize("owner", ["StatefulSet/web", "DaemonSet/web", "Job/web", "Node/a"])
def test_each_node_is_charged_for_its_own_pods(load: Load, owner: str) -> None:
    placed = place(load(pod("web-a", "a", owner, containers=[container("9Gi")]), pod("web-b", "b", owner)))

    assert [placed.requested(node)["memory"] for node in "abc"] == [9 * GIB, GIB, 0]


@pytest.mark.parametrize(("replicas", "expected"), [(None, 3), (5, 5), (20, 9), (0, 0)])
def test_an_autoscaler_bounds_the_replicas(load: Load, replicas: int | None, expected: int) -> None:
    scaler = item(
        "HorizontalPodAutoscaler",
        "x",
        scaleTargetRef={"kind": "Deployment", "name": "web"},
        minReplicas=3,
        maxReplicas=9,
    )

    assert load(controller(replicas=replicas), scaler)["web"].replicas == expected


def test_a_budget_over_two_workloads_counts_the_pods_of_both(load: Load) -> None:
    result = load(
        controller(),
        controller(name="canary"),
        item("PodDisruptionBudget", "x", selector=WEB, minAvailable=3),
    )

    assert {entry.disruption_budget for entry in result.applications} == {DisruptionBudget(3, name="x")}
    assert list(result.platform.list_budget_members(result["web"])) == list(result.applications)


@pytest.mark.parametrize(
    ("provisioner", "expected", "assumed"),
    [
        ("rancher.io/local-path", "local", False),
        ("ebs.csi.aws.com", "zonal", False),
        ("cluster.local/nfs-subdir", "network", False),
        ("example.org/new", "attached", True),
    ],
)
def test_the_storage_class_decides_where_a_volume_is(
    load: Load, provisioner: str, expected: str, assumed: bool
) -> None:
    claim = item(
        "PersistentVolumeClaim", "files", storageClassName="x", resources={"requests": {"storage": "5Gi"}}
    )
    web = load(controller(volumes=MOUNT), claim, item("StorageClass", "x") | {"provisioner": provisioner})[
        "web"
    ]

    driver = "" if expected == "local" else provisioner
    medium = "gp3" if provisioner == "ebs.csi.aws.com" else ""
    assert web.claims == (Volume("data", 5 * GIB, expected, shared=True, driver=driver, medium=medium),)
    assert ("volume" in gaps(web)) == assumed


def test_cloudnative_pg_has_instances_and_two_volumes(load: Load) -> None:
    cluster = item(
        "Cluster",
        "db",
        instances=3,
        resources={"requests": {"memory": "2Gi"}},
        storage={"size": "20Gi"},
        walStorage={"size": "4Gi"},
    )
    db = load("# database\n---\n" + yaml.safe_dump(cluster | {"apiVersion": "postgresql.cnpg.io/v1"}))["db"]

    assert (db.replicas, db.memory, [claim.size / GIB for claim in db.claims]) == (3, 2 * GIB, [20, 4])
    assert [term.required for term in db.anti_affinity] == [False]


@pytest.mark.parametrize(
    ("image", "args", "role"),
    [
        ("x/solana-exporter:1", [], ""),
        ("solana/web:1", [], ""),
        ("hashicorp/vault", ["agent"], ""),
        ("anzaxyz/agave", ["agave-watchtower"], ""),
        ("anzaxyz/agave", [], "solana"),
        ("hashicorp/vault", ["server"], "vault"),
    ],
)
def test_only_server_images_get_a_profile(load: Load, image: str, args: list[str], role: str) -> None:
    pods = (pod(name, "a", containers=[container(image=image, args=args)]) for name in "12")
    (result,) = load(*pods).all_workloads

    assert (result.role, result.machines, result.cores, result.memory, result.storage) == (
        role,
        ("a", "a"),
        0,
        GIB,
        0,
    )


def test_variables_are_gaps_and_bad_quantities_raise(load: Load) -> None:
    assert gaps(load(controller(replicas="${N}", containers=[container("${RAM}")]))["web"]) >= {
        "replicas",
        "memory",
    }
    with pytest.raises(InputError, match="2GB") as caught:
        load("# one\n---\n" + yaml.safe_dump(controller(containers=[container("2GB")])))
    assert caught.value.problems[0].line == 3


@pytest.mark.parametrize(
    "text",
    ["replicaCount: 2\n", item("HelmRelease", "web"), "apiVersion: v1\nkind: Pod\n{{- if .Values.x }}\n"],
)
def test_unrendered_charts_name_the_command_to_render_them(load: Load, text: Any) -> None:
    with pytest.raises(InputError, match="helm template"):
        load(text)


def test_a_folder_lists_what_it_skips_and_copies_no_secret(tmp_path: Path) -> None:
    web = controller(containers=[container(env=[{"name": "KEY", "value": "hunter2"}], args=["hunter2"])])
    secret = item("Secret", "x") | {"stringData": {"key": "hunter2"}}
    (tmp_path / "apps").mkdir()
    (tmp_path / "apps/all.yaml").write_text(
        yaml.safe_dump_all([*NODES, web, secret, item("HelmRelease", "db")])
    )
    (tmp_path / "values.yaml").write_text("cluster:\n  password: hunter2\n")
    result = import_design(tmp_path)

    assert "hunter2" not in dump(result.topology)
    assert [note.partition(":")[0] for note in result.topology.left_out] == ["all.yaml", "values.yaml"]
    assert "workloads" in {gap.field for gap in result.gaps}


def test_workloads_are_added_to_a_spec_and_updated_later(tmp_path: Path) -> None:
    file = tmp_path / "web.yaml"
    file.write_text(yaml.safe_dump(controller()))
    meshlab.reference().import_workloads(file).update("web", needs=["vault"]).save(tmp_path / "spec.yaml")
    file.write_text(yaml.safe_dump(controller(replicas=5)))
    result = import_design(tmp_path / "spec.yaml", file).topology

    assert [(entry.name, entry.replicas, entry.needs) for entry in result.applications] == [
        ("web", 5, ("vault",))
    ]
    assert result.machines == meshlab.reference().machines


def test_a_wide_table_gives_placement_but_no_requests(load: Load) -> None:
    (web,) = load(
        "NAMESPACE   NAME                  READY   STATUS      RESTARTS     AGE   NODE\n"
        "shop        web-5d8f7c9b4-x2x7q   1/1     Running     2 (3h ago)   1d    b\n"
        "shop        web-5d8f7c9b4-k9zzt   0/1     Pending     0            1d    <none>\n"
        "shop        load-k9zzt            0/1     Completed   0            1d    a\n"
    ).applications

    assert (web.name, web.bound) == ("web", ("b", ""))
    assert gaps(web) >= {"cores", "memory"}


def test_a_described_node_has_its_size_taints_and_pods(load: Load) -> None:
    result = load(
        "Name:    d\nRoles:   <none>\nLabels:  disk=ssd\n         pool=db\nTaints:  pool=db:NoSchedule\n"
        "Capacity:\n  cpu:     8\n  memory:  32Gi\nAllocatable:\n  cpu:     7950m\n  memory:  31Gi\n"
        "Non-terminated Pods:  (1 in total)\n  shop  db-0  500m (6%)  0 (0%)  2Gi (6%)  4Gi (12%)  1d\n"
    )

    assert (result["d"].memory, result["d"].taints, len(result["d"].labels)) == (
        32 * GIB,
        ("pool=db:NoSchedule",),
        2,
    )
    assert (result["db"].machines, result["db"].cores, result["db"].memory) == (("d",), 0.5, 2 * GIB)


def test_described_pod_uses_requests_from_its_node(load: Load) -> None:
    (db,) = load(
        "Name: db-0\nNamespace: shop\nNode: a/\nControlled By: StatefulSet/db\nNode-Selectors: disk=ssd\n"
        "Containers:\n  db:\n    Image: db:1\n    Requests:\n      memory: 1Gi\n",
        "Name: a\nRoles: <none>\nNon-terminated Pods: (1 in total)\n  shop  db-0  0 (0%)  0 (0%)  2Gi (6%)  0 (0%)\n",
    ).applications

    assert (db.image, db.node_selector, db.memory) == ("db:1", "disk=ssd", 2 * GIB)
