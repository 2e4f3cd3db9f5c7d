"""The faults of a campaign: how each is injected and repaired, and which answer counts as right."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any

from campaign.application import DATABASE_PATH, Application, Manifest
from support.clock import until
from support.real_cluster.cluster import BUSYBOX, RealCluster
from support.real_cluster.images import with_programs
from support.real_cluster.node import CNI_CONFIG, Node

NODE_HOLD_S = 90
"""Long enough for a lost node to become NotReady, and for its pods to be replaced."""
DRAIN_HOLD_S = 60
BAD_REVISION_S = 25
"""How long a failing revision of an earlier history stays in place."""
_NODE_LOST = "stopped posting|unreachable"


@dataclass(frozen=True)
class Fault:
    """A fault that lasts while `injection` is entered.

    Triage is right if its first cause names `component`, and its name or quoted line matches the pattern `reason`.
    Without a component, triage is not scored. `scenario` is the same fault in a scenario for `simulate`.
    """

    kind: str
    injection: AbstractContextManager[None]
    component: str = ""
    reason: str = ""
    hold_s: int = 45
    scenario: dict[str, Any] | None = None


class FaultSource:
    """Draws faults for one application."""

    def __init__(self, cluster: RealCluster, application: Application, rng: random.Random) -> None:
        self._cluster = cluster
        self._application = application
        self._rng = rng

    def draw_disruptions(self) -> list[Fault]:
        """Return a node loss, a drain and a partition, in random order."""
        first, second = self._rng.sample(list(self._cluster.nodes), 2)
        faults = [self._draw_node_loss(), self._draw_drain(), self._build_partition(first, second)]
        return self._rng.sample(faults, len(faults))

    def draw_failures(self) -> list[Fault]:
        """Return one fault of each kind that triage should explain, in random order."""
        faults = [*self._draw_rollouts(), *self._draw_service_faults(), *self._draw_node_faults()]
        return self._rng.sample(faults, len(faults))

    def draw_histories(self, settle: Callable[[], None]) -> list[Fault]:
        """Return faults that follow a failed revision. `settle` waits until the cluster is healthy."""
        database = self._application.database
        stateful_set = f"statefulset/{database}"
        name = self._rng.choice(self._application.services).name

        def set_buffers(value: str) -> Manifest:
            return {"containers": [{"name": "main", "env": [{"name": "BUFFERS", "value": value}]}]}

        def set_command(path: str) -> Manifest:
            return {"containers": [{"name": "main", "command": [path]}]}

        @contextmanager
        def roll_back() -> Iterator[None]:
            with self._roll_out(stateful_set, set_buffers("17XB")):
                time.sleep(BAD_REVISION_S)
            settle()
            with self._reject_database_clients():
                yield

        @contextmanager
        def fix_forward() -> Iterator[None]:
            with self._roll_out(stateful_set, set_buffers("18XB")):
                time.sleep(BAD_REVISION_S)
                self._patch_template(stateful_set, set_buffers("18MB"))
                settle()
                with self._reject_database_clients():
                    yield

        @contextmanager
        def fail_twice(target: str, first: Manifest, second: Manifest) -> Iterator[None]:
            with self._roll_out(target, first):
                time.sleep(BAD_REVISION_S)
                self._patch_template(target, second)
                yield

        commands = fail_twice(f"deployment/{name}", set_command("/app/one"), set_command("/app/two"))
        buffers = fail_twice(stateful_set, set_buffers("19XB"), set_buffers("20XB"))
        return [
            Fault("after-rollback", roll_back(), database, "pg_hba"),
            Fault("second-bad-revision", commands, name, "/app/"),
            Fault("after-fix-forward", fix_forward(), database, "pg_hba"),
            Fault("second-bad-database-revision", buffers, database, "shared_buffers"),
        ]

    def _draw_worker(self) -> Node:
        return self._rng.choice(list(self._cluster.nodes.values())[1:])

    def _draw_node_loss(self) -> Fault:
        name = self._draw_worker().name
        return Fault(
            "node-loss", self._cluster.stop_node(name), name, _NODE_LOST, NODE_HOLD_S, {"fail": name}
        )

    def _draw_drain(self) -> Fault:
        name = self._draw_worker().name
        return Fault("drain", self._drain(name), hold_s=DRAIN_HOLD_S, scenario={"drain": name})

    def _build_partition(self, *names: str) -> Fault:
        first, second = sorted(names)
        unreachable = second if first == "cp-1" else ""
        injection = self._cluster.partition(first, second)
        return Fault(
            "partition", injection, unreachable, _NODE_LOST, NODE_HOLD_S, {"partition": [[first], [second]]}
        )

    def _draw_node_faults(self) -> Iterator[Fault]:
        yield self._draw_node_loss()
        yield self._build_partition("cp-1", self._draw_worker().name)
        for service, reason in (("kubelet", _NODE_LOST), ("containerd", "runtime|containerd")):
            node = self._draw_worker()
            yield Fault(service, _stop_service(node, service), node.name, reason, hold_s=65)
        node = self._draw_worker()
        yield Fault("cni", _remove_cni_config(node), node.name, "CNI|network plugin")

    def _draw_rollouts(self) -> Iterator[Fault]:
        def change(**fields: Any) -> Manifest:
            return {"containers": [{"name": "main", **fields}]}

        key = {"name": "REGION", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "region"}}}
        liveness = {"tcpSocket": {"port": 8099}, "periodSeconds": 3, "failureThreshold": 2}
        oom = change(command=["tail", "/dev/zero"], resources={"limits": {"memory": "24Mi"}})
        fill = ["sh", "-c", "head -c 8000000 /dev/zero >/scratch/file; sleep 999"]
        eviction = change(
            command=fill,
            resources={"limits": {"ephemeral-storage": "1Mi"}},
            volumeMounts=[{"name": "scratch", "mountPath": "/scratch"}],
        ) | {"volumes": [{"name": "scratch", "emptyDir": {}}]}
        init = {"name": "prepare", "image": BUSYBOX, "command": ["cp", "/seed/schema.sql", "/tmp"]}
        changes = (
            ("command", change(command=["/app/server"]), "/app/server"),
            ("flag", change(command=["sh", "-c", "echo 'fatal: unknown flag --turbo'; exit 1"]), "--turbo"),
            ("missing-key", change(env=[key]), "key region"),
            ("oom", oom, "OOM|memory"),
            ("liveness", change(livenessProbe=liveness), "liveness"),
            ("readiness", change(readinessProbe={"httpGet": {"path": "/healthz"}}), "404"),
            ("image", change(image="registry.invalid/app:2"), "pull"),
            ("init-container", {"initContainers": [init]}, "schema.sql"),
            ("eviction", eviction, "ephemeral"),
        )
        for kind, patch, reason in changes:
            name = self._rng.choice(self._application.services).name
            hold_s = 90 if kind == "eviction" else Fault.hold_s  # the kubelet measures volumes once a minute
            yield Fault(kind, self._roll_out(f"deployment/{name}", patch), name, reason, hold_s)
        database = self._application.database
        for kind, patch, reason in (
            ("database-config", change(env=[{"name": "BUFFERS", "value": "16XB"}]), "shared_buffers"),
            ("database-too-large", change(resources={"requests": {"cpu": "900"}}), "Insufficient cpu"),
        ):
            yield Fault(kind, self._roll_out(f"statefulset/{database}", patch), database, reason)
        yield Fault("kube-proxy", self._break_kube_proxy(), "kube-proxy", "sync-every")

    def _draw_service_faults(self) -> Iterator[Fault]:
        application = self._application
        zero = r"zero|\b0 replicas|replicas\W+0"
        for kind, name, controller, namespace in (
            ("database-scaled-down", application.database, "statefulset", application.namespace),
            ("dns-scaled-down", "coredns", "deployment", "kube-system"),
        ):
            injection = self._patch(f"{controller}/{name}", {"replicas": 0}, {"replicas": 1}, namespace)
            yield Fault(kind, injection, name, zero)
        name = self._rng.choice([service.needs for service in application.services if service.needs])
        injection = self._patch(f"service/{name}", {"selector": {"app": "v2"}}, {"selector": {"app": name}})
        yield Fault("selector", injection, name, "select")
        name = self._rng.choice(application.services).name
        yield Fault("claim", self._mount_unbound_claim(name), f"{name}-files", "storage ?class")
        yield Fault("sealed-vault", self._run_sealed_vault(), "vault", "sealed")

    def _kubectl(self, *arguments: str, namespace: str = "", check: bool = True) -> str:
        return self._cluster.kubectl("-n", namespace or self._application.namespace, *arguments, check=check)

    @contextmanager
    def _patch(
        self, target: str, broken: Manifest, repaired: Manifest, namespace: str = ""
    ) -> Iterator[None]:
        self._kubectl("patch", target, "-p", json.dumps({"spec": broken}), namespace=namespace)
        yield
        self._kubectl("patch", target, "-p", json.dumps({"spec": repaired}), namespace=namespace)

    def _patch_template(self, target: str, pod: Manifest, namespace: str = "") -> None:
        patch = {"spec": {"template": {"spec": pod}}}
        self._kubectl("patch", target, "-p", json.dumps(patch), namespace=namespace)

    @contextmanager
    def _roll_out(self, target: str, pod: Manifest, namespace: str = "") -> Iterator[None]:
        """Change a template, and roll it back after the block. Triage's undo may have done that already."""
        [workload] = self._cluster.get("-n", namespace or self._application.namespace, target)
        self._patch_template(target, pod, namespace)
        yield
        patch = [{"op": "replace", "path": "/spec/template", "value": workload["spec"]["template"]}]
        self._kubectl("patch", target, "--type=json", "-p", json.dumps(patch), namespace=namespace)

    @contextmanager
    def _reject_database_clients(self) -> Iterator[None]:
        """Make the database refuse its clients while it stays Ready. No Kubernetes object changes."""
        application = self._application
        rules = self._cluster.nodes[application.database_node].path(f"{DATABASE_PATH}/pg/pg_hba.conf")
        reload = ("exec", f"{application.database}-0", "--", "sh", "-c", "kill -HUP 1")
        text = rules.read_text()
        rules.write_text("host all all all reject\n")
        self._kubectl(*reload)
        yield
        rules.write_text(text)
        self._kubectl(*reload, check=False)  # A harmful undo may have stopped it.

    @contextmanager
    def _break_kube_proxy(self) -> Iterator[None]:
        patch = {"containers": [{"name": "kube-proxy", "args": ["--sync-every=1s"]}]}
        with self._roll_out("daemonset/kube-proxy", patch, "kube-system"):
            yield
            # A kube-proxy that starts on its predecessor's table can lose Service addresses until its next full sync.
            for pod in self._cluster.get("-n", "kube-system", "pods", "--selector=k8s-app=kube-proxy"):
                if pod["spec"]["containers"][0].get("args"):
                    self._cluster.nodes[pod["spec"]["nodeName"]].run("nft", "delete table ip kube-proxy")

    @contextmanager
    def _drain(self, node: str) -> Iterator[None]:
        # A budget may block the drain, and kubectl then fails at its timeout.
        self._kubectl("drain", node, "--ignore-daemonsets", f"--timeout={DRAIN_HOLD_S}s", check=False)
        yield
        self._kubectl("uncordon", node)

    @contextmanager
    def _mount_unbound_claim(self, name: str) -> Iterator[None]:
        claim = f"{name}-files"
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "fast",
            "resources": {"requests": {"storage": "1Gi"}},
        }
        self._cluster.apply(self._application.build_object("v1", "PersistentVolumeClaim", claim, spec=spec))
        volume = {"name": "files", "persistentVolumeClaim": {"claimName": claim}}
        with self._roll_out(f"deployment/{name}", {"volumes": [volume]}):
            yield
        self._kubectl("delete", "pvc", claim)

    @contextmanager
    def _run_sealed_vault(self) -> Iterator[None]:
        """Start an OpenBao server, and seal it once it is Ready."""
        image = "openbao/openbao:test"
        self._cluster.nodes["w-1"].load_image(with_programs("bao"), image)
        container = {
            "name": "server",
            "image": image,
            "command": ["bao", "server", "-dev"],
            "env": [{"name": "BAO_ADDR", "value": "http://127.0.0.1:8200"}],
            "readinessProbe": {
                "exec": {"command": ["bao", "status"]},
                "periodSeconds": 5,
                "timeoutSeconds": 5,
            },
        }
        labels = {"app": "vault"}
        template = {"metadata": {"labels": labels}, "spec": {"nodeName": "w-1", "containers": [container]}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        self._cluster.apply(self._application.build_object("apps/v1", "StatefulSet", "vault", spec=spec))
        self._cluster.wait_until_ready(1, "-n", self._application.namespace, "pod", "vault-0")
        seal = ("exec", "vault-0", "--", "bao", "operator", "seal")
        until(lambda: "Success" in self._kubectl(*seal, check=False), "the seal", pause_s=1)
        yield
        self._kubectl("delete", "statefulset", "vault", "--cascade=foreground")


@contextmanager
def _stop_service(node: Node, name: str) -> Iterator[None]:
    node.stop_service(name)
    yield
    node.start_service(name)


@contextmanager
def _remove_cni_config(node: Node) -> Iterator[None]:
    path = node.path(CNI_CONFIG)
    text = path.read_text()
    path.unlink()
    yield
    path.write_text(text)
