"""Seeded workloads with the features that restrict right-sizing, and their usage."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

Object = dict[str, Any]
WORKLOADS_PER_CLUSTER = 10
DAY = "2027-01-01"
_END_S = 1_798_761_600
FEATURES = (
    *("limits", "guaranteed", "oom-killed", "best-effort"),
    *("proxy", "native-sidecar", "init", "pod-level"),
    *("range-min", "range-ratio", "range-default", "range-pod", "range-newer"),
    *("quota", "hpa-cpu", "hpa-memory"),
)
_SIZES = {"large": 2, "xlarge": 4}
_GIB_PER_CORE = {"c": 2, "m": 4, "r": 8}


@dataclass
class Case:
    """One workload in a namespace of its own. `use` has each container's millicores and MiB."""

    name: str
    features: set[str]
    controller: Object
    use: dict[str, tuple[float, float]]
    max_replicas: int = 0
    policies: list[Object] = field(default_factory=list)
    newer_policies: list[Object] = field(default_factory=list)
    """Created when the pods already run."""


def make_object(kind: str, name: str, **spec: Any) -> Object:
    return {"kind": kind, "metadata": {"name": name, "namespace": name}, "spec": spec}


def make_node(name: str, zone: str, instance_type: str) -> Object:
    """Return a Ready EC2 node. Its size follows from the name of its type, not from meshlab's catalogue."""
    size = instance_type.partition(".")[2]
    cores = _SIZES.get(size) or 4 * int(size.removesuffix("xlarge"))
    mib = int(cores * _GIB_PER_CORE[instance_type[0]] * 1024 * 0.96)
    role = {"node-role.kubernetes.io/control-plane": ""} if name.startswith("cp") else {}
    labels = {
        "kubernetes.io/hostname": name,
        "node.kubernetes.io/instance-type": instance_type,
        "topology.kubernetes.io/region": zone[:-1],
        "topology.kubernetes.io/zone": zone,
    }
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": labels | role},
        "spec": {
            "providerID": f"aws:///{zone}/i-{name}",
            "taints": [{"key": key, "effect": "NoSchedule"} for key in role],
        },
        "status": {
            "capacity": {"cpu": str(cores), "memory": f"{mib}Mi", "pods": "110"},
            "allocatable": {"cpu": f"{cores * 1000 - 50}m", "memory": f"{mib - 600}Mi", "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def _format(millicores: float, mib: float) -> dict[str, str]:
    return {"cpu": f"{millicores:.0f}m", "memory": f"{mib:.0f}Mi"}


def _make_template(name: str, **spec: Any) -> Object:
    return {"metadata": {"labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 0, **spec}}


def make_cron_job(name: str, rng: random.Random) -> Object:
    requests = _format(rng.choice((500, 2500)), rng.choice((2048, 6144, 12288)))
    container = {"name": "app", "image": "app", "resources": {"requests": requests}}
    template = _make_template(name, containers=[container], restartPolicy="Never")
    return make_object("CronJob", name, schedule="0 3 * * *", jobTemplate={"spec": {"template": template}})


def make_system_deployment() -> Object:
    """Return a Deployment in kube-system. An export without pods there counts as incomplete."""
    name = "kube-system"
    template = _make_template(name, containers=[{"name": "dns", "image": "dns"}])
    return make_object("Deployment", name, selector={"matchLabels": {"app": name}}, template=template)


def make_case(number: int, rng: random.Random) -> Case:
    """Return a workload with one feature by its number, and a second one at random."""
    name = f"app{number}"
    features = {FEATURES[number % len(FEATURES)], rng.choice(FEATURES)}
    cpu, memory = rng.choice(((50, 64), (250, 512), (500, 1024), (700, 2048)))
    resources = {"requests": _format(cpu, memory)}
    if features & {"limits", "guaranteed", "range-ratio", "oom-killed"}:
        factor = 1 if "guaranteed" in features else 1.25
        resources["limits"] = _format(cpu * factor, memory * factor)
    elif "best-effort" in features and not features & {"quota", "range-pod"}:
        resources = {}
    app = {"name": "app", "image": "app", "resources": resources}
    optional = {"native-sidecar": {"name": "log", "restartPolicy": "Always"}, "init": {"name": "init"}}
    pod: Object = {
        "containers": [app, *([app | {"name": "proxy"}] if "proxy" in features else [])],
        "initContainers": [app | fields for feature, fields in optional.items() if feature in features],
    }
    names = [entry["name"] for entries in pod.values() for entry in entries if entry["name"] != "init"]
    size = len(names)
    if "pod-level" in features:
        size += 1
        pod["resources"] = {"requests": _format(size * cpu, size * memory)}
    scaled_on = [resource for resource in ("cpu", "memory") if f"hpa-{resource}" in features]
    kind = rng.choice(("Deployment", "Deployment", "StatefulSet"))
    replicas = rng.randint(1, 3)
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "template": _make_template(name, **pod),
    }
    if kind == "Deployment":
        spec["strategy"] = {"type": rng.choice(("Recreate", "RollingUpdate"))}
    shares = (0.05, 0.3, 0.5, 0.95 if "guaranteed" in features else 1.2)
    use = {container: (cpu * rng.choice(shares), memory * rng.choice(shares)) for container in names}
    case = Case(name, features, make_object(kind, name, **spec), use)
    if scaled_on:
        case.max_replicas = replicas + rng.randint(1, 5)
        target = {"type": "Utilization", "averageUtilization": 70}
        metrics = [{"type": "Resource", "resource": {"name": r, "target": target}} for r in scaled_on]
        reference = {"apiVersion": "apps/v1", "kind": kind, "name": name}
        case.policies.append(
            make_object(
                "HorizontalPodAutoscaler",
                name,
                scaleTargetRef=reference,
                maxReplicas=case.max_replicas,
                metrics=metrics,
            )
        )
    if "quota" in features:
        room = size * (case.max_replicas or replicas) * rng.choice((1, 1.2, 3))
        case.newer_policies.append(
            make_object("ResourceQuota", name, hard=_format(room * cpu, room * memory))
        )
    _add_limit_ranges(case, cpu, memory)
    return case


def _add_limit_ranges(case: Case, cpu: int, memory: int) -> None:
    ranges: dict[str, Object] = {
        "range-min": {"min": _format(cpu * 0.6, memory * 0.6)},
        "range-ratio": {"maxLimitRequestRatio": {"cpu": "3", "memory": "1.7"}},
        "range-default": {"default": _format(cpu * 1.25, memory * 1.25)},
        "range-pod": {"type": "Pod", "min": _format(cpu * 0.8, memory * 0.8)},
        "range-newer": {"max": _format(cpu * 1.1, memory * 1.1)},
    }
    for feature in sorted(case.features & ranges.keys()):
        policy = make_object("LimitRange", case.name, limits=[{"type": "Container"} | ranges[feature]])
        policy["metadata"]["name"] = feature
        (case.newer_policies if feature == "range-newer" else case.policies).append(policy)


def iter_series(case: Case, pod_name: str) -> Iterator[Object]:
    """Yield eight days of cAdvisor's series for one pod."""
    times = range(_END_S - 8 * 86_400, _END_S + 1, 21_600)
    for container, (millicores, mib) in case.use.items():
        labels = {"namespace": case.name, "pod": pod_name, "container": container}
        for metric, values in (
            ("container_memory_working_set_bytes", [[time, mib * 2**20] for time in times]),
            (
                "container_cpu_usage_seconds_total",
                [[time, (time - times[0]) * millicores / 1000] for time in times],
            ),
        ):
            yield {"metric": {"__name__": metric, **labels}, "values": values}
