"""Seeded cases: a few workers, their workloads as Kubernetes objects, and one disruption."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random
from typing import Literal

from kube_scheduler.servers import Object

DRIVER = "block.csi.example.com"
CASE_LABEL = "example.com/case"
STARTUP_ANNOTATION = "example.com/startup-s"
HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
WEBHOOK = "webhook"
"""The name of the workload, and of the Service, that serves a case's admission webhook."""

Disruption = Literal["loss", "drain", "drain-timeout", "loss-and-drain", "loss-and-delete", "rolling-reboot"]
_DISRUPTIONS: tuple[Disruption, ...] = (
    *("loss", "drain", "loss", "drain", "drain-timeout"),
    *("loss-and-drain", "loss-and-delete", "rolling-reboot"),
)


@dataclass(frozen=True)
class App:
    """A workload. Those with the same `budget_name` share one PodDisruptionBudget."""

    name: str
    kind: Literal["Deployment", "StatefulSet", "DaemonSet"]
    replicas: int
    startup_s: int
    grace_s: int
    toleration_s: int
    volume: Literal["", "attached", "zonal", "local"] = ""
    is_one_per_node: bool = False
    budget: tuple[str, int | str] | None = None
    budget_name: str = ""

    @property
    def group(self) -> str:
        """The name under which its pods are compared. Pods that share a budget are evicted in any order."""
        return self.budget_name or self.name


@dataclass(frozen=True)
class Case:
    """A cluster and its disruption, which starts at time 0 and takes a node out for `outage_s`."""

    seed: int
    disruption: Disruption
    node_count: int
    apps: tuple[App, ...]
    outage_s: float
    horizon_s: float
    is_webhook_self_checked: bool = False

    @property
    def name(self) -> str:
        """The namespace, and the prefix of the cluster-scoped objects."""
        return f"case-{self.seed}"

    @property
    def nodes(self) -> list[str]:
        """The first node is disrupted."""
        return [f"{self.name}-node-{number}" for number in range(self.node_count)]

    @property
    def has_webhook(self) -> bool:
        return any(app.name == WEBHOOK for app in self.apps)


def draw_case(seed: int) -> Case:
    """Return a case. Consecutive seeds go through all disruptions, and every third has a webhook."""
    rng = Random(seed)
    disruption = _DISRUPTIONS[seed % len(_DISRUPTIONS)]
    # With two nodes, the scheduler has no choice that could change which pods the second drain evicts.
    node_count = 2 if disruption == "rolling-reboot" else rng.randint(3, 4)
    apps = [
        app for number in range(rng.randint(3, 5)) for app in _draw_apps(rng, f"app-{number}", node_count)
    ]
    if seed % 3 == 0:
        kind: Literal["Deployment", "StatefulSet"] = rng.choice(("Deployment", "StatefulSet"))
        apps.append(App(WEBHOOK, kind, 1, rng.randint(3, 14), 3, rng.choice((5, 15))))
    horizon_s = {"loss-and-delete": 520.0, "rolling-reboot": 240.0}.get(disruption, 200.0)
    return Case(seed, disruption, node_count, tuple(apps), 75.0, horizon_s, rng.random() < 0.25)


def list_quick_cases() -> list[Case]:
    """Return a node loss, a drain and a blocked drain that are over within a minute."""
    web = App("web", "Deployment", 1, startup_s=2, grace_s=2, toleration_s=2)
    apps = (
        web,
        replace(web, name="files", volume="attached"),
        replace(web, name="queue", kind="StatefulSet"),
        replace(web, name="database", kind="StatefulSet", volume="local"),
    )
    guarded = replace(web, name="guarded", budget=("minAvailable", 1))
    return [
        Case(1000, "loss", 2, apps, 35.0, 50.0),
        Case(
            1001, "drain", 2, (*apps, replace(guarded, replicas=3, budget=("maxUnavailable", 1))), 35.0, 50.0
        ),
        Case(1002, "drain-timeout", 2, (web, guarded), 35.0, 50.0),
        Case(1003, "loss", 2, (web, replace(web, name=WEBHOOK)), 35.0, 50.0, is_webhook_self_checked=True),
    ]


def _draw_apps(rng: Random, name: str, node_count: int) -> list[App]:
    app = App(name, "Deployment", 1, rng.randint(2, 12), rng.randint(2, 9), rng.choice((5, 10, 20)))
    budget = rng.choice((None, ("maxUnavailable", 1), ("maxUnavailable", 1), ("minAvailable", "50%")))
    shape = rng.choice(
        ("web", "web", "spread", "volume", "volume", "stateful", "stateful", "shared", "daemon")
    )
    match shape:
        case "web":
            return [replace(app, replicas=rng.randint(1, 5), budget=budget)]
        case "spread":
            return [replace(app, replicas=node_count, is_one_per_node=True, budget=budget)]
        case "volume":
            return [replace(app, volume=rng.choice(("attached", "attached", "zonal", "local")))]
        case "stateful":
            volume = rng.choice(("", "attached", "zonal", "local"))
            return [
                replace(app, kind="StatefulSet", replicas=rng.randint(1, 3), volume=volume, budget=budget)
            ]
        case "shared":
            shared = replace(app, budget=("maxUnavailable", 1), budget_name=name)
            return [replace(shared, name=f"{name}-{letter}") for letter in "abc"]
    return [replace(app, kind="DaemonSet", replicas=node_count)]


def iter_nodes(case: Case) -> Iterator[Object]:
    """Yield the Nodes. The third is alone in a second zone."""
    for number, name in enumerate(case.nodes):
        labels = {HOSTNAME: name, ZONE: _get_zone(case, number), CASE_LABEL: case.name}
        annotations = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
        resources = {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "500Gi", "pods": "110"}
        yield {
            "kind": "Node",
            "metadata": {"name": name, "labels": labels, "annotations": annotations},
            "status": {
                "addresses": [{"type": "InternalIP", "address": f"192.0.2.{number + 1}"}],
                "capacity": resources,
                "allocatable": resources,
                "conditions": [{"type": "Ready", "status": "True"}],
            },
        }


def iter_workload_objects(case: Case) -> Iterator[Object]:
    """Yield the volumes, workloads and budgets."""
    budgets = {}
    for app in case.apps:
        for replica in range(app.replicas if app.volume else 0):
            yield from _build_volume(case, app, replica)
        yield _build_controller(case, app)
        if app.budget:
            budgets[app.group] = {
                app.budget[0]: app.budget[1],
                "selector": {"matchLabels": {"group": app.group}},
            }
    for name, spec in budgets.items():
        yield {
            "kind": "PodDisruptionBudget",
            "metadata": {"name": name, "namespace": case.name},
            "spec": spec,
        }


def build_webhook_objects(case: Case, port: int, ca_bundle: str) -> tuple[Object, Object]:
    """Return a Service that leads to the webhook server on loopback, and a fail-closed webhook for all pods."""
    service = {
        "kind": "Service",
        "metadata": {"name": WEBHOOK, "namespace": case.name},
        "spec": {
            "type": "ExternalName",
            "externalName": "localhost",
            "selector": {"app": WEBHOOK},
            "ports": [{"port": port}],
        },
    }
    other_pods = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [WEBHOOK]}]}
    webhook = {
        "name": "pods.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Fail",
        "timeoutSeconds": 30,
        "clientConfig": {
            "service": {"namespace": case.name, "name": WEBHOOK, "port": port},
            "caBundle": ca_bundle,
        },
        "rules": [
            {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
        ],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": case.name}},
        "objectSelector": {} if case.is_webhook_self_checked else other_pods,
    }
    metadata = {"name": case.name, "labels": {CASE_LABEL: case.name}}
    return service, {"kind": "ValidatingWebhookConfiguration", "metadata": metadata, "webhooks": [webhook]}


def _get_zone(case: Case, node_number: int) -> str:
    return f"{case.name}-{'b' if node_number == 2 else 'a'}"


def _build_controller(case: Case, app: App) -> Object:
    selector = {"matchLabels": {"app": app.name}}
    container: Object = {
        "name": "main",
        "image": "registry.example/app:1.0",
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
    }
    # The preference puts pods on the node that is disrupted.
    first_node = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": case.nodes[:1]}]}
    preference = {"weight": 100 if app.replicas == 1 else 1, "preference": first_node}
    pod_spec: Object = {
        "containers": [container],
        "nodeSelector": {CASE_LABEL: case.name},
        "terminationGracePeriodSeconds": app.grace_s,
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}},
    }
    metadata = {
        "labels": {"app": app.name, "group": app.group},
        "annotations": {STARTUP_ANNOTATION: str(app.startup_s)},
    }
    spec: Object = {"selector": selector, "template": {"metadata": metadata, "spec": pod_spec}}
    if app.kind != "DaemonSet":
        spec["replicas"] = app.replicas
        pod_spec["tolerations"] = [
            {
                "key": f"node.kubernetes.io/{key}",
                "operator": "Exists",
                "effect": "NoExecute",
                "tolerationSeconds": app.toleration_s,
            }
            for key in ("unreachable", "not-ready")
        ]
    if app.is_one_per_node:
        term = {"labelSelector": selector, "topologyKey": HOSTNAME}
        pod_spec["affinity"]["podAntiAffinity"] = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
    if app.volume:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    if app.kind == "StatefulSet":
        spec |= {"serviceName": app.name, "podManagementPolicy": "Parallel"}
        if app.volume:
            spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": _build_claim_spec(app)}]
    elif app.volume:
        pod_spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": f"data-{app.name}-0"}}]
    return {"kind": app.kind, "metadata": {"name": app.name, "namespace": case.name}, "spec": spec}


def _build_claim_spec(app: App) -> Object:
    return {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "local" if app.volume == "local" else "block",
        "resources": {"requests": {"storage": "1Gi"}},
    }


def _build_volume(case: Case, app: App, replica: int) -> tuple[Object, Object]:
    """Return a PersistentVolume and the claim that is bound to it."""
    claim = {"name": f"data-{app.name}-{replica}", "namespace": case.name}
    name = format_volume_name(case.name, claim["name"])
    claim_spec = _build_claim_spec(app)
    spec: Object = {
        "accessModes": claim_spec["accessModes"],
        "storageClassName": claim_spec["storageClassName"],
        "capacity": {"storage": "1Gi"},
        "claimRef": claim,
    }
    node_number = replica % case.node_count
    if app.volume == "local":
        spec["local"] = {"path": f"/var/mnt/{name}"}
    else:
        spec["csi"] = {"driver": DRIVER, "volumeHandle": name}
    if app.volume != "attached":
        key, value = (
            (HOSTNAME, case.nodes[node_number])
            if app.volume == "local"
            else (ZONE, _get_zone(case, node_number))
        )
        term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    return (
        {
            "kind": "PersistentVolume",
            "metadata": {"name": name, "labels": {CASE_LABEL: case.name}},
            "spec": spec,
        },
        {"kind": "PersistentVolumeClaim", "metadata": claim, "spec": {**claim_spec, "volumeName": name}},
    )


def format_volume_name(namespace: str, claim: str) -> str:
    return f"{namespace}-{claim}"
