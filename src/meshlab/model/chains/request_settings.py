"""How the replicas of a chain's Service handle requests, and how its callers send them.

Each workload has its own replica settings. A workload that leaves out `service-time` takes the slowest of the others.
The callers' settings belong to the whole Service, so any of its workloads can state them. If several do, the lowest
timeout and the lowest objectives apply, and otherwise the first workload's value.
"""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from statistics import NormalDist
from typing import NamedTuple

from meshlab.base.distribution import Distribution
from meshlab.base.units import humanize_duration
from meshlab.model.chains.load import ChainLoad
from meshlab.model.components.workload import AbandonedRequests, Connections, Proxy, Queueing, Workload
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import HEAD_REQUEST_TIMEOUT_S, PROBE_FAILURE_THRESHOLD, PROBE_PERIOD_S
from meshlab.model.profiles.readiness import MAX_TOLERATED_PROBES
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.tables.loading import load_latency_table


class QueuedProbe(NamedTuple):
    """A readiness probe that waits behind the users' requests. Some late answers in a row remove the replica."""

    timeout_s: float = HEAD_REQUEST_TIMEOUT_S
    period_s: float = PROBE_PERIOD_S
    failure_threshold: int = PROBE_FAILURE_THRESHOLD


@dataclass(frozen=True)
class ReplicaSettings:
    """How each replica of one workload handles requests.

    Attributes
    ----------
    limit
        The requests per second that fill it, as stated or as its CPU use implies; None if that is unknown.
    service_time
        The time of one request while it is idle. `service_time_note` gives its origin, unless the spec states it.
    queueing
        Whether it shares its CPU among all requests, or takes them in order.
    abandoned_requests
        Whether it drops or finishes a request whose caller has left.
    assumed
        The spec keys whose values are neither stated nor measured.
    """

    limit: float | None
    service_time: Distribution
    service_time_note: str
    queueing: Queueing
    abandoned_requests: AbandonedRequests
    assumed: tuple[str, ...]


@dataclass(frozen=True)
class CallerSettings:
    """How requests are sent to a Service.

    Attributes
    ----------
    timeout_s
        How long a caller waits for each attempt.
    retries
        How often a caller repeats a failed request.
    daily_low
        The day's lowest rate, as a share of the peak.
    assumed
        The spec keys that no workload states.
    response_size
        The mean bytes of a response; None if no workload states it.
    """

    timeout_s: float
    retries: int
    connections: Connections
    daily_low: float
    proxy: Proxy | None
    assumed: tuple[str, ...]
    response_size: float | None = None

    @property
    def response_bytes(self) -> float:
        """The mean size of a response, as stated or assumed."""
        row = load_latency_table()["request-bytes"]
        return self.response_size or (row.low + row.mid + row.high) / 3

    @property
    def mean_share(self) -> float:
        """The day's mean rate as a share of its peak, for a cycle that is symmetric about it."""
        return (1 + self.daily_low) / 2


def get_caller_settings(service: ChainService) -> CallerSettings:
    """Return how requests are sent to a Service.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened").update("tron", request_retries=3)
    >>> callers = get_caller_settings(cluster.topology.platform.get_service("tron"))
    >>> callers.retries, callers.assumed
    (3, ('request-timeout', 'connections', 'daily-low'))
    """
    members = service.workloads
    timeout_s = min(filter(None, (member.request_timeout for member in members)), default=None)
    retries = _find_first(member.request_retries for member in members)
    connections: Connections | None = _find_first(member.connections for member in members)
    daily_low = _find_first(member.daily_low for member in members)
    proxy = _find_first(member.proxy for member in members)
    stated = {
        "request-timeout": timeout_s,
        "request-retries": retries,
        "connections": connections,
        "daily-low": daily_low,
    }
    return CallerSettings(
        timeout_s=timeout_s or load_latency_table()["client-timeout"].mid,
        retries=retries or 0,
        connections=connections or "new",
        daily_low=1.0 if daily_low is None else daily_low,
        proxy=proxy,
        response_size=_find_first(member.response_size for member in members),
        assumed=_list_missing(stated),
    )


def get_replica_settings(service: ChainService, load: ChainLoad) -> dict[str, ReplicaSettings]:
    """Return the settings of each workload of a Service, by its name. `load` is that of the Service."""
    return {member.name: _build_replica_settings(service, member, load) for member in service.workloads}


def _runs_measured_client(workload: Workload) -> bool:
    client = get_deployment(workload).client
    # The default client's deployment also stands in for clients that meshlab can only analyse.
    return client.has_measured_queueing and client.program in list_clients(workload)


def _build_replica_settings(service: ChainService, workload: Workload, load: ChainLoad) -> ReplicaSettings:
    service_time, note = _find_service_time(service, workload, load)
    is_measured = workload.is_designed_chain and _runs_measured_client(workload)
    stated = {
        "max-requests-per-second": workload.max_requests_per_second or load.serving_cores.level or None,
        "service-time": workload.service_time,
        "queueing": workload.queueing or is_measured or None,
        "abandoned-requests": workload.abandoned_requests or is_measured or None,
    }
    return ReplicaSettings(
        limit=load.narrow(workload.name).replica_limit,
        service_time=service_time,
        service_time_note=note,
        queueing=workload.queueing or "shared",
        abandoned_requests=workload.abandoned_requests or "finished",
        assumed=_list_missing(stated),
    )


def find_queued_probe(workload: Workload) -> QueuedProbe | None:
    """Return a workload's readiness probe if an overload can fail it. That of an imported chain is unknown.

    A client that new heights keep Ready is removed only after minutes without an answer.

    Examples
    --------
    >>> find_queued_probe(Workload(name="tron", role="tron")).failure_threshold
    33
    """
    if not workload.is_designed_chain:
        return None
    client = get_deployment(workload).client
    if not client.probes_rpc_port:
        return None
    tolerated_probes = MAX_TOLERATED_PROBES if client.height_command else 0
    return QueuedProbe(failure_threshold=tolerated_probes + PROBE_FAILURE_THRESHOLD)


def _find_first[Value](values: Iterable[Value | None]) -> Value | None:
    return next((value for value in values if value is not None), None)


def _list_missing(values: Mapping[str, object]) -> tuple[str, ...]:
    return tuple(key for key, value in values.items() if value is None)


def _find_service_time(
    service: ChainService, workload: Workload, load: ChainLoad
) -> tuple[Distribution, str]:
    """Return the time of one request on an idle replica, and a note unless the spec states it."""
    if workload.service_time:
        return workload.service_time, ""
    if stated := [member.service_time for member in service.workloads if member.service_time]:
        note = f"{workload.name} is assumed to have the longest `service-time` that its Service states."
        return max(stated, key=lambda distribution: distribution.mean), note
    row = load_latency_table()["chain-work"]
    sigma = math.log(row.high / row.mid) / NormalDist().inv_cdf(0.95)  # `high` is the 95th percentile.
    assumed = Distribution.lognormal(row.mid, sigma, row.source)
    if load.serving_cores.level and load.rate.level:
        mean_s = load.serving_cores.level / load.rate.level
        note = (
            f"The service time of {service.main.name} is its measured CPU time per request, "
            f"{humanize_duration(mean_s)} on average. Its spread is assumed."
        )
        return assumed.scaled(mean_s / assumed.mean), note
    return assumed, (
        f"A chain without `service-time` is assumed to need {humanize_duration(row.mid)} for the median request, and "
        f"{humanize_duration(assumed.quantile(0.99))} at p99. Your calls may be much faster or slower."
    )
