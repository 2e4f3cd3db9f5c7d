"""The review errors that invalidate predictions of downtime, load and latency.

A "blocker" keeps a service from working as designed, although the analyses count it as working. An error that they
model, such as a single voter, is not one. Nor is an error about security, or about what `plan` can deploy.
A missed fork is the exception: most analyses count it as an outage, and their headlines must say why.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import date

from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.gaps import drop_stale_gaps
from meshlab.model.components import Workload
from meshlab.model.dependencies.edges import list_required_services
from meshlab.model.health.forks import find_coming_forks
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.fork_readiness import ForkReadiness, assess_workloads
from meshlab.model.topology import Topology
from meshlab.review import (
    addresses,
    chains,
    endpoint,
    firewall,
    machines,
    management,
    quorum,
    storage,
    vault,
    versions,
)
from meshlab.review.interface import Finding

_FORK_RULE = "chain-client-too-old"
_WORKLOAD_RULES = (
    versions.check_image_not_published,
    chains.check_chain_machine_repeated,
    machines.check_machine_overcommitted,
    machines.check_solana_sysctls,
    storage.check_disk_too_small,
    vault.check_vault_voter_placement,
)
"""Their errors affect the workloads that they name, and the services that need those."""
_CLUSTER_RULES = (
    addresses.check_pod_network_size,
    addresses.check_ranges_overlap,
    endpoint.check_endpoint_owner,
    endpoint.check_single_machine_endpoint,
    endpoint.check_vip_across_networks,
    endpoint.check_vip_conflict,
    firewall.check_node_ports_closed,
    firewall.check_wireguard_port_closed,
    machines.check_below_talos_minimum,
    machines.check_single_time_server,
    management.check_discovery_down_reboot,
    quorum.check_etcd_voter_on_worker,
    versions.check_kubernetes_talos_mismatch,
)
"""With their errors, nodes do not boot, join or reach each other, which affects every service."""


def list_blockers(
    topology: Topology, services: Iterable[str] | None = None, day: date | None = None
) -> list[Finding]:
    """Return the blockers of some services, by default of all, on `day`, by default today."""
    topology = drop_stale_gaps(topology)
    needed = _collect_needed(topology, topology.service_names if services is None else services)
    if not needed:
        return []
    of_workloads = [
        versions.report_readiness((workload.name,), readiness, day or today())
        for workload, readiness in assess_workloads(topology)
        if readiness.verdict == "lacks"
    ]
    of_workloads += [finding for rule in _WORKLOAD_RULES for finding in rule.check(topology)]
    findings = [finding for rule in _CLUSTER_RULES for finding in rule.check(topology)]
    findings += [finding for finding in of_workloads if needed.intersection(finding.components)]
    return [finding for finding in findings if finding.severity == "error"]


def describe_blockers(
    topology: Topology,
    services: Iterable[str] | None = None,
    day: date | None = None,
    *,
    with_outages: bool = True,
) -> str:
    """Return a sentence for a headline, with the first of `list_blockers` and the rules of all; empty without any.

    Without `with_outages`, it omits the missed forks that count as outages, for a headline that names them later.
    """
    try:
        blockers = list_blockers(topology, services, day)
    except InputError as error:
        return f"Not checked for review errors: {str(error).splitlines()[0]}"
    missed = resolve(topology, day).missed_forks
    counted = [item for item in blockers if item.rule == _FORK_RULE and item.components[0] in missed]
    assumed = [item for item in blockers if item not in counted]
    outages = {item.components[0]: missed[item.components[0]] for item in counted if with_outages}
    return ". ".join(filter(None, (describe_fork_outages(outages), _describe_assumed_fixes(assumed))))


def describe_fork_outages(missed: Mapping[str, ForkReadiness]) -> str:
    """Return a short sentence about a result of `find_missed_forks`; empty if that is."""
    if not missed:
        return ""
    cause = _describe_lack(next(iter(missed.values())))
    return f"The replicas of {join_truncated(missed, 3)} count as down: {cause} (`{_FORK_RULE}`)"


def describe_coming_fork(
    topology: Topology, services: Iterable[str] | None, period_s: float, day: date | None = None
) -> str:
    """Return a sentence about the first fork that stops a needed client within a period from `day`; empty if none."""
    needed = _collect_needed(topology, topology.service_names if services is None else services)
    coming = find_coming_forks(topology, topology.inputs.day or day or today(), period_s)
    coming = {name: readiness for name, readiness in coming.items() if name in needed}
    if not coming:
        return ""
    first = min(coming.values(), key=lambda readiness: readiness.missed[0].fork)
    fork = first.missed[0].fork
    names = (name for name, readiness in coming.items() if readiness.missed[0].fork == fork)
    return (
        f"Without an upgrade, the replicas of {join_truncated(list(names), 3)} stop on {fork.time.date()}:"
        f" {_describe_lack(first)}"
    )


def _describe_lack(readiness: ForkReadiness) -> str:
    return f"{readiness.client} {readiness.release} lacks {readiness.missed[0].fork.name}"


def _describe_assumed_fixes(blockers: Sequence[Finding]) -> str:
    if not blockers:
        return ""
    rules = join_truncated(dict.fromkeys(f"`{finding.rule}`" for finding in blockers), 3)
    return f"Assumes a fix for {rules} ({blockers[0].message})"


def _collect_needed(topology: Topology, services: Iterable[str]) -> set[str]:
    """Return the services, the workloads that provide them, and whatever those require."""
    servers = {workload.group: workload.name for workload in topology.workloads if workload.group}
    needed: set[str] = set()
    pending = list(services)
    while pending:
        name = pending.pop()
        if name in needed:
            continue
        needed.add(name)
        if name in servers:
            pending.append(servers[name])
        if name in topology and isinstance(workload := topology[name], Workload):
            pending += topology.platform.list_service_members(name)
            pending += list_required_services(topology, workload)
    return needed
