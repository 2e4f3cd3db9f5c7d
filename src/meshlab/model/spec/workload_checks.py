"""Consistency checks for the workloads and hosts of a spec."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.spec.schema import MAX_PODS, ApplicationSpec, Spec
from meshlab.model.spec.source_map import KeyPath
from meshlab.model.spec.violation import SpecViolation
from meshlab.model.suggestions import suggest_names


def iter_workloads(spec: Spec) -> Iterator[tuple[KeyPath, ApplicationSpec]]:
    """Yield every workload of both sections with its path."""
    for section, workloads in (("workloads", spec.workloads), ("applications", spec.applications)):
        for i, workload in enumerate(workloads):
            yield (section, i), workload


def check_pod_counts(spec: Spec) -> Iterator[SpecViolation]:
    """No count exceeds the replicas, and the cluster stays within the Kubernetes pod limit."""
    total = 0
    for path, workload in iter_workloads(spec):
        replicas = (
            len(spec.machines)
            if workload.controller == "daemonset"
            else max(workload.replicas, len(workload.machines))
        )
        for key, count in (("min-ready", workload.min_ready), ("unscheduled", workload.unscheduled)):
            if count > max(replicas, 1):
                message = (
                    f"`{key}` of {workload.name} is {count}, which exceeds its replica count of {replicas}"
                )
                yield SpecViolation((*path, key), message, f"lower `{key}`", ((*path, "replicas"),))
        if total <= MAX_PODS < total + replicas:  # Report only the workload that crosses the limit.
            yield SpecViolation(
                path, f"the cluster exceeds the Kubernetes limit of {MAX_PODS:,} pods", "lower `replicas`"
            )
        total += replicas


def check_disruption_budgets(spec: Spec) -> Iterator[SpecViolation]:
    """Kubernetes rejects a disruption budget with both limits, and one with neither has no effect."""
    for path, workload in iter_workloads(spec):
        budget = workload.disruption_budget
        budget_path = (*path, "disruption-budget")
        if budget and (budget.min_available is None) == (budget.max_unavailable is None):
            message = f"the disruption budget of {workload.name} needs exactly one limit"
            yield SpecViolation(
                budget_path, message, "set either `min-available` or `max-unavailable`", (budget_path,)
            )


def check_profile_settings(spec: Spec) -> Iterator[SpecViolation]:
    """A forgotten `role` must not turn Vault or a blockchain node into an ordinary application."""
    for i, workload in enumerate(spec.workloads):
        keys = [key for key in ("group", "mode", "seal", "audit_devices") if getattr(workload, key)]
        if keys and not workload.role:
            message = f"{workload.name} sets `{keys[0].replace('_', '-')}`, but 'role' is missing"
            yield SpecViolation(("workloads", i), message, "add it", (("workloads", i, "role"),))
        if workload.role and not workload.replicas and not workload.machines:
            yield SpecViolation(
                ("workloads", i, "replicas"), f"{workload.name} has no replicas", "set at least 1"
            )


def check_topology_keys(spec: Spec) -> Iterator[SpecViolation]:
    """A misspelled short name would be taken for a label that no node has, which disables anti-affinity."""
    known_keys = {*TOPOLOGY_KEYS, *(key for machine in spec.machines for key, _ in machine.labels)}
    for path, workload in iter_workloads(spec):
        for key, terms in (
            ("affinity", workload.affinity),
            ("anti-affinity", workload.anti_affinity),
            ("spread", workload.spread),
        ):
            for term in terms:
                name = term.topology
                if name in known_keys or "/" in name:
                    continue
                suggestions = ["node"] if name == "hostname" else suggest_names(name, list(TOPOLOGY_KEYS))
                if suggestions:
                    yield SpecViolation(
                        (*path, key),
                        f"unknown topology {name!r}",
                        f"did you mean {suggestions[0]!r}?",
                        ((*path, key),),
                    )


def check_host_sites(spec: Spec) -> Iterator[SpecViolation]:
    """The machines of one hypervisor cannot be in different sites."""
    site_by_zone = {zone.name: site.name for site in spec.sites for zone in site.zones}
    site_by_host: dict[str, str] = {}
    for i, machine in enumerate(spec.machines):
        site = machine.site or site_by_zone.get(machine.zone or "")
        if machine.host and site and site_by_host.setdefault(machine.host, site) != site:
            message = f"host {machine.host} has machines in both {site_by_host[machine.host]} and {site}"
            yield SpecViolation(("machines", i, "host"), message, "give each hypervisor its own name")


RULES = (
    check_pod_counts,
    check_disruption_budgets,
    check_profile_settings,
    check_topology_keys,
    check_host_sites,
)
