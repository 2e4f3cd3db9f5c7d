"""Find the admission webhooks that block pod creation while their server is down."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig
from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    format_location,
    get_labels,
    report_malformed,
)
from meshlab.importers.configs.kubernetes.pod_spec import convert_selector
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.kinds import WEBHOOK_KINDS
from meshlab.model.constraints import Webhook, matches_selector, parse_selector

_NAME_LABEL = "kubernetes.io/metadata.name"
_POD_CREATION = {"apiGroups": {"", "*"}, "operations": {"CREATE", "*"}, "resources": {"pods", "*", "*/*"}}
"""A rule covers the creation of pods if each of its lists has one of these values."""


def has_webhook_configurations(index: Index) -> bool:
    """Return whether the input lists the cluster's webhooks, even if there are none."""
    snapshot = index.snapshot
    return any(index.get_records(kind) for kind in WEBHOOK_KINDS) or all(map(snapshot.covers, WEBHOOK_KINDS))


def apply_webhooks(index: Index, drafts: Sequence[WorkloadDraft]) -> None:
    """Record each fail-closed webhook for pods on the workloads behind its Service."""
    if not has_webhook_configurations(index):
        _assume_webhooks(drafts)
        return
    namespaces = sorted({draft.group.namespace for draft in drafts})
    for record in index.get_records_of_kinds(WEBHOOK_KINDS):
        with report_malformed(record):
            for entry in filter(_blocks_pod_creation, as_mappings(record.get("webhooks"))):
                try:
                    _apply_webhook(index, record, entry, drafts, namespaces)
                except UnresolvedVariableError:
                    index.notes.append(f"{format_location(record)}: a selector uses a variable")


def _assume_webhooks(drafts: Sequence[WorkloadDraft]) -> None:
    for draft in drafts:
        if draft.software and draft.software.dependents == "new-pods":
            skipped = tuple(dict.fromkeys(("kube-system", draft.fields["namespace"])))
            draft.fields["webhooks"] = (Webhook(except_namespaces=skipped),)
            draft.gaps.append(
                "webhooks: no webhook configurations were imported; assuming that it fails closed"
            )


def _blocks_pod_creation(entry: Mapping[str, Any]) -> bool:
    """`failurePolicy` defaults to Fail in admissionregistration.k8s.io/v1."""
    return entry.get("failurePolicy") != "Ignore" and any(
        rule.get("scope") != "Cluster"
        and all(
            values.intersection(as_strings(rule.get(key, ["*"]))) for key, values in _POD_CREATION.items()
        )
        for rule in as_mappings(entry.get("rules"))
    )


def _apply_webhook(
    index: Index,
    record: Record,
    entry: dict[str, Any],
    drafts: Sequence[WorkloadDraft],
    namespaces: list[str],
) -> None:
    servers = list(_find_servers(index, as_mapping(dig(entry, "clientConfig", "service")), drafts))
    if not servers:
        index.notes.append(
            f"{format_location(record)}: a webhook blocks pod creation when it fails, but its server was not imported"
        )
        return
    namespace_selector = convert_selector(entry.get("namespaceSelector"))
    selected = [
        name
        for name in namespaces
        if matches_selector(namespace_selector, _get_namespace_labels(index, name))
    ]
    pod_selector = convert_selector(entry.get("objectSelector")).strip("*")
    gaps = []
    requirements = parse_selector(namespace_selector)
    by_name = [requirement for requirement in requirements if requirement.key == _NAME_LABEL]
    unread = [name for name in namespaces if not index.find("Namespace", "", name)]
    if unread and len(by_name) < len(requirements):
        assumed = [name for name in unread if all(one.matches({_NAME_LABEL: name}) for one in by_name)]
        selected = sorted({*selected, *assumed})
        gaps.append("webhooks: the labels of the namespaces were not imported; assuming that they match")
    if entry.get("matchConditions"):
        gaps.append("webhooks: matchConditions are not evaluated; assuming that they match")
    if matches_selector(namespace_selector, {_NAME_LABEL: "-"}):  # It also covers future namespaces.
        skipped = tuple(normalize_name(name) for name in namespaces if name not in selected)
        webhook = Webhook(except_namespaces=skipped, selector=pod_selector)
    elif selected:
        webhook = Webhook(namespaces=tuple(map(normalize_name, selected)), selector=pod_selector)
    else:
        return
    for draft in servers:
        draft.fields["webhooks"] = tuple(dict.fromkeys((*draft.fields.get("webhooks", ()), webhook)))
        draft.gaps += gaps


def _get_namespace_labels(index: Index, namespace: str) -> dict[str, str]:
    record = index.find("Namespace", "", namespace)
    return (get_labels(record) if record else {}) | {_NAME_LABEL: namespace}


def _find_servers(
    index: Index, reference: Mapping[str, Any], drafts: Sequence[WorkloadDraft]
) -> Iterator[WorkloadDraft]:
    """Yield the workloads behind a Service. If it was not imported, yield the workload with the most similar name."""
    namespace = as_string(reference.get("namespace"))
    name = as_string(reference.get("name"))
    candidates = [d for d in drafts if d.group.namespace == namespace and d.group.controller != "job"]
    if service := index.find("Service", namespace, name):
        if labels := as_mapping(service.get("spec", "selector")):
            selector = convert_selector({"matchLabels": labels})
            yield from (draft for draft in candidates if matches_selector(selector, draft.labels))
        return
    words = set(name.split("-"))

    def compute_similarity(draft: WorkloadDraft) -> float:
        draft_words = set(draft.group.name.split("-"))
        is_known_server = draft.software is not None and draft.software.dependents == "new-pods"
        return is_known_server + len(words & draft_words) / len(words | draft_words)

    best = max(candidates, key=compute_similarity, default=None)
    if best and (compute_similarity(best) or all(draft.group is best.group for draft in candidates)):
        best.gaps.append(
            f"webhooks: Service {normalize_name(name)} was not imported; assuming that it selects these pods"
        )
        yield best
