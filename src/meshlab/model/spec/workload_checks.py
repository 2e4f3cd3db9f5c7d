"""Consistency checks for the workloads and hosts of a spec."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.spec.found import Found
from meshlab.model.spec.schema import MAX_PODS, ApplicationSpec, Spec
from meshlab.model.spec.source_map import Path
from meshlab.model.suggestions import near_names


def entries(spec: Spec) -> Iterator[tuple[Path, ApplicationSpec]]:
    """Yield every workload of both sections with its path."""
    for section, parts in (("workloads", spec.workloads), ("applications", spec.applications)):
        for i, part in enumerate(parts):
            yield (section, i), part


def pod_counts_agree(spec: Spec) -> Iterator[Found]:
    """No count exceeds the replicas, and the cluster stays within the Kubernetes pod limit."""
    total = 0
    for path, part in entries(spec):
        replicas = (
            len(spec.machines) if part.controller == "daemonset" else max(part.replicas, len(part.machines))
        )
        for key, count in (("min-ready", part.min_ready), ("unscheduled", part.unscheduled)):
            if count > max(replicas, 1):
                message = f"`{key}` of {part.name} is {count}, which exceeds its replica count of {replicas}"
                yield Found((*path, key), message, f"lower `{key}`", ((*path, "replicas"),))
        if total <= MAX_PODS < total + replicas:
            yield Found(
                path, f"the cluster exceeds the Kubernetes limit of {MAX_PODS:,} pods", "lower `replicas`"
            )
        total += replicas


def budgets_have_one_limit(spec: Spec) -> Iterator[Found]:
    """Kubernetes rejects a disruption budget with both limits, and one with neither has no effect."""
    for path, part in entries(spec):
        budget = part.disruption_budget
        where = (*path, "disruption-budget")
        if budget and (budget.min_available is None) == (budget.max_unavailable is None):
            message = f"the disruption budget of {part.name} needs exactly one limit"
            yield Found(where, message, "set either `min-available` or `max-unavailable`", (where,))


def profile_settings_have_a_profile(spec: Spec) -> Iterator[Found]:
    """A forgotten `role` must not turn Vault or a blockchain node into an ordinary application."""
    for i, part in enumerate(spec.workloads):
        keys = [key for key in ("group", "mode", "seal", "audit_devices") if getattr(part, key)]
        if keys and not part.role:
            message = f"{part.name} sets `{keys[0].replace('_', '-')}`, but 'role' is missing"
            yield Found(("workloads", i), message, "add it", (("workloads", i, "role"),))
        if part.role and not part.replicas and not part.machines:
            yield Found(("workloads", i, "replicas"), f"{part.name} has no replicas", "set at least 1")


def topology_names_are_spelled_correctly(spec: Spec) -> Iterator[Found]:
    """A misspelled short name would be taken for a label that no node has, which disables anti-affinity."""
    known = {*TOPOLOGY_KEYS, *(key for machine in spec.machines for key, _ in machine.labels)}
    for path, part in entries(spec):
        for key, terms in (
            ("affinity", part.affinity),
            ("anti-affinity", part.anti_affinity),
            ("spread", part.spread),
        ):
            for name in (
                term.topology for term in terms if term.topology not in known and "/" not in term.topology
            ):
                if near := ["node"] if name == "hostname" else near_names(name, list(TOPOLOGY_KEYS)):
                    yield Found(
                        (*path, key),
                        f"unknown topology {name!r}",
                        f"did you mean {near[0]!r}?",
                        ((*path, key),),
                    )


def hosts_are_in_one_site(spec: Spec) -> Iterator[Found]:
    """The machines of one hypervisor cannot be in different sites."""
    sites = {zone.name: site.name for site in spec.sites for zone in site.zones}
    seen: dict[str, str] = {}
    for i, machine in enumerate(spec.machines):
        site = machine.site or sites.get(machine.zone or "")
        if machine.host and site and seen.setdefault(machine.host, site) != site:
            message = f"host {machine.host} has machines in both {seen[machine.host]} and {site}"
            yield Found(("machines", i, "host"), message, "give each hypervisor its own name")


RULES = (
    pod_counts_agree,
    budgets_have_one_limit,
    profile_settings_have_a_profile,
    topology_names_are_spelled_correctly,
    hosts_are_in_one_site,
)
