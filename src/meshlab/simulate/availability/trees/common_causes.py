"""Model common-cause outages as basic events of a fault tree.

- "bad change (S)": a change by the owner has stopped every replica of Service S, and what needs it.
- "DNS outage (S)": the DNS or global load balancer that directs outside users to S has failed.
- "provider outage (P)": every site of provider P is down.
- "proxy outage (S)": the owner's proxy in front of S has failed for all its callers.

The first two do not depend on the design, so they never make a further site or client look worse. Each duration is
the one that users saw, and includes the recovery. ``data/common-causes.csv`` has the incidents behind the defaults,
except that of the proxy, which is assumed.
"""

from collections import Counter
from collections.abc import Iterable
from functools import cache
from typing import NamedTuple

from meshlab.base.units import UNITS
from meshlab.model import Reliability, Topology, Workload
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.site_providers import list_site_providers
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.availability.trees.formula import (
    AllOf,
    Formula,
    Works,
    all_of,
    any_of,
    at_least,
    get_threshold,
)
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.overrides import get_distribution

_PER_YEAR = UNITS["frequency"]["/y"]


class CommonCause(NamedTuple):
    """One kind of event: its name, the spec key of its rate, and the parameters of its rate and its duration."""

    label: str
    key: str
    rate_parameter: str
    duration_parameter: str
    description: str

    def name_event(self, subject: str) -> str:
        """Return the name of an event. It contains spaces, so it is never the name of a component."""
        return f"{self.label} ({subject})"

    def includes(self, event: str) -> bool:
        return event.startswith(f"{self.label} (")

    def get_subject(self, event: str) -> str:
        """Return the Service or the provider of an event."""
        return event.removeprefix(f"{self.label} (").removesuffix(")")

    def describe(self, event: str) -> str:
        """Return an event as a noun phrase."""
        return self.description.format(self.get_subject(event))


BAD_CHANGE = CommonCause(
    "bad change", "bad-changes", "chain.bad-changes", "chain.bad-change-repair", "a bad change of your own"
)
DNS_OUTAGE = CommonCause(
    "DNS outage",
    "dns-outages",
    "users.dns-outages",
    "users.dns-repair",
    "an outage of DNS or the global load balancer",
)
PROVIDER_OUTAGE = CommonCause(
    "provider outage",
    "provider-outages",
    "provider.outages",
    "provider.repair",
    "an outage of all sites of {}",
)
PROXY_OUTAGE = CommonCause(
    "proxy outage", "proxy.outages", "proxy.outages", "proxy.repair", "an outage of the proxy"
)
COMMON_CAUSES = (BAD_CHANGE, DNS_OUTAGE, PROVIDER_OUTAGE, PROXY_OUTAGE)


def find_common_cause(event: str) -> CommonCause | None:
    """Return the kind of an event, if it is a common cause."""
    return next((cause for cause in COMMON_CAUSES if cause.includes(event)), None)


@cache_per_topology
def collect_common_causes(topology: Topology) -> dict[str, Reliability]:
    """Return the rate and the duration of each event that can occur. Only a default rate has a `source`."""
    events = {}
    for service in topology.platform.chain_services:
        stated = {BAD_CHANGE: [member.bad_changes for member in service.workloads]}
        if topology.users or service.expose:
            stated[DNS_OUTAGE] = [member.dns_outages for member in service.workloads]
        if proxy := get_caller_settings(service).proxy:
            stated[PROXY_OUTAGE] = [proxy.outages]
        for cause, rates in stated.items():
            reliability = _estimate_reliability(topology, cause, rates)
            if not (reliability.source and _is_hardware_only(service)):
                events[cause.name_event(service.main.name)] = reliability
    for provider in list_site_providers(topology):
        rates = [site.provider_outages for site in topology.sites if site.provider == provider]
        events[PROVIDER_OUTAGE.name_event(provider)] = _estimate_reliability(topology, PROVIDER_OUTAGE, rates)
    return {event: reliability for event, reliability in events.items() if reliability.unavailability}


def _is_hardware_only(service: ChainService) -> bool:
    """``software-faults: 0/y`` asks for the downtime of the hardware, so it also turns the default rates off."""
    return all(member.software_faults == 0 for member in service.workloads)


def _estimate_reliability(
    topology: Topology, cause: CommonCause, stated: Iterable[float | None]
) -> Reliability:
    """The highest stated rate applies; or else the user's parameter; or else the default, with its range."""
    defaults, measured = Parameters.defaults(), dict(topology.inputs.parameters)
    duration = get_distribution(topology, cause.duration_parameter)
    rates = [rate for rate in stated if rate is not None]
    if not rates and cause.rate_parameter in measured:
        rates = [measured[cause.rate_parameter].mean * _PER_YEAR]
    if rates:
        return Reliability(max(rates), duration, max(rates), max(rates))
    row = defaults[cause.rate_parameter]
    rate, low, high = (value * _PER_YEAR for value in (row.value.mean, row.low, row.high))
    return Reliability(rate, duration, low, high, row.source)


def list_service_causes(topology: Topology, service: str, chains: Iterable[Workload]) -> list[str]:
    """Return the events that stop a service by themselves, given the chains that it is or needs.

    Only a chain's outside users depend on DNS. A workload that needs the chain calls it inside the cluster.
    """
    events = []
    for chain in chains:
        main = topology.platform.get_service(chain).main.name
        events += [BAD_CHANGE.name_event(main), PROXY_OUTAGE.name_event(main)]
        if chain.name == service:
            events.append(DNS_OUTAGE.name_event(main))
    return [event for event in dict.fromkeys(events) if event in collect_common_causes(topology)]


def find_provider_outages(topology: Topology, names: Iterable[str]) -> dict[str, str]:
    """Return the event of each site among `names` that can fail with its provider.

    A site's own rate is taken to cover all its outages, so a provider counts once two of its sites do. That of a
    hosted site always counts, so that renting in a second site of it never adds a cause.
    """
    named = set(names)
    sites = [site for site in topology.sites if site.provider and site.name in named]
    counts = Counter(site.provider for site in sites)
    events = {
        site.name: PROVIDER_OUTAGE.name_event(site.provider)
        for site in sites
        if counts[site.provider] > 1 or site.place == "hosted"
    }
    return {site: event for site, event in events.items() if event in collect_common_causes(topology)}


def add_provider_outages(formula: Formula, events: dict[str, str]) -> Formula:
    """Return a formula in which each site of `events` works only if its event has not occurred."""

    @cache
    def rewrite(node: Formula) -> Formula:
        if isinstance(node, Works):
            return all_of([node, Works(events[node.name])]) if node.name in events else node
        parts = map(rewrite, node.parts)
        if isinstance(node, AllOf):
            return all_of(parts)
        return at_least(get_threshold(node), parts) if node.parts else any_of(())

    return rewrite(formula) if events else formula
