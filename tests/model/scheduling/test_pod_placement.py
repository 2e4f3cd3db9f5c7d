"""Placement and N+1 on four workers with 4 cores and 16 GiB allocatable: a1 and a2 (one host, zone a), b1 and c1."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from meshlab.model import Disk, InputError, MeshlabError, RaftGroup, Topology, Workload
from meshlab.model.scheduling import Loss, place
from meshlab.model.scheduling.requests import pod_requests
from meshlab.model.spec import dump, parse
from support.losses import n_plus_one, survives

SPEC = """\
meshlab: v1
name: shop
sites: [{name: lab, zones: [{name: a}, {name: b}, {name: c}]}]
links: [{between: [lab, lab], latency: 1ms}]
hosts: [{name: pve, monthly-cost: 0}]
machines:
  - &w {name: b1, zone: b, role: worker, cores: 5, memory: 17GiB, reserved-cores: 1, reserved-memory: 1GiB}
  - {<<: *w, name: c1, zone: c, extended-resources: {nvidia.com/gpu: 2}, labels: {disk: hdd, rack: 3}}
  - {<<: *w, name: a1, zone: a, host: pve, labels: {disk: ssd, "on": true, gaps: ""}}
  - {<<: *w, name: a2, zone: a, host: pve}
workloads:
"""


def make_cluster(*workloads: str) -> Topology:
    return parse(SPEC + "".join(f"  - {{name: {text}}}\n" for text in workloads))


def edit(topology: Topology, name: str, **changes: object) -> Topology:
    return topology.with_component(replace(topology[name], **changes))


def find_loss(topology: Topology, name: str) -> Loss:
    return next(row for row in n_plus_one(topology) if row.name == name)


@pytest.mark.parametrize(
    ("fields", "running", "cause"),
    [
        ("cores: 100m", 160, "insufficient-cores"),
        ("memory: 6Gi", 8, "insufficient-memory"),
        ("image: pause", 440, "insufficient-pods"),
        ("extended-resources: {nvidia.com/gpu: 1}", 2, "insufficient-nvidia.com/gpu"),
        ("anti-affinity: node", 4, "anti-affinity"),
        ("anti-affinity: [host]", 3, "anti-affinity"),
        ("host-ports: [443]", 4, "host-port"),
        ("cores: 1, spread: [zone]", 13, "topology-spread"),
        ("spread: [{topology: zone, min-domains: 4}]", 3, "topology-spread"),
        ("cores: 1, affinity: [node]", 4, "affinity"),
        ("cores: 4, node-selector: {disk: ssd}", 1, "node-selector"),
        ("cores: 4, node-affinity: ['rack>2', '!disk']", 3, "node-selector"),
        ("cores: 1, extra-volumes: [{name: cache, shared: true}]", 4, "pinned"),
    ],
)
def test_each_constraint_limits_the_replicas(fields: str, running: int, cause: str) -> None:
    placement = place(make_cluster(f"web, replicas: 450, {fields}"))
    (pending,) = placement.pending
    assert (placement.running("web"), pending.pods) == (running, 450 - running)
    assert cause in dict(pending.causes)


@pytest.mark.parametrize(
    ("toleration", "allowed"),
    [("db", True), ("db=x", True), ("*", True), ("db=y", False), ("db:NoExecute", False)],
)
def test_a_daemonset_runs_on_every_node_that_it_tolerates(toleration: str, allowed: bool) -> None:
    topology = make_cluster(f"agent, controller: daemonset, tolerations: ['{toleration}']")
    topology = edit(edit(topology, "a1", taints=("db=x:NoSchedule",)), "a2", unschedulable=True)
    assert set(place(topology).nodes["agent"]) == {"b1", "c1", "a2"} | ({"a1"} if allowed else set())
    assert place(topology).after_loss(["b1"]).pending == ()


@pytest.mark.parametrize(("namespace", "running"), [("default", 2), ("other", 4)])
def test_anti_affinity_is_symmetric_within_namespace(namespace: str, running: int) -> None:
    topology = make_cluster(
        "db, machines: [a1], anti-affinity: [{topology: zone, selector: app=web}]",
        f"web, replicas: 4, cores: 4, namespace: {namespace}",
    )
    assert place(topology).running("web") == running


def test_a_pod_waits_for_the_pod_that_it_has_affinity_to() -> None:
    nodes = place(
        make_cluster("web, memory: 8GiB, affinity: [{topology: node, selector: app=db}]", "db")
    ).nodes
    assert nodes["web"] == nodes["db"] != ("",)


def test_a_cluster_can_survive_a_node_but_not_its_host() -> None:
    topology = make_cluster("web, replicas: 12, memory: 4GiB")
    table = n_plus_one(topology)
    assert {row.name: row.pending[0].pods for row in table if not row.survives} == {"pve": 4, "a": 4}
    assert (survives(topology), survives(topology, ["node"])) == (False, True)
    assert survives(topology, ["node"], {("web", "memory"): 1.01}) is False
    assert json.loads(json.dumps(table[4].to_dict()))["pending"][0]["causes"] == {
        "node-down": 2,
        "insufficient-memory": 2,
    }
    assert n_plus_one(topology) == table


@pytest.mark.parametrize(
    ("fields", "lost", "target", "cause"),
    [
        ("storage: 1GiB", "a1", "", "local-volume"),
        ("storage: 1GiB, volume: zonal", "a1", "a2", ""),
        ("storage: 1GiB, volume: zonal", "a", "", "zonal-volume"),
        ("storage: 1GiB, volume: network", "a", "c1", ""),
        ("controller: none", "a1", "", "no-controller"),
        ("tolerations: ['*']", "a1", "", "not-evicted"),
    ],
)
def test_where_a_lost_pod_can_move(fields: str, lost: str, target: str, cause: str) -> None:
    topology = make_cluster(f"db, machines: [a1], {fields}", "web, needs: [db]")
    row = find_loss(topology, lost)
    assert place(topology).after_loss(row.machines).nodes["db"] == (target,)
    assert [pods.causes[0][0] for pods in row.pinned] == ([cause] if cause else [])
    # A zonal volume has room in its zone, but stays attached to the lost node until someone releases it.
    assert row.below_minimum == (("db",) if cause else ())
    assert row.unavailable == (("db", "web") if cause or "zonal" in fields else ())


@pytest.mark.parametrize(("honor", "expected"), [("false", False), ("true", True)])
def test_a_lost_zone_still_counts_for_topology_spread(honor: str, expected: bool) -> None:
    row = find_loss(
        make_cluster(f"web, replicas: 3, spread: [{{topology: zone, honor-taints: {honor}}}]"), "b"
    )
    assert (row.survives, row.has_capacity) == (expected, True)


@pytest.mark.parametrize(("preempts", "pending"), [("true", ("batch", 2)), ("false", ("api", 1))])
def test_preemption_evicts_no_more_pods_than_necessary(preempts: str, pending: tuple[str, int]) -> None:
    topology = make_cluster(
        f"api, machines: [b1], cores: 2, priority: 10, preempts: {preempts}",
        "batch, machines: [a1, a2, c1], replicas: 12, cores: 1",
    )
    assert [(pods.workload, pods.pods) for pods in find_loss(topology, "b1").pending] == [pending]


@pytest.mark.parametrize("change", [{"memory": 0.0}, {"gaps": ("memory: assumed",)}])
def test_unknown_size_matters_only_when_needed(change: dict) -> None:
    def verdict(fields: str) -> bool | None:
        return survives(edit(make_cluster(f"web, memory: 16GiB, {fields}"), "c1", **change), ["node"])

    assert [verdict(text) for text in ("replicas: 2", "replicas: 3", "replicas: 4, cores: 4")] == [
        True,
        None,
        False,
    ]


@pytest.mark.parametrize(("name", "gap"), [("web", "replicas"), ("lab", "workloads"), ("b1", "host")])
def test_an_incomplete_import_makes_the_verdict_unknown(name: str, gap: str) -> None:
    assert survives(make_cluster("web")) is True
    assert survives(edit(make_cluster("web"), name, gaps=(gap,))) is None


def test_a_new_local_volume_avoids_a_disk_that_is_too_small() -> None:
    topology = edit(make_cluster("db, storage: 1TB"), "b1", disks=(Disk("sda", 1e11),))
    assert place(topology).nodes["db"] == ("c1",)


def test_a_lost_dependency_is_not_a_capacity_shortfall() -> None:
    topology = make_cluster(
        "db, machines: [a1], storage: 1GB", "web, replicas: 4, host-ports: [80], needs: [db]"
    )
    row = find_loss(topology, "a1")
    assert (row.below_minimum, row.unavailable, row.has_capacity) == (("db",), ("db", "web"), True)


@pytest.mark.parametrize("fields", ["extended-resources: {example.com/fpga: 1}", "node-selector: fpga"])
def test_devices_are_unknown_without_node_objects(fields: str) -> None:
    topology = make_cluster(f"web, {fields}")
    assert survives(topology) is False
    for name in ("b1", "c1"):
        topology = edit(topology, name, gaps=("fails",), reserved_cores=None)
    assert survives(topology) is None


def test_a_blanket_toleration_makes_the_verdict_unknown() -> None:
    row = find_loss(make_cluster("web, machines: [a1], tolerations: ['*:NoSchedule']"), "a1")
    assert (row.survives, row.has_capacity) == (None, True)


def test_nothing_survives_without_etcd_quorum() -> None:
    topology = make_cluster("web").with_component(
        RaftGroup(name="etcd", engine="etcd", voters=("a1", "a2", "b1"))
    )
    assert [row.name for row in n_plus_one(topology) if not row.survives] == ["pve", "a"]
    assert survives(topology, capacity_only=True)


def test_pods_that_outgrow_their_machine_are_rescheduled() -> None:
    topology = make_cluster("web, machines: [a1], replicas: 2, cores: 2")
    assert place(topology, 2).overcommitted == (("a1", "cores"),)
    assert place(topology, 2, reschedule=True).nodes["web"] == ("a1", "b1")


def test_removing_a_machine_keeps_its_pods() -> None:
    topology = make_cluster("web, machines: [a1, b1], replicas: 2, cores: 3", "solo, machines: [a2]").without(
        "pve"
    )
    assert place(topology).nodes["web"] == ("b1", "c1")
    assert place(topology).running("solo") == 1


def test_workloads_without_a_profile_are_not_provisioned() -> None:
    topology = make_cluster("web")
    assert topology.workloads == topology.get_components(Workload) == ()
    assert topology.applications == (topology.workload("web"),)


def test_init_containers_run_beside_earlier_sidecars() -> None:
    def container(cpu: int, **more: str) -> dict:
        return {"resources": {"requests": {"cpu": cpu}}, **more}

    sidecar = container(1, restartPolicy="Always")
    init = container(4)
    main = [container(2)]
    for order, cpu in (([sidecar, init], 5), ([init, sidecar], 4), ([sidecar], 3)):
        assert pod_requests({"containers": main, "initContainers": order}) == {"cpu": cpu}
    assert pod_requests({"containers": main, **container(6), "overhead": {"cpu": 1}}) == {"cpu": 7}


@pytest.mark.parametrize("compact", [False, True])
def test_constraints_survive_a_round_trip(compact: bool) -> None:
    topology = make_cluster(
        "web, replicas: 3, tolerations: ['*', 'a=b:NoExecute'], node-selector: '!spot, disk in (a, b)', "
        "spread: [zone, {topology: node, max-skew: 2}], host-ports: [53/udp, 80], eviction-delay: 0s, "
        "disruption-budget: {max-unavailable: 0}, extra-volumes: [{name: wal, size: 1GiB, type: zonal}]"
    )
    assert parse(dump(topology, compact=compact)) == topology


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ("cores: lots", "lots"),
        ("cores: .nan", "nan"),
        ("memory: 500m", "500m"),
        ("node-selector: 'disk in (ssd'", "disk in"),
        ("tolerations: ['a:Never']", "a:Never"),
        ("host-ports: [70000]", "70000"),
        ("labels: [a]", "labels"),
        ("spread: [{topology: zone, maxSkew: 2}]", "max-skew"),
        ("spread: [3]", "spread"),
        ("spread: ['a b']", "a b"),
        ("spread: 'a b'", "a b"),
        ("anti-affinity: [nodes]", "'node'"),
        ("cpu: 2", "'cores'"),
        ("extended-resources: {cpu: 1}", "cores"),
        ("disruption-budget: {}", "min-available"),
        ("disruption-budget: {min-available: 120%}", "120%"),
        ("needs: [web]", "web -> web"),
        ("needs: [db]", "db"),
        ("min-ready: 2", "min-ready"),
        ("replicas: 1000000000", "150000"),
        ("mode: rpc", "role"),
    ],
)
def test_an_invalid_constraint_is_reported_once_with_its_line(fields: str, named: str) -> None:
    with pytest.raises(InputError) as caught:
        make_cluster(f"web, {fields}")
    assert [problem.line for problem in caught.value.problems] == [12]
    assert named in str(caught.value)


@pytest.mark.parametrize(
    "arguments", [{"domains": ["rack"]}, {"scale": -1}, {"scale": {("wbe", "cores"): 2}}]
)
def test_invalid_arguments_are_refused(arguments: dict) -> None:
    with pytest.raises(MeshlabError):
        n_plus_one(make_cluster("web"), **arguments)
