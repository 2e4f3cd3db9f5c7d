"""What a scenario does to the requests of a chain over time, apart from stopping replicas. Nothing here is random."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from meshlab.simulate.scenario.kinds.interface import InternetFault, RequestFault, Window


@dataclass(frozen=True)
class Traffic:
    """The faults that affect one Service's requests at one time. Those that overlap are combined as independent.

    Examples
    --------
    >>> slow = RequestFault("tron", (0, 60, ""), ("worker-3",), slowdown=4)
    >>> traffic = TrafficHistory([slow], []).at("tron", 30)
    >>> traffic.load, traffic.get_slowdown("worker-3"), traffic.get_slowdown("worker-6")
    (1.0, 4, 1)
    """

    requests: tuple[RequestFault, ...] = ()
    internet: tuple[InternetFault, ...] = ()

    @property
    def load(self) -> float:
        """The factor on the rate of all callers."""
        return math.prod(fault.load for fault in self.requests)

    def get_slowdown(self, machine: str) -> float:
        """Return the factor on a replica's service time, by which its limit is also divided."""
        return math.prod(fault.slowdown for fault in self.requests if machine in fault.machines)

    def get_error_share(self, machine: str) -> float:
        """Return the share of its requests that a replica answers with an error."""
        return _combine_shares(fault.error_share for fault in self.requests if machine in fault.machines)

    def get_internet_loss(self, site: str) -> float:
        """Return the share of the packets that is lost in each direction between a site and outside users."""
        return _combine_shares(fault.loss for fault in self.internet if site in fault.sites)

    def get_internet_latency(self, site: str) -> float:
        """Return the seconds that are added in each direction between a site and outside users."""
        return sum(fault.latency for fault in self.internet if site in fault.sites)


@dataclass(frozen=True)
class TrafficHistory:
    """The faults of a scenario that affect requests."""

    requests: Sequence[RequestFault] = ()
    internet: Sequence[InternetFault] = ()

    def list_change_times(self, service: str) -> list[float]:
        """Return when the traffic of a Service changes, in order. `service` is its `ChainService.name`."""
        windows = [fault.window for fault in self.requests if fault.service == service]
        windows += [fault.window for fault in self.internet]
        return sorted({time for start, end, _ in windows for time in (start, end) if time < math.inf})

    def at(self, service: str, time_s: float) -> Traffic:
        """Return the traffic of a Service at a time."""
        requests = (fault for fault in self.requests if fault.service == service)
        return Traffic(
            tuple(fault for fault in requests if _contains(fault.window, time_s)),
            tuple(fault for fault in self.internet if _contains(fault.window, time_s)),
        )


def _contains(window: Window, time_s: float) -> bool:
    start, end, _ = window
    return start <= time_s < end


def _combine_shares(shares: Iterable[float]) -> float:
    return round(1.0 - math.prod(1 - share for share in shares), 12)
