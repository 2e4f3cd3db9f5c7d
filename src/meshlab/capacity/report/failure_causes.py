"""The causes of a year's failed requests, across all chains, with the share of the requests that each fails."""

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import date
from typing import Literal, NamedTuple

from meshlab.model import Topology
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.health.forks import describe_missed_fork, find_coming_forks, find_missed_forks
from meshlab.model.platform.chain_service import ChainService
from meshlab.simulate.availability import ServiceAvailability
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.availability.long_run import YearlyRequests
from meshlab.simulate.availability.trees.client_faults import is_client_fault
from meshlab.simulate.availability.trees.common_causes import PROVIDER_OUTAGE, find_common_cause
from meshlab.simulate.availability.trees.overloads import is_overload
from meshlab.simulate.availability.trees.restarts import is_restart
from meshlab.simulate.requests.model import list_modelled_services

_YEAR_S = 60 * MINUTES_PER_YEAR
_DAY_S = 86_400


class Cause(NamedTuple):
    """Why requests fail. Chains with an equal cause share one `Impact`.

    Attributes
    ----------
    kind
        ``load`` fails requests while everything works. ``overlap`` is several failures at once.
    subject
        The component, the text about a fork, a common cause's event or label, or else the chain.
    """

    kind: Literal["fork", "halt", "client", "common", "component", "restart", "overlap", "load"]
    subject: str


@dataclass(frozen=True)
class Impact:
    """The requests that one cause fails in a year.

    Attributes
    ----------
    shares
        The share of each affected chain's requests.
    requests
        Their number; None unless every chain of the cluster has a rate.
    """

    cause: Cause
    shares: Mapping[str, float]
    requests: float | None

    @property
    def weight(self) -> float:
        """What impacts are ranked by. Without rates, the chains count equally."""
        return sum(self.shares.values()) if self.requests is None else self.requests


def list_impacts(
    topology: Topology,
    day: date,
    services: Mapping[str, ServiceAvailability],
    years: Mapping[str, YearlyRequests],
) -> tuple[Impact, ...]:
    """Return the impacts of the year from `day`, the largest first."""
    shares: dict[Cause, dict[str, float]] = defaultdict(lambda: defaultdict(float))
    requests_per_year = {}
    for service in list_modelled_services(topology):
        if (name := service.main.name) not in years:
            continue
        requests_per_year[name] = years[name].rate * get_caller_settings(service).mean_share * _YEAR_S
        # A missed fork is a cause of its own, so the other causes assume upgraded clients.
        result = services[name].upgraded or services[name]
        year = years[name].upgraded or years[name]
        for cause, share in (*_iter_forks(topology, service, day), *_iter_failures(name, result, year)):
            if share > 0:
                shares[cause][name] += share
    impacts = []
    for cause, by_chain in shares.items():
        requests = sum(share * requests_per_year[name] for name, share in by_chain.items())
        impacts.append(Impact(cause, dict(by_chain), requests if all(requests_per_year.values()) else None))
    return tuple(sorted(impacts, key=lambda impact: -impact.weight))


def _iter_forks(topology: Topology, service: ChainService, day: date) -> Iterator[tuple[Cause, float]]:
    """Yield a fork that leaves the Service too few replicas within the year, with the share of the year after it."""
    lacking = find_coming_forks(topology, day, _YEAR_S) | find_missed_forks(topology)
    outdated = [member for member in service.workloads if member.name in lacking]
    remaining = sum(member.replicas for member in service.workloads)
    for member in sorted(outdated, key=lambda member: lacking[member.name].missed[0].fork):
        remaining -= member.replicas
        if remaining < service.needed:
            readiness = lacking[member.name]
            days_left = max(readiness.missed[0].fork.count_days_left(day), 0)
            yield Cause("fork", describe_missed_fork(readiness)), 1 - days_left * _DAY_S / _YEAR_S
            return


def _iter_failures(
    name: str, result: ServiceAvailability, year: YearlyRequests
) -> Iterator[tuple[Cause, float]]:
    yield Cause("halt", name), (result.network_halt_min_per_year or 0.0) / MINUTES_PER_YEAR
    if math.isnan(year.outage) or year.outage == 1:
        return
    for cut_set in result.cut_sets:
        if any(map(is_overload, cut_set.events)):  # `by_event` has those requests.
            continue
        cause = _classify(cut_set.events[0], name) if len(cut_set.events) == 1 else Cause("overlap", name)
        yield cause, cut_set.probability
    for event, share in year.by_event.items():
        yield _classify(event, name), share
    yield Cause("load", name), year.degraded + year.failover - sum(year.by_event.values())


def _classify(event: str, chain: str) -> Cause:
    if is_client_fault(event):
        return Cause("client", chain)
    if is_restart(event):
        return Cause("restart", chain)
    if cause := find_common_cause(event):
        return Cause("common", event if cause is PROVIDER_OUTAGE else cause.name_event(""))
    return Cause("component", event)
