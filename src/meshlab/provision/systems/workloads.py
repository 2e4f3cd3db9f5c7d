"""Operations for workloads in a cluster that may belong to someone else: check it first, and remove only our own."""

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_truncated
from meshlab.provision.plan.declaration import CLUSTER_UID
from meshlab.provision.plan.outcome import Found, Probe, Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import System, WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.results import NamespaceResult


def is_workloads_plan(plan: Plan) -> bool:
    """Return whether a plan deploys or removes only workloads."""
    return any(step.runs(CheckPrerequisites) for step in plan)


def get_server(plan: Plan) -> str:
    """Return the API server that a workloads plan was made for; empty for other plans and for previews."""
    return next((step.natural_key for step in plan if step.runs(CheckPrerequisites)), "")


def read_cluster_uid(context: OperationContext) -> str:
    """Return the UID of the namespace kube-system, which lasts as long as the cluster."""

    def read() -> str:
        with translate_kubernetes_errors("identifying the Kubernetes cluster"):
            return str(
                context.connections.kubernetes.get("v1", "Namespace", "kube-system")["metadata"]["uid"]
            )

    return context.get_cached(CLUSTER_UID, read)


def require_same_cluster(context: OperationContext, uid: str) -> None:
    """Raise `StepFailed` if the credentials lead to another cluster than the one with this UID."""
    if read_cluster_uid(context) != uid:
        raise StepFailed(
            f"the workloads of {context.cluster} belong to another cluster than the one at"
            f" {context.connections.kubernetes.server}: check the kubeconfig context, or change `name` in the spec",
            "needs-you",
        )


@dataclass(kw_only=True)
class CheckPrerequisites(WaitOperation):
    """Check that the cluster has a Node for each of the machines, and these StorageClasses."""

    name = "kubernetes.prerequisites"
    systems = ("kubernetes",)

    machines: list[str]
    storage_classes: list[str] = setting(key="classes")

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.machines)

    def permissions(self) -> set[Permission]:
        return (
            allow_kubernetes("get", "namespaces", "", "kube-system")
            | allow_kubernetes("list", "nodes")
            | allow_kubernetes("list", "storageclasses.storage.k8s.io")
        )

    def check(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            nodes = context.connections.kubernetes.list("v1", "Node")
            classes = context.connections.kubernetes.list("storage.k8s.io/v1", "StorageClass")
        hostnames = {
            node["metadata"]["name"]: node["metadata"].get("labels", {}).get("kubernetes.io/hostname")
            for node in nodes
        }
        _require_names("Node", self.machines, list(hostnames), "machines")
        _require_names(
            "StorageClass",
            self.storage_classes,
            [item["metadata"]["name"] for item in classes],
            "storage-class",
        )
        for name in self.machines:
            if hostnames[name] != name:
                raise StepFailed(
                    f"pods are placed by the label kubernetes.io/hostname, but on Node {name} it is"
                    f" {hostnames[name] or 'missing'}: choose a Node whose label equals its name",
                    "needs-you",
                )
        return Found()


def _require_names(kind: str, wanted: list[str], existing: list[str], spec_key: str) -> None:
    if missing := sorted(set(wanted) - set(existing)):
        found = join_truncated(sorted(existing)) or "none"
        raise StepFailed(
            f"the cluster has no {kind} {join_truncated(missing)} (it has {found}):"
            f" correct the workload's `{spec_key}` in the spec",
            "needs-you",
        )


def describe_kept_namespaces(results: Mapping[str, Result]) -> list[str]:
    """Return why each namespace was not deleted, given the results of a run."""
    return [result.message for result in results.values() if result.read_as(NamespaceResult).is_kept]


SYSTEM = System("workloads", operations=(CheckPrerequisites,))
