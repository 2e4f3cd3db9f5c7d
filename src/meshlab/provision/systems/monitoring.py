"""Plan steps for the monitors and rules of the Prometheus Operator, and notices about what they do not cover.

meshlab installs neither the operator nor its namespace, so only a plan that has read the cluster applies them.

The operator's objects are the PodMonitors and, last in every list of them, one PrometheusRule. Prometheus loads only
objects whose labels match its selectors. So they get *derived* labels, read from those selectors, besides the *stated*
ones of the spec.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.alerts import CLUSTER_LABEL, reports_height
from meshlab.model.components.settings import ETCD_METRICS_PORT, Monitoring
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import get_deployment
from meshlab.provision.manifests.monitoring import API_VERSION, KUBELET_READER, MonitoredCluster
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.archives import list_leaves_before_downloads
from meshlab.provision.systems.chains.deployed import list_planned_replicas
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.alert_rules import ApplyAlertRules
from meshlab.provision.systems.kubernetes.objects import APPLY_VERBS, ApplyManifest, refer_to
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP, add_apply_step, add_delete_step
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.prometheus import verification
from meshlab.provision.systems.prometheus.selection import Labels, LabelsByKind, Selectors
from meshlab.provision.systems.verify import VerifyCluster

_DERIVED_ANNOTATION = "meshlab/derived-labels"
"""The keys of the labels that an object has because of Prometheus's selectors."""
_TARGET_LABELS = (CLUSTER_LABEL, "job", "instance", "container")
"""The labels that identify a target."""
_RBAC = "rbac.authorization.k8s.io"
_API_VERSIONS = {
    **dict.fromkeys(("Service", "ServiceAccount", "Secret"), "v1"),
    **dict.fromkeys(("ClusterRole", "ClusterRoleBinding"), f"{_RBAC}/v1"),
}
"""The kinds that are not the operator's."""
_NO_KUBELETS_NOTICE = (
    "these credentials may not add the kubelets' monitor, which the disk alerts need: `meshlab plan --policy` prints"
    " the permissions"
)


def find_monitored_cluster(builder: PlanBuilder, *, has_etcd: bool = True) -> MonitoredCluster | None:
    """Return what Prometheus should watch once the plan has run; None without `monitoring`."""
    topology = builder.topology
    if topology.monitoring is None:
        return None
    workloads = builder.list_chain_workloads()
    replicas = [replica for workload in workloads for replica in list_planned_replicas(builder, workload)]
    return MonitoredCluster(
        topology, topology.monitoring, replicas, topology.control_plane if has_etcd else ()
    )


def add_monitoring_steps(
    builder: PlanBuilder, context: OperationContext | None, *, has_etcd: bool = True
) -> None:
    """Delete the objects that are no longer wanted at once, and apply the operator's after all steps so far.

    In that order, no rule expects metrics that a pod does not serve yet, or no longer. They do not wait for a
    download of `initial-data`, for which the rules allow. Without a `context`, the plan is offline.
    """
    cluster = find_monitored_cluster(builder, has_etcd=has_etcd)
    services = cluster.build_services() if cluster else []
    access = cluster.build_kubelet_access() if cluster else []
    objects = cluster.build_operator_objects() if cluster else []
    earlier = set(filter(step_ids.MONITORING_OBJECT.matches, builder.completed_steps))
    wanted = {_format_step_id(item) for item in services + access + objects}
    unwanted = [_parse_step_id(step) for step in sorted(earlier - wanted)]
    api = _find_ready_api(context) if cluster or unwanted else None
    previous = list_leaves_before_downloads(builder)
    for item in services:
        _add_apply_step(builder, item, "Gives Prometheus a name for the pod.", "kubernetes/chains-namespace")
    if api is None:
        return
    for item in unwanted:
        if _may_exist(api, item):
            add_delete_step(builder, item, "The spec no longer monitors this.", API_READY_STEP)
    if cluster and _accepts_objects(api, objects):
        if _may_read(api, access):
            reason = "Lets Prometheus read the kubelets' metrics."
            for item in access:  # A token needs its account.
                previous = [_add_apply_step(builder, item, reason, *previous)]
        elif not builder.report_only:  # A reader need not see the token to compare the monitor.
            cluster = replace(cluster, scrapes_kubelets=False)
            objects = cluster.build_operator_objects()
        derived, notice = _match_selectors(api, cluster.monitoring, objects)
        if not cluster.scrapes_kubelets:
            notice = ". ".join(filter(None, (notice, _NO_KUBELETS_NOTICE)))
        *monitors, rules = (_add_labels(item, derived[item["kind"]]) for item in objects)
        steps = [
            _add_apply_step(builder, item, "Tells Prometheus what to scrape.", *previous) for item in monitors
        ]
        operation = ApplyAlertRules if builder.find_vault() else ApplyManifest
        reason = "Alerts on the chains, Vault and etcd."
        _add_apply_step(builder, rules, reason, *steps, *previous, operation=operation)
        verification.expect(builder, _build_expectations(cluster, objects) | {"notice": notice})


def _match_selectors(
    api: KubernetesApi, monitoring: Monitoring, objects: Sequence[Manifest]
) -> tuple[LabelsByKind, str]:
    """Return the labels to add to each kind, and a notice unless Prometheus selects the objects with them.

    The labels of an earlier run stay until others are known to be better. Otherwise a user who may not read the
    selectors, or a second Prometheus, would turn the alerts off.
    """
    stated = dict(monitoring.labels)
    labels = {item["kind"]: item["metadata"]["labels"] for item in objects}

    def merge(additions: LabelsByKind) -> LabelsByKind:
        return {kind: {**labels[kind], **additions[kind]} for kind in labels}

    derived: LabelsByKind = {
        kind: _read_derived_labels(api, [item for item in objects if item["kind"] == kind], stated)
        for kind in labels
    }
    try:
        selectors = Selectors.read(api, monitoring.namespace)
    except LiveError as error:
        reason = verification.describe_read_error(error)
        return derived, f"not checked whether Prometheus selects the monitors and alerts: {reason}"
    if not selectors.find_server(merge(derived)):
        derived = selectors.derive_labels(labels.keys(), stated) or derived
    if selectors.find_server(merge(derived)):
        return derived, ""
    fixes = selectors.describe_fixes(merge(derived))
    return derived, f"no Prometheus selects the monitors and alerts. {fixes}"


def _read_derived_labels(api: KubernetesApi, objects: Sequence[Manifest], stated: Labels) -> Labels:
    """Return the derived labels of the first object that exists, except those that the spec now states."""
    live_objects = (api.read(item) for item in objects)
    first_existing = next((live for live in live_objects if live), None)
    metadata = dig(first_existing, "metadata")
    keys = (dig(metadata, "annotations", _DERIVED_ANNOTATION) or "").split()
    labels = dig(metadata, "labels") or {}
    return {key: labels[key] for key in keys if key in labels and key not in stated}


def _add_labels(item: Manifest, derived: Labels) -> Manifest:
    if not derived:
        return item
    metadata = item["metadata"] | {
        "labels": {**item["metadata"]["labels"], **derived},
        "annotations": {_DERIVED_ANNOTATION: " ".join(sorted(derived))},
    }
    return item | {"metadata": metadata}


def _build_expectations(cluster: MonitoredCluster, objects: Sequence[Manifest]) -> dict[str, Any]:
    """Return the objects, rule groups and targets that the verification looks for in Prometheus."""
    *_, rules = objects
    # The config for Prometheus without the operator lists each target, with the labels that a monitor gives it.
    targets = []
    for job in cluster.build_scrape_config()["scrape_configs"]:
        for target in job["static_configs"]:
            labels = target["labels"]
            targets.append({key: labels[key] for key in _TARGET_LABELS if key in labels})
    return {
        "namespace": cluster.monitoring.namespace,
        "objects": {item["kind"]: item["metadata"]["name"] for item in objects},
        "groups": [group["name"] for group in rules["spec"]["groups"]],
        "targets": targets,
    }


def get_monitoring_permissions(namespace: str) -> set[Permission]:
    """Return what the operator's objects and their checks need. An offline plan has neither, so no step states it.

    They name no monitor, because a run also deletes those of an earlier spec. Kubernetes lets a user grant only what
    they have, so they include the kubelets' metrics.
    """
    verbs = f"{APPLY_VERBS} delete"
    return (
        allow_kubernetes(verbs, "podmonitors.monitoring.coreos.com", namespace)
        | allow_kubernetes(verbs, "prometheusrules.monitoring.coreos.com", namespace, "meshlab-alerts")
        | allow_kubernetes(verbs, "serviceaccounts", namespace, KUBELET_READER)
        | allow_kubernetes(verbs, "secrets", namespace, KUBELET_READER)
        | allow_kubernetes(verbs, f"clusterroles.{_RBAC}", "", KUBELET_READER)
        | allow_kubernetes(verbs, f"clusterrolebindings.{_RBAC}", "", KUBELET_READER)
        | allow_kubernetes("get", "nodes/metrics")
        | verification.get_permissions(namespace)
    )


def _add_apply_step(
    builder: PlanBuilder,
    item: Manifest,
    reason: str,
    *needs: str,
    operation: type[ApplyManifest] = ApplyManifest,
) -> str:
    name = step_ids.KUBERNETES.read_subject(_format_step_id(item))
    return add_apply_step(builder, name, item, reason, *needs, operation=operation)


def _format_step_id(item: Manifest) -> str:
    metadata = item["metadata"]
    return step_ids.format_monitoring_id(item["kind"], metadata.get("namespace", ""), metadata["name"])


def _parse_step_id(step_id: str) -> Manifest:
    kind, namespace, name = step_ids.read_monitoring_id(step_id)
    return refer_to(_API_VERSIONS.get(kind, API_VERSION), kind, name, namespace)


def _find_ready_api(context: OperationContext | None) -> KubernetesApi | None:
    if context is None or "kubernetes" not in context.connections.systems:
        return None
    try:
        return context.connections.kubernetes if context.connections.kubernetes.ready() else None
    except MeshlabError:  # The plan's other steps report it.
        return None


def _may_exist(api: KubernetesApi, item: Manifest) -> bool:
    try:
        return api.read(item) is not None
    except LiveError:  # Its step reports why it cannot be read.
        return True


def _may_read(api: KubernetesApi, objects: Sequence[Manifest]) -> bool:
    try:
        for item in objects:
            api.read(item)
    except LiveError:
        return False
    return True


def _accepts_objects(api: KubernetesApi, objects: Sequence[Manifest]) -> bool:
    """Return whether the CRDs and the namespace exist, and the credentials may read such objects there."""
    try:
        for item in objects:
            api.path(API_VERSION, item["kind"])
            api.read(item)
        return api.find("v1", "Namespace", objects[0]["metadata"]["namespace"]) is not None
    except LiveError:
        return False


def describe_unapplied_monitors(steps: Iterable[Step], topology: Topology) -> list[str]:
    """Return a notice if the spec has `monitoring`, but the plan has no monitors, or Prometheus may ignore them."""
    if topology.monitoring is None:
        return []
    steps = list(steps)
    if any(step_ids.ALERT_RULES.matches(step.id) for step in steps):
        checks = VerifyCluster.find_in(steps)
        notices = (dig(check.expectations, verification.NAME, "notice") for check in checks)
        return list(filter(None, notices))
    return [
        "no monitors or alerts are applied: that needs the Prometheus Operator's CRDs, the namespace"
        f" {topology.monitoring.namespace}, and access to both. Then apply again, or use `meshlab export`"
    ]


def describe_monitoring_gaps(topology: Topology, *, sets_machines: bool = True) -> Iterator[str]:
    """Yield what `monitoring` does not cover."""
    if (monitoring := topology.monitoring) is None:
        return
    for workload in (item for item in topology.workloads if item.is_blockchain and item.machines):
        exporter = CHAINS[workload.role].deployment.exporter
        if exporter and workload.role not in monitoring.exporters:
            yield (
                f"{workload.name} serves no metrics, so no alert fires if its replicas are behind or down: run"
                f" {exporter.program} for each, and list {workload.role} in `monitoring.exporters`"
            )
        elif not reports_height(get_deployment(workload)):
            yield f"{workload.name} reports no height, so no alert fires if its replicas are behind or down"
    aws_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    if not sets_machines:
        yield "etcd is monitored only where a full `apply` has configured its machines"
    elif not topology.overlay and any(machine.site in aws_sites for machine in topology.control_plane):
        yield (
            f"without KubeSpan, Prometheus reaches etcd only if the security group admits TCP {ETCD_METRICS_PORT}"
            " from its node: check `firewalls`"
        )
