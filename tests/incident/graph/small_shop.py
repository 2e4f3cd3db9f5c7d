"""A small healthy cluster as API objects, which tests break and then triage."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

from meshlab.importers.snapshot import Coverage, Health, Snapshot, kubernetes_record, system_record
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.incident.pipeline import analyse_files

NOW = datetime(2026, 5, 4, 12, tzinfo=UTC)
PORT = 8080


def ago(seconds):
    return f"{NOW - timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"


def condition(name, status, message="", since_s=86_400):
    return {"type": name, "status": str(status), "message": message, "lastTransitionTime": ago(since_s)}


class Shop:
    """Three nodes, and the applications web, cart and stock with one pod and one Service each. web calls cart."""

    def __init__(self):
        self.objects = {}
        self.system_records = []
        self.logs = {}
        for node in ("cp-1", "worker-1", "worker-2"):
            labels = {"node-role.kubernetes.io/control-plane": ""} if node == "cp-1" else {}
            self.add("Node", node, "", labels=labels, status={"conditions": [condition("Ready", True)]})
        self.add_application("web", "worker-1", env={"CART_URL": f"http://cart:{PORT}/api"})
        self.add_application("cart", "worker-2")
        self.add_application("stock", "worker-2")

    def add(self, kind, name, namespace="shop", *, labels=None, owner=None, **fields):
        metadata = {
            "name": name,
            "uid": f"{kind}-{name}",
            "labels": labels or {},
            "creationTimestamp": ago(3600),
        }
        if namespace:
            metadata["namespace"] = namespace
        if owner:
            metadata["ownerReferences"] = [{"kind": owner[0], "name": owner[1], "controller": True}]
        self.objects[kind, name] = {"metadata": metadata, "spec": {}, **fields}
        return self.objects[kind, name]

    def add_application(self, name, node, env=None, namespace="shop"):
        def build_template():
            container = {
                "name": "app",
                "ports": [{"name": "http", "containerPort": PORT}],
                "env": [{"name": key, "value": value} for key, value in (env or {}).items()],
                "resources": {"limits": {"memory": "64Mi"}},
            }
            return {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}

        spec = {"replicas": 1, "template": build_template()}
        self.add("Deployment", name, namespace, spec=spec, status={"readyReplicas": 1, "replicas": 1})
        self.add(
            "ReplicaSet", f"{name}-5d9c7b6f48", namespace, owner=("Deployment", name), status={"replicas": 1}
        )
        container = {
            "name": "app",
            "ready": True,
            "restartCount": 0,
            "state": {"running": {"startedAt": ago(3600)}},
        }
        self.add(
            "Pod",
            f"{name}-5d9c7b6f48-k2m4x",
            namespace,
            labels={"app": name},
            owner=("ReplicaSet", f"{name}-5d9c7b6f48"),
            spec={**build_template()["spec"], "nodeName": node},
            status={
                "phase": "Running",
                "conditions": [condition("PodScheduled", True), condition("Ready", True)],
                "containerStatuses": [container],
            },
        )
        address = f"10.96.0.{sum(kind == 'Service' for kind, _ in self.objects) + 20}"
        ports = [{"port": PORT, "targetPort": PORT, "protocol": "TCP"}]
        self.add(
            "Service", name, namespace, spec={"selector": {"app": name}, "clusterIP": address, "ports": ports}
        )

    def pod(self, name):
        return self.objects["Pod", f"{name}-5d9c7b6f48-k2m4x"]

    def make_unready(self, name, phase="Running", **container):
        self.pod(name)["status"] = {
            "phase": phase,
            "conditions": [condition("PodScheduled", True), condition("Ready", False, since_s=900)],
            "containerStatuses": [{"name": "app", "ready": False, "restartCount": 0, **container}],
        }
        self.objects["Deployment", name]["status"]["readyReplicas"] = 0

    def crash(self, name, reason="Error", code=1):
        terminated = {"reason": reason, "exitCode": code, "startedAt": ago(65), "finishedAt": ago(60)}
        waiting = {"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting failed container=app"}
        self.make_unready(
            name, restartCount=7, state={"waiting": waiting}, lastState={"terminated": terminated}
        )

    def unschedule(self, name, message=None):
        conditions = [condition("PodScheduled", False, message, 900)] if message else []
        self.pod(name)["status"] = {"phase": "Pending", "conditions": conditions}
        del self.pod(name)["spec"]["nodeName"]
        self.objects["Deployment", name]["status"]["readyReplicas"] = 0

    def remove_pod(self, name):
        del self.objects["Pod", f"{name}-5d9c7b6f48-k2m4x"]
        self.objects["Deployment", name]["status"]["readyReplicas"] = 0

    def fail_node(self, node, status="Unknown", message="Kubelet stopped posting node status."):
        self.objects["Node", node]["status"]["conditions"] = [condition("Ready", status, message, 200)]

    def add_event(self, kind, name, reason, message, age_s=20, count=8, event_type="Warning"):
        name = f"{name}-5d9c7b6f48-k2m4x" if kind == "Pod" else name
        self.add(
            "Event",
            f"{name}.{len(self.objects)}",
            involvedObject={"kind": kind, "name": name, "namespace": "shop"},
            reason=reason,
            message=message,
            type=event_type,
            count=count,
            firstTimestamp=ago(age_s + 30 * count),
            lastTimestamp=ago(age_s),
        )

    def add_service(self, node, name, state="up", reason="Running", message=""):
        health = Health(state, reason, message)
        self.system_records.append(
            system_record("TalosService", name, health, "Talos", node=node, phase=reason)
        )

    def log(self, name, *messages, end_s=2, interval_s=5):
        """Add lines to the log of an application's pod, the last `end_s` before the capture."""
        path = f"namespaces/shop/v1/pod/{name}-5d9c7b6f48-k2m4x/app/current.log"
        for number, message in enumerate(messages, 1):
            line = f"{ago(end_s + interval_s * (len(messages) - number))} {message}\n"
            self.logs[path] = self.logs.get(path, "") + line

    def to_snapshot(self):
        records = [
            kubernetes_record(kind, json.loads(json.dumps(data)), "Kubernetes")
            for (kind, _), data in self.objects.items()
        ]
        reads = [Coverage(kind, at=NOW.timestamp()) for kind in KUBERNETES_KINDS]
        return Snapshot([*records, *self.system_records], reads)

    def save(self, folder: Path):
        folder.mkdir(parents=True)
        save_snapshot(self.to_snapshot(), folder / "snapshot.zip")
        for name, text in self.logs.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        return folder

    def triage(self, folder: Path):
        return analyse_files([self.save(folder / "evidence")], folder / "incident").to_dict()
