"""Seeded random clusters, each as a meshlab topology and as Kubernetes objects."""

from __future__ import annotations

from random import Random
from typing import Any

from kube_scheduler.servers import Object
from meshlab.model.components import Application, Machine, Site, Workload
from meshlab.model.constraints import PodAffinity, TopologySpread, format_selector, parse_taint
from meshlab.model.scheduling.requests import pod_requests
from meshlab.model.topology import Topology

HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
GPU = "example.com/gpu"
NAMESPACES = ("default", "other")
GIB = 2**30
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_TAINTS = (
    "team=a:NoSchedule",
    "team=b:NoSchedule",
    "team=a:NoExecute",
    "spot:NoSchedule",
    "old:PreferNoSchedule",
)
_TOLERATIONS = {
    "*:NoSchedule": {"operator": "Exists", "effect": "NoSchedule"},
    "team": {"key": "team", "operator": "Exists"},
    "team=a": {"key": "team", "value": "a"},
    "team=b:NoSchedule": {"key": "team", "value": "b", "effect": "NoSchedule"},
    "spot=": {"key": "spot"},
}
_PORTS: dict[str, Object] = {
    "80": {},
    "80/udp": {"protocol": "UDP"},
    "192.0.2.1:80": {"hostIP": "192.0.2.1"},
    "192.0.2.2:80": {"hostIP": "192.0.2.2"},
}
_EXPRESSIONS = (
    ("disk", "In", ["ssd", "nvme"]),
    ("disk", "NotIn", ["hdd"]),
    ("rack", "Exists", []),
    ("disk", "DoesNotExist", []),
    ("rack", "Gt", ["1"]),
    ("rack", "Lt", ["3"]),
    (ZONE, "In", ["a", "b"]),
)


def random_cluster(seed: int) -> tuple[Topology, list[Object]]:
    """Return a cluster of 3 to 7 nodes and 4 to 8 workloads, and the pod spec of each workload."""
    rng = Random(seed)
    machines = [_draw_machine(rng, f"node-{seed}-{i}") for i in range(rng.randint(3, 7))]
    workloads, specs = zip(*(_draw_workload(rng, f"app-{i}") for i in range(rng.randint(4, 8))), strict=True)
    return Topology(f"seed-{seed}", (Site(name="lab"), *machines, *workloads)), list(specs)


def node_object(machine: Machine) -> Object:
    """Return the Kubernetes Node for a machine, with its reserved resources subtracted from the allocatable ones."""
    resources = {
        "cpu": machine.cores - (machine.reserved_cores or 0),
        "memory": machine.memory - (machine.reserved_memory or 0),
        "ephemeral-storage": machine.ephemeral_storage,
        "pods": machine.max_pods,
        **dict(machine.extended_resources),
    }
    taints = [
        dict(zip(("key", "value", "effect"), parse_taint(text), strict=True)) for text in machine.taints
    ]
    if machine.unschedulable:
        taints.append({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"})
    return {
        "metadata": {"name": machine.name, "labels": {HOSTNAME: machine.name, **dict(machine.labels)}},
        "spec": {"taints": taints, "unschedulable": machine.unschedulable},
        "status": {"allocatable": {name: str(amount) for name, amount in resources.items()}},
    }


def _draw_machine(rng: Random, name: str) -> Machine:
    optional_labels = {"disk": rng.choice(("ssd", "ssd", "hdd")), "rack": rng.choice("123")}
    labels = {ZONE: rng.choice("abc")} | {
        key: value for key, value in optional_labels.items() if rng.random() < 0.8
    }
    return Machine(
        name=name,
        role="worker",
        site="lab",
        cores=rng.choice((4, 8, 16)),
        memory=rng.choice((8, 16, 32)) * GIB,
        reserved_cores=rng.choice((0, 0.25)),
        reserved_memory=rng.choice((0, GIB // 2)),
        ephemeral_storage=rng.choice((20, 50)) * GIB,
        extended_resources=((GPU, 2),) if rng.random() < 0.4 else (),
        max_pods=rng.choice((4, 110, 110, 110)),
        labels=tuple(sorted(labels.items())),
        taints=(rng.choice(_TAINTS),) if rng.random() < 0.25 else (),
        unschedulable=rng.random() < 0.05,
    )


def _draw_container(rng: Random, name: str) -> Object:
    amounts = {
        "cpu": rng.choice(("100m", "250m", "500m", "1", "2")),
        "memory": rng.choice(("256Mi", "1G", "2Gi", "4Gi")),
    }
    if rng.random() < 0.12:
        amounts["ephemeral-storage"] = "10Gi"
    resources = {rng.choice(("requests", "requests", "limits")): amounts} if rng.random() < 0.9 else {}
    if rng.random() < 0.05:
        resources.setdefault("limits", {})[GPU] = "1"
    return {"name": name, "image": "pause", "resources": resources}


def _draw_pod_spec(rng: Random) -> Object:
    spec: Object = {
        "containers": [_draw_container(rng, f"main-{i}") for i in range(rng.choice((1, 1, 2)))],
        "initContainers": [
            _draw_container(rng, f"init-{i}") | ({"restartPolicy": "Always"} if rng.random() < 0.4 else {})
            for i in range(rng.choice((0, 0, 0, 1, 2)))
        ],
        "priority": rng.choice((0, 0, 0, 0, 10, 1000)),
        "preemptionPolicy": "Never" if rng.random() < 0.2 else "PreemptLowerPriority",
        "affinity": {},
    }
    if rng.random() < 0.1:
        spec["overhead"] = {"cpu": "250m", "memory": "512Mi"}
    if len(spec["containers"] + spec["initContainers"]) == 1 and rng.random() < 0.15:
        spec["resources"] = {rng.choice(("requests", "limits")): {"cpu": "2", "memory": "4Gi"}}
    return spec


def _draw_node_rules(rng: Random, spec: Object) -> Object:
    fields: Object = {"tolerations": tuple(rng.sample(sorted(_TOLERATIONS), rng.choice((0, 0, 1, 2))))}
    spec["tolerations"] = [_TOLERATIONS[text] for text in fields["tolerations"]]
    if rng.random() < 0.15:
        spec["nodeSelector"] = {"disk": "ssd"}
        fields["node_selector"] = "disk=ssd"
    if rng.random() < 0.2:
        expression_groups = [rng.sample(_EXPRESSIONS, rng.randint(1, 2)) for _ in range(rng.randint(1, 2))]
        terms = [
            {"matchExpressions": [{"key": k, "operator": o, "values": v} for k, o, v in expressions]}
            for expressions in expression_groups
        ]
        spec["affinity"]["nodeAffinity"] = {_REQUIRED: {"nodeSelectorTerms": terms}}
        fields["node_affinity"] = tuple(map(format_selector, terms))
    if rng.random() < 0.2:
        fields["host_ports"] = (port := rng.choice(sorted(_PORTS)),)
        spec["containers"][0]["ports"] = [{"containerPort": 80, "hostPort": 80, **_PORTS[port]}]
    return fields


def _draw_pod_rules(rng: Random, name: str, spec: Object) -> Object:
    def draw_terms(chance: float) -> list[tuple[str, Any]]:
        keys = rng.sample((HOSTNAME, ZONE, "rack"), rng.choice((1, 1, 2))) if rng.random() < chance else []
        labels = ({"app": name}, {"tier": rng.choice("xy")}, {"app": "app-0"}, {})
        return [(key, {"matchLabels": rng.choices(labels, (12, 5, 2, 1))[0]}) for key in keys]

    fields: Object = {"affinity": (), "anti_affinity": (), "spread": ()}
    for field, kind, chance in (("affinity", "podAffinity", 0.12), ("anti_affinity", "podAntiAffinity", 0.2)):
        for key, selector in draw_terms(chance):
            namespaces = rng.choice(((), (), ("default",), ("*",)))
            scope = {"namespaceSelector": {}} if "*" in namespaces else {"namespaces": namespaces}
            spec["affinity"].setdefault(kind, {_REQUIRED: []})[_REQUIRED].append(
                {"topologyKey": key, "labelSelector": selector, **scope}
            )
            fields[field] += (PodAffinity(key, format_selector(selector), namespaces),)
    for key, selector in draw_terms(0.3):
        term = TopologySpread(
            key,
            format_selector(selector),
            rng.choice((1, 1, 2)),
            rng.choice((1, 1, 3)),
            required=rng.random() < 0.85,
            honor_node_affinity=rng.random() < 0.7,
            honor_taints=rng.random() < 0.4,
        )
        fields["spread"] += (term,)
        spec.setdefault("topologySpreadConstraints", []).append(
            {
                "topologyKey": key,
                "labelSelector": selector,
                "maxSkew": term.max_skew,
                "minDomains": term.min_domains if term.required else None,
                "whenUnsatisfiable": "DoNotSchedule" if term.required else "ScheduleAnyway",
                "nodeAffinityPolicy": "Honor" if term.honor_node_affinity else "Ignore",
                "nodeTaintsPolicy": "Honor" if term.honor_taints else "Ignore",
            }
        )
    return fields


def _draw_workload(rng: Random, name: str) -> tuple[Workload, Object]:
    spec = _draw_pod_spec(rng)
    fields = _draw_node_rules(rng, spec) | _draw_pod_rules(rng, name, spec)
    if rng.random() < 0.25:
        fields |= {"storage": GIB, "volume": rng.choice(("local", "zonal", "zonal", "network"))}
    requests = pod_requests(spec)
    workload = Application(
        name=name,
        namespace=rng.choices(NAMESPACES, (4, 1))[0],
        labels=(("app", name), ("tier", rng.choice("xy"))),
        replicas=rng.randint(1, 5),
        cores=requests.pop("cpu", 0),
        memory=requests.pop("memory", 0),
        ephemeral_storage=requests.pop("ephemeral-storage", 0),
        extended_resources=tuple(requests.items()),
        priority=spec["priority"],
        preempts=spec["preemptionPolicy"] != "Never",
        **fields,
    )
    return workload, spec
