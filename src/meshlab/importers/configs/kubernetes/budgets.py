"""Attach PodDisruptionBudgets to the workloads whose pods they select."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from meshlab.base.parsing.coercion import as_number, as_string
from meshlab.importers.configs.kubernetes.drafts import UNRESOLVED_REASON, WorkloadDraft
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    format_location,
    get_labels,
    parse_count,
    report_malformed,
    require_resolved,
)
from meshlab.importers.configs.kubernetes.pod_spec import convert_selector
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record
from meshlab.model.constraints import DisruptionBudget, matches_selector
from meshlab.model.platform.budgets import NOT_SCALABLE

_OVERLAP = "the eviction API rejects pods with more than one budget"


def apply_budgets(index: Index, drafts: Sequence[WorkloadDraft]) -> None:
    """Set `disruption_budget` in the drafts, and note the budgets that apply to none."""
    namespaces: dict[str, list[WorkloadDraft]] = {}
    for draft in drafts:
        namespaces.setdefault(draft.group.namespace, []).append(draft)
    for record in index.get_records("PodDisruptionBudget"):
        with report_malformed(record):
            try:
                _apply_budget(index, record, namespaces.get(record.namespace, []))
            except UnresolvedVariableError:
                index.notes.append(f"{format_location(record)}: {UNRESOLVED_REASON}")
    for draft in drafts:
        owner = draft.group.owner
        if owner and owner.kind == "Cluster" and owner.get("spec", "enablePDB") is not False:
            draft.fields.setdefault("disruption_budget", _build_operator_budget(draft))
    for namespace_drafts in namespaces.values():
        _apply_per_node_budgets(namespace_drafts)


def _apply_per_node_budgets(drafts: Sequence[WorkloadDraft]) -> None:
    """Replace budgets that an operator rewrites during a drain. Taken literally, they would block it forever."""
    drafts_by_profile: dict[str, list[WorkloadDraft]] = {}
    for draft in drafts:
        if draft.software and draft.software.budget_per_node:
            drafts_by_profile.setdefault(draft.software.name, []).append(draft)
    for profile, members in drafts_by_profile.items():
        if any("disruption_budget" in member.fields for member in members):
            pods_by_node = Counter(node for member in members for node in member.fields["machines"])
            budget = DisruptionBudget(max_unavailable=max(pods_by_node.values(), default=1), name=profile)
            for member in members:
                member.fields["disruption_budget"] = budget
                obsolete = ("overlapping-budgets:", "budget-status:")
                member.gaps = [gap for gap in member.gaps if not gap.startswith(obsolete)]


def _build_operator_budget(draft: WorkloadDraft) -> DisruptionBudget:
    """Return the joint effect of an operator's budgets: it moves the primary first, and lets one pod go at a time."""
    replicas = max(draft.fields["replicas"], len(draft.group.pods))
    return DisruptionBudget(min_available=max(1, replicas - 1), name=normalize_name(draft.group.name))


def _apply_budget(index: Index, record: Record, drafts: list[WorkloadDraft]) -> None:
    limits = [require_resolved(record.get("spec", key)) for key in ("minAvailable", "maxUnavailable")]
    if None not in limits:
        raise ValueError("`minAvailable` and `maxUnavailable` cannot both be set")
    selector = convert_selector(record.get("spec", "selector"))
    has_effect = record.get("spec", "selector") is not None
    databases = [draft for draft in drafts if has_effect and _selects_one_role(selector, draft)]
    for draft in databases:
        draft.fields["disruption_budget"] = _build_operator_budget(draft)
    if databases:
        return
    matched = [draft for draft in drafts if has_effect and matches_selector(selector, draft.labels)]
    if not matched:
        index.notes.append(f"{format_location(record)}: does not select all pods of any imported workload")
        return
    min_available, max_unavailable = (
        limit if limit is None or re.fullmatch(r"\d{1,3}%", as_string(limit)) else parse_count(limit, 0)
        for limit in limits
    )
    evicts_unhealthy = record.get("spec", "unhealthyPodEvictionPolicy") == "AlwaysAllow"
    budget = DisruptionBudget(min_available, max_unavailable, normalize_name(record.name), evicts_unhealthy)
    if limits == [None, None]:
        budget = replace(budget, max_unavailable=0, blocked="it sets neither minAvailable nor maxUnavailable")
    elif budget.is_relative and _selects_unscalable_pods(index, record, selector):
        budget = replace(budget, blocked=NOT_SCALABLE)
    else:
        budget = _compare_with_status(record, budget, matched)
    for draft in matched:
        if earlier := draft.fields.get("disruption_budget"):
            draft.fields["disruption_budget"] = replace(earlier, evicts_unhealthy=False, blocked=_OVERLAP)
            draft.gaps.append(f"overlapping-budgets: {_OVERLAP}")
        else:
            draft.fields["disruption_budget"] = budget


def _selects_unscalable_pods(index: Index, record: Record, selector: str) -> bool:
    """The finished pod of a Job also counts, although it is not imported."""
    pods = index.unscalable_pods.get(record.namespace, ())
    return any(matches_selector(selector, get_labels(pod)) for pod in pods)


def _compare_with_status(
    record: Record, budget: DisruptionBudget, drafts: list[WorkloadDraft]
) -> DisruptionBudget:
    """Note where the disruption controller disagrees with the model, and block the budget if it allows nothing."""
    if record.condition("DisruptionAllowed").get("reason") == "SyncFailed":
        return replace(budget, blocked="the disruption controller cannot evaluate it (SyncFailed)")
    status = record.status
    healthy = sum(pod.health.state == "up" for draft in drafts for pod in draft.pods)
    is_current = (
        as_number(status.get("observedGeneration")) >= (as_number(record.get("metadata", "generation")) or 1)
        and as_number(status.get("currentHealthy")) == healthy
    )
    if not is_current:
        return budget
    expected = sum(draft.fields["replicas"] for draft in drafts if draft.group.controller != "none")
    modelled = budget.count_allowed_evictions(expected, healthy)
    reported = as_number(status.get("disruptionsAllowed"))
    if reported == modelled:
        return budget
    drafts[0].gaps.append(
        f"budget-status: {budget.name} allows {reported:g} disruptions, but {modelled} in the model"
    )
    return budget if reported else replace(budget, blocked="its status allows no disruption")


def _selects_one_role(selector: str, draft: WorkloadDraft) -> bool:
    """Return whether a budget covers only the primary, or only the replicas, of a database with an operator."""
    if not (draft.software and draft.software.operator):
        return False
    return {matches_selector(selector, get_labels(pod)) for pod in draft.group.pods} == {True, False}
