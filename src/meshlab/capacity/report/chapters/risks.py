"""Collect the risks that the analyses found, and rank them by failed requests and by consequence."""

from collections.abc import Iterator, Sequence

from meshlab.capacity.forecast import Fit, Resource
from meshlab.capacity.forecast.forecast import REQUESTS, find_shortfalls
from meshlab.capacity.forecast.headroom import GROWTH
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import NOTABLE_RISK, Answers, Runout
from meshlab.capacity.report.chapters import availability, capacity, latency, redundancy, users
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.document import Consequence, Risk, get_consequence
from meshlab.model import Topology
from meshlab.review.summary import summarise_findings
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, ServiceAvailability

MAX_MAIN_RISKS = 3
_MAX_OTHER_URGENT_RISKS = 2
_MAX_NAMED_CAUSES = 2
_MAX_WAIT_DAYS = 180
"""A late order is assumed to have arrived by then."""
_QUORUM_RULES = {"single-voter", "quorum-in-one-zone", "quorum-on-one-host"}


def rank_risks(results: Answers, sources: Sources) -> tuple[Risk, ...]:
    """Return the risks, worst consequence first. With chains, urgent ones and then failed requests come first.

    The end of N+1 capacity is the plan's headline, so it is not repeated as a risk.
    """
    risks = (
        *users.list_risks(results, sources),
        *_list_review_risks(results, sources, "error"),
        *_list_shortfalls(results, sources),
        *_list_single_loss_risks(results, sources),
        *_list_exhaustion_risks(results, sources),
        *_list_review_risks(results, sources, "warning"),
        *_list_outages(results, sources),
        *latency.iter_failures(results, sources),
        *_list_site_and_link_risks(results, sources),
    )
    if any(risk.consequence is Consequence.FAILED_REQUESTS for risk in risks):
        return tuple(sorted(risks, key=lambda risk: (not risk.is_urgent, risk.consequence.rank)))
    return tuple(sorted(risks, key=lambda risk: risk.consequence.rank))


def select_main_risks(risks: Sequence[Risk]) -> tuple[Risk, ...]:
    """Return the first risks. Those that fail the most requests are among them, however many others are urgent."""
    failing = [risk for risk in risks if risk.consequence is Consequence.FAILED_REQUESTS][:MAX_MAIN_RISKS]
    urgent = [risk for risk in risks if risk.is_urgent and risk not in failing][:_MAX_OTHER_URGENT_RISKS]
    selected = tuple(risk for risk in risks if risk in (*urgent, *failing))
    return selected if len(selected) >= MAX_MAIN_RISKS else tuple(risks[:MAX_MAIN_RISKS])


def _find_repeated_rules(results: Answers) -> set[str]:
    """Return the review rules whose findings the plan reports elsewhere, such as in its N+1 answer."""
    rules = {"import-incomplete"}
    limit = results.sizing.headroom.first_limit
    if limit.status == "lost" and limit.limited_by != GROWTH:
        rules.add("pods-pending-after-loss")
    if _list_machine_shortfalls(results):
        rules.add("machine-overcommitted")
    if any(impact.cause.kind == "fork" for impact in results.impacts) and not results.services_down:
        rules.add("chain-client-too-old")
    return rules


def _list_review_risks(results: Answers, sources: Sources, severity: str) -> Iterator[Risk]:
    """Yield one risk per review rule with findings of this severity. An accepted finding counts as a warning."""
    repeated_rules = _find_repeated_rules(results)
    findings = []
    for finding in results.findings:
        counts_as = "warning" if finding.accepted else finding.severity
        if counts_as == severity and not finding.lacks_input and finding.rule not in repeated_rules:
            findings.append(finding)
    for finding in summarise_findings(findings, limit=1):
        if finding.accepted:
            action = f"Accepted: {finding.accepted.rstrip('.')}"
        else:
            first_sentence, _, _ = finding.fix.partition(". ")
            action = first_sentence.rstrip(".")
        consequence = get_consequence(finding)
        if finding.rule == "pods-pending-after-loss" and not _can_loss_leave_too_few_replicas(results):
            consequence = Consequence.OTHER  # the other replicas keep serving
        basis = sources.get_finding_basis(finding)
        yield Risk.cite(consequence, finding.message, action, basis, is_urgent=severity == "error")


def _can_loss_leave_too_few_replicas(results: Answers) -> bool:
    losses = results.sizing.losses
    return any(pods.workload in loss.below_minimum for loss in losses for pods in loss.pending)


def _list_reviewed_components(results: Answers, rule: str) -> set[str]:
    """Return the components that are already reported as a risk by a review rule."""
    findings = (
        finding
        for finding in results.findings
        if finding.rule == rule and (finding.severity != "info" or finding.accepted)
    )
    return {name for finding in findings for name in finding.components}


def _list_outages(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield the services that fail without any further failure."""
    unschedulable = _list_reviewed_components(results, "pods-unschedulable")
    if names := [formatting.service(name) for name in results.services_down if name not in unschedulable]:
        problem = f"unavailable without any further failure: {formatting.join_names(names)}"
        action = "Check the links, NAT and MTU between the machines, and look for Pending pods"
        yield Risk.cite(Consequence.BROKEN, problem, action, sources.get_count_basis())


def _list_machine_shortfalls(results: Answers) -> list[Fit | Resource]:
    """Return the shortfalls other than Pending pods, which the review reports."""
    workloads = {workload.name for workload in results.topology.all_workloads}
    shortfalls = find_shortfalls(results.fits, (runout.resource for runout in results.runouts))
    return [item for item in shortfalls if not (isinstance(item, Fit) and item.machine in workloads)]


def _list_shortfalls(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield one risk per resource that does not fit today."""
    by_resource: dict[str, list[Fit | Resource]] = {}
    for shortfall in _list_machine_shortfalls(results):
        kind, _, _disk = shortfall.resource.partition(" of ")  # as in "IOPS of nvme0"
        by_resource.setdefault(kind, []).append(shortfall)
    for first, *others in by_resource.values():
        subject = first.machine if isinstance(first, Fit) else first.subject
        action = f"Add {first.resource} to {subject}, or move a workload"
        if isinstance(first, Fit) and first.used <= first.available:
            action = f"Raise the {first.resource} requests on {subject} to the required minimum"
        basis = capacity.get_shortfall_basis(first, sources)
        yield Risk.cite(
            Consequence.BROKEN, first.reason + formatting.count_others(len(others)), action, basis
        )


def _list_single_loss_risks(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield the effects of losing one node, host or zone that the N+1 fix does not prevent."""
    headroom = results.sizing.headroom.first_limit
    basis = redundancy.get_basis(results, sources)
    is_reviewed = any(
        finding.rule in _QUORUM_RULES and "etcd" in finding.message and not finding.lacks_input
        for finding in results.findings
    )
    if headroom.quorum_lost and not is_reviewed and not results.groups_without_quorum:
        problem = (
            f"etcd loses quorum if any one of these is lost: {formatting.join_names(headroom.quorum_lost)}"
        )
        action = "Run three healthy etcd members in separate failure domains"
        yield Risk.cite(Consequence.CLUSTER_OUTAGE, problem, action, basis)
    chains = (row.workload.name for row in results.chains if row.workload.is_blockchain)
    reported_names = {
        *results.services_down,
        *chains,  # The headline has them.
        *_list_reviewed_components(results, "single-replica-local-disk"),
    }
    if names := [name for name in headroom.unavailable if name not in reported_names]:
        problem = f"a single loss takes down {formatting.join_names(names)}, however much capacity is spare"
        action = "Run another replica in a different failure domain, or use volumes that can move"
        yield Risk.cite(Consequence.WORKLOAD_OUTAGE, problem, action, basis)
    at_max_replicas = headroom.maxima
    if at_max_replicas and (headroom.autoscaling or at_max_replicas.fits is False):
        action = "Lower `maxReplicas`, or add workers for the maximum"
        yield Risk.cite(Consequence.EXHAUSTION, at_max_replicas.summary, action, basis)


def _list_site_and_link_risks(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield the service with the most downtime from single sites, links and uplinks, and name the worst first."""
    topology = results.topology
    reviewed = _list_reviewed_components(results, "quorum-in-one-site")
    # With chains, the mesh and Omni matter only through the requests that fail, which are risks of their own.
    covered = [row.workload.name for row in results.chains]
    if covered:
        covered += [service.name for service in topology.services if service.role in ("mesh", "management")]
    services = (service for name, service in results.services.items() if name not in covered)
    causes = {service.service: _find_network_causes(topology, service) for service in services}
    if not any(causes.values()):
        return
    worst = max(causes, key=lambda name: sum(causes[name].values()))
    names = list(causes[worst])[:_MAX_NAMED_CAUSES]
    if names[0] in reviewed:
        return
    service = results.services[worst]
    components = " or ".join(f"the {topology[name].kind} {name}" for name in names)
    minutes = sum(causes[worst][name] for name in names)
    total = service.downtime_minutes_per_year
    amount = formatting.minutes(min(minutes, total))
    if amount != formatting.minutes(total):
        amount += f" of its {formatting.minutes(total)}"
    problem = f"{formatting.service(service.service)} is down whenever {components} is, for about {amount} min per year"
    action = f"Remove the dependence on {names[0]}, or shorten its repair time"
    yield Risk.cite(
        Consequence.SITE_OUTAGE, problem, action, availability.get_service_basis(service, sources)
    )


def _find_network_causes(topology: Topology, service: ServiceAvailability) -> dict[str, float]:
    """Return the minutes per year for which each site, link or uplink alone takes a service down, longest first."""
    minutes = {}
    for cut_set in service.cut_sets:
        if len(cut_set.events) == 1 and cut_set.probability:
            name = cut_set.events[0]
            if name in topology and topology[name].kind in ("site", "link", "uplink"):
                minutes[name] = cut_set.probability * MINUTES_PER_YEAR
    return dict(sorted(minutes.items(), key=lambda item: -item[1]))


def _may_precede_late_order(results: Answers, runout: Runout) -> bool:
    """Return whether a late order is for this resource, or the resource may run out before one arrives."""
    late = [order for order in results.schedule.orders if order.is_late]
    upgrades = (upgrade for order in late for upgrade in order.change.upgrades)
    resource = runout.resource
    if any(u.subject == resource.subject and resource.resource in u.resources for u in upgrades):
        return True
    return bool(late) and runout.p10 <= _MAX_WAIT_DAYS


def _list_ordered_resources(results: Answers) -> set[tuple[str, str]]:
    """Return the subject and the name of each resource that an order enlarges in time."""
    schedule = results.schedule
    orders = schedule.orders
    if any(order.is_late for order in orders):
        # Other orders may wait for the late one, as a volume waits for its disk.
        distant = (order for order in orders if (order.needed_by - schedule.day).days > _MAX_WAIT_DAYS)
        orders = tuple(order for order in distant if not order.is_late)
    upgrades = (upgrade for order in orders for upgrade in order.change.upgrades)
    return {(upgrade.subject, resource) for upgrade in upgrades for resource in upgrade.resources}


def _gets_replicas_in_time(results: Answers, runout: Runout) -> bool:
    """Return whether this is a chain's request capacity, and the orders raise it before it runs out."""
    resource = runout.resource
    if resource.resource != REQUESTS:
        return False
    members = set(results.topology.platform.list_service_members(resource.subject))
    orders = [
        order
        for order in results.schedule.orders
        if any(replica.workload in members for replica in order.change.replicas)
    ]
    if any(order.is_late for order in orders):
        return runout.p10 > _MAX_WAIT_DAYS
    return bool(orders)


def _list_exhaustion_risks(results: Answers, sources: Sources) -> Iterator[Risk]:
    """Yield one risk per kind of resource that may run out within the horizon, unless the N+1 fix adds more of it."""
    fixed_resources = ("cores", "memory") if results.sizing.stages else ()
    ordered = _list_ordered_resources(results)
    by_resource: dict[str, list[Runout]] = {}
    for runout in results.runouts:
        resource = runout.resource
        name = resource.resource
        is_enlarged = (resource.subject, name) in ordered or name in fixed_resources
        if is_enlarged or _gets_replicas_in_time(results, runout):
            continue
        if resource.fits and resource.within_horizon > NOTABLE_RISK:
            kind = f"volumes of {resource.subject}" if name.startswith("volume ") else name
            by_resource.setdefault(kind, []).append(runout)
    for first, *others in by_resource.values():
        resource = first.resource
        problem = capacity.describe_risk(resource, results.horizon)
        problem += f"{formatting.count_others(len(others))}; then {resource.consequence}"
        action = f"Increase {resource.subject}'s {resource.noun} within {formatting.years(first.p10)}"
        basis = capacity.get_resource_basis(resource, sources)
        is_urgent = resource.within_horizon > 0.5 or _may_precede_late_order(results, first)
        yield Risk.cite(Consequence.EXHAUSTION, problem, action, basis, is_urgent=is_urgent)
