"""Read what right-sizing must respect: containers, LimitRanges, quotas, autoscalers and update strategies."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig
from meshlab.importers.configs.kubernetes import pod_spec
from meshlab.importers.configs.kubernetes.completeness import read_failed
from meshlab.importers.configs.kubernetes.controllers import CONTROLLERS, PodSet
from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    parse_quantity,
    report_malformed,
    require_resolved,
)
from meshlab.importers.snapshot import Detail, Record
from meshlab.model.constraints import Container, RequestRule, RequestRuleType

_RESOURCES = ("cpu", "memory")
_RANGE_TYPES: dict[str, RequestRuleType] = {"Container": "container-range", "Pod": "pod-range"}
_QUOTA_ALIASES = {"count/pods": "pods"} | {
    name: f"requests.{name}" for name in (*_RESOURCES, "ephemeral-storage")
}
_UNCHECKED_QUOTA_KEYS = ("requests.storage", "limits.ephemeral-storage")


def apply_request_rules(
    index: Index, draft: WorkloadDraft, template: pod_spec.Spec, scaler: Record | None
) -> None:
    """Set `object`, `containers` and `request_rules`. `template` is the pod spec after admission."""
    group = draft.group
    if group.kind == "Node":
        return
    has_template = group.owner is not None and group.owner.kind in CONTROLLERS
    draft.fields["object"] = f"{group.source.kind if group.owner else group.kind}/{group.name}"
    try:
        declared = pod_spec.list_containers(template if has_template else draft.spec)
        running = (
            pod_spec.list_containers(draft.spec) if has_template and draft.spec is not template else declared
        )
        draft.fields["containers"] = _merge_containers(declared, running, group.pods)
        rules = [
            *_iter_limit_ranges(index, group.namespace),
            *_iter_quotas(index, draft),
            *(_iter_autoscaler_rules(scaler) if scaler else ()),
            *(RequestRule("keep", cause) for cause in _iter_reasons_to_keep(index, group, declared, running)),
            *(RequestRule("no-patch", cause) for cause in _iter_patch_blockers(group, declared)),
        ]
    except UnresolvedVariableError:
        rules = [RequestRule("keep", "a manifest uses a variable")]
    draft.fields["request_rules"] = tuple(dict.fromkeys(rules))


def _merge_containers(
    declared: tuple[Container, ...], running: tuple[Container, ...], pods: list[Record]
) -> tuple[Container, ...]:
    names = {container.name for container in declared}
    injected = [replace(c, injected=True) for c in running if c.name not in names and c.type != "pod"]
    oom_killed = {
        as_string(status.get("name"))
        for pod in pods
        for key in ("containerStatuses", "initContainerStatuses")
        for status in as_mappings(pod.status.get(key))
        if any(dig(status, state, "terminated", "reason") == "OOMKilled" for state in ("state", "lastState"))
    }
    # The order decides which sidecars run beside an init container.
    positions = {container.name: position for position, container in enumerate(running)}
    containers = sorted((*declared, *injected), key=lambda container: positions.get(container.name, 0))
    return tuple(replace(c, oom_killed=True) if c.name in oom_killed else c for c in containers)


def _read_quantity(record: Record, value: Any) -> str:
    require_resolved(value)
    with report_malformed(record):
        parse_quantity(value)
    return "" if value is None else str(value)


def _iter_limit_ranges(index: Index, namespace: str) -> Iterator[RequestRule]:
    for record in index.get_records("LimitRange", namespace):
        for limit in as_mappings(record.get("spec", "limits")):
            for resource in _RESOURCES:
                low, high, ratio = (
                    _read_quantity(record, dig(limit, key, resource))
                    for key in ("min", "max", "maxLimitRequestRatio")
                )
                if (low or high or ratio) and (rule_type := _RANGE_TYPES.get(as_string(limit.get("type")))):
                    yield RequestRule(
                        rule_type, f"LimitRange/{record.name}", resource, min=low, max=high, max_ratio=ratio
                    )


def _iter_quotas(index: Index, draft: WorkloadDraft) -> Iterator[RequestRule]:
    for record in index.get_records("ResourceQuota", draft.group.namespace):
        scopes = [{"scopeName": name} for name in as_strings(record.get("spec", "scopes"))]
        scopes += as_mappings(record.get("spec", "scopeSelector", "matchExpressions"))
        if not all(_matches_scope(scope, draft.spec) for scope in scopes):
            continue
        for key, hard in sorted(
            as_mapping(record.get("spec", "hard") or record.get("status", "hard")).items()
        ):
            resource = _QUOTA_ALIASES.get(key, key)
            if (
                resource.partition(".")[0] in ("pods", "requests", "limits")
                and key not in _UNCHECKED_QUOTA_KEYS
            ):
                yield RequestRule(
                    "quota",
                    f"ResourceQuota/{record.name}",
                    resource,
                    max=_read_quantity(record, hard),
                    used=_read_quantity(record, record.get("status", "used", key)),
                    surge=_needs_surge(draft),
                )


def _matches_scope(scope: dict[str, Any], spec: pod_spec.Spec) -> bool:
    """Return whether a quota's scope covers a pod that has requests. An unknown scope is assumed to."""
    name = as_string(scope.get("scopeName"))
    if name in ("Terminating", "NotTerminating"):
        return (name == "Terminating") == (spec.get("activeDeadlineSeconds") is not None)
    if name == "PriorityClass":
        priority_class = as_string(spec.get("priorityClassName"))
        operator = scope.get("operator")
        is_listed = priority_class in as_strings(scope.get("values"))
        is_match = is_listed if operator in ("In", "NotIn") else bool(priority_class)
        return is_match != (operator in ("NotIn", "DoesNotExist"))
    return name != "BestEffort"


def _get_strategy(group: PodSet) -> dict[str, Any]:
    return as_mapping(group.spec.get("strategy") or group.spec.get("updateStrategy"))


def _needs_surge(draft: WorkloadDraft) -> bool:
    """Return whether `maxUnavailable` is 0. A Deployment rounds a percentage down."""
    strategy = _get_strategy(draft.group)
    update = as_mapping(strategy.get("rollingUpdate"))
    if strategy.get("type") == "Recreate" or update.get("maxSurge") in (0, "0%"):
        return False
    unavailable = str(update.get("maxUnavailable", "25%"))
    if draft.group.kind == "Deployment" and unavailable.endswith("%"):
        return bool(parse_quantity(unavailable[:-1]) * draft.fields["replicas"] < 100)
    return unavailable in ("0", "0%")


def _iter_autoscaler_rules(scaler: Record) -> Iterator[RequestRule]:
    """Yield the requests that an autoscaler divides by. A target of type AverageValue does not depend on them."""
    source = f"{scaler.kind}/{scaler.name}"
    targets = []
    metrics = as_mappings(scaler.get("spec", "metrics"))
    for metric in metrics:
        entry = as_mapping(metric.get("resource") or metric.get("containerResource"))
        if entry and not (dig(entry, "target", "averageValue") or entry.get("targetAverageValue")):
            targets.append(
                (require_resolved(as_string(entry.get("name"))), as_string(entry.get("container")))
            )
    if not metrics:
        # Snapshots keep neither KEDA's triggers nor the annotation with the other metrics of autoscaling/v1.
        has_default = scaler.detail == Detail.FULL and scaler.get("apiVersion") == "autoscaling/v2"
        targets = [(resource, "") for resource in (("cpu",) if has_default else _RESOURCES)]
    for resource, container in targets or [("", "")]:
        yield RequestRule("autoscaler", source, resource, container)


def _iter_reasons_to_keep(
    index: Index, group: PodSet, declared: tuple[Container, ...], running: tuple[Container, ...]
) -> Iterator[str]:
    for kind in ("LimitRange", "ResourceQuota", "HorizontalPodAutoscaler"):
        if not index.snapshot.covers(kind, group.namespace) and read_failed(index.snapshot, kind):
            yield f"{kind} objects could not be read"
    for kind in ("LimitRange", "ResourceQuota"):
        if any(record.detail < Detail.FULL for record in index.get_records(kind, group.namespace)):
            yield f"a {kind} was not read in full; export it with `-o json`"
    for record in index.get_records("VerticalPodAutoscaler", group.namespace):
        target = tuple(record.get("spec", "targetRef", key) for key in ("kind", "name"))
        is_off = record.get("spec", "updatePolicy", "updateMode") in ("Off", False)
        if target == (group.kind, group.name) and not is_off:
            yield f"VerticalPodAutoscaler/{record.name} sets the requests"
    by_name = {container.name: container for container in declared if container.type != "pod"}
    for container in running:
        expected = by_name.get(container.name, container)
        # A pod lacks the defaults of a LimitRange that is newer than it.
        if container != expected and any(
            getattr(container, key) not in (0, getattr(expected, key))
            for key in ("cores", "memory", "cpu_limit", "memory_limit")
        ):
            yield "its pods have other requests or limits than its template"


def _iter_patch_blockers(group: PodSet, containers: tuple[Container, ...]) -> Iterator[str]:
    detail = group.source.detail
    # A pod does not show which containers were injected, and a description does not show which are sidecars.
    if detail < Detail.DESCRIBED or (len(containers) != 1 and not (group.owner and detail == Detail.FULL)):
        yield "its pod template was not read"
    if group.owner and group.owner.owner:
        yield f"{group.owner.owner[0]}/{group.owner.owner[2]} manages it"
    strategy = _get_strategy(group)
    if (
        group.spec.get("paused")
        or strategy.get("type") == "OnDelete"
        or dig(strategy, "rollingUpdate", "partition")
    ):
        yield "its rollouts are paused, partitioned or OnDelete"
