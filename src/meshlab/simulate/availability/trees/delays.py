"""Model the wait until Kubernetes replaces the pods of a failed node as basic events of a fault tree.

"X eviction delay" means that X, if it is down, failed too recently for its pods to be ready elsewhere. With
repair time R and delay d, that holds for the share E[min(R, d)] / E[R] of X's downtime, independently of every
other component. "X failover delay" is the same for the promotion of a database replica.
"""

from functools import lru_cache
from typing import NamedTuple

from meshlab.model import Distribution, Topology, Workload
from meshlab.model.platform.platform import ServingGroup
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.simulate.parameters import Parameters

_QUANTILES = 200


class Delay(NamedTuple):
    """The seconds from the failure of a component until its pods are replaced, unless it is repaired before."""

    component: str
    repair: Distribution
    seconds: float


def estimate_detection_seconds(parameters: Parameters) -> float:
    """Return the mean time from the failure of a node until its lease has expired and it is marked Unknown."""
    return (
        parameters.value("node.grace")
        - parameters.value("node.lease-phase")
        + parameters.value("node.monitor")
    )


def replacement_seconds(workload: Workload) -> int:
    """Return the mean time from the failure of a node until a replacement pod is ready."""
    startup_s = workload.startup or Parameters.defaults().value("pod.start")
    return round(estimate_detection_seconds(Parameters.defaults()) + workload.eviction_delay + startup_s)


def delay_event(component: str, seconds: int) -> str:
    """Return the name of the event. It contains spaces, so it is never the name of a component."""
    return f"{component} eviction delay ({seconds} s)"


def promotion_seconds(group: ServingGroup) -> int:
    """Return the mean time from the failure of a primary's node until a running operator has promoted a replica."""
    failover_s = group.profile.failover if group.profile else 0.0
    return round(estimate_detection_seconds(Parameters.defaults()) + failover_s)


def promotion_event(component: str, seconds: int) -> str:
    """Return the name of the event that a component failed too recently for a replica to have been promoted."""
    return f"{component} failover delay ({seconds} s)"


def _list_promotion_delays(topology: Topology) -> list[int]:
    return sorted({promotion_seconds(group) for group in topology.platform.groups if group.needs_promotion})


def list_delay_suffixes(topology: Topology) -> list[str]:
    """Return what follows a component's name in the names of its delay events."""
    evictions = sorted({replacement_seconds(workload) for workload in topology.applications})
    return [
        *(delay_event("", seconds).strip() for seconds in evictions),
        *(promotion_event("", seconds).strip() for seconds in _list_promotion_delays(topology)),
    ]


def delay_shares(topology: Topology) -> dict[str, tuple[float, float]]:
    """Return each event's probability, and the mean repair time of its component in seconds."""
    return {
        event: (_compute_delay_share(delay.repair, delay.seconds), delay.repair.mean)
        for event, delay in collect_delays(topology).items()
    }


def collect_delays(topology: Topology) -> dict[str, Delay]:
    """Return the delay that each event stands for."""
    delays = sorted(
        {
            replacement_seconds(workload)
            for workload in topology.applications
            if not find_failover_blocker(workload)
        }
    )
    events = {}
    promotion_delays = _list_promotion_delays(topology)
    for component in topology if delays or promotion_delays else ():
        machine_count = len(topology.machines_in(component.name))
        can_cut_off_nodes = machine_count or component.kind in ("link", "uplink")
        if can_cut_off_nodes and component.reliability and (repair := component.reliability.repair).mean > 0:
            zone_count = len({machine.place for machine in topology.machines_in(component.name)})
            # Evictions are rate-limited per zone. On average a node waits behind half of the others in its
            # zone.
            mean_queue_wait_s = (
                (machine_count / zone_count - 1 if zone_count else 0)
                / 2
                / Parameters.defaults().value("node.eviction-rate")
            )
            for seconds in delays:
                events[delay_event(component.name, seconds)] = Delay(
                    component.name, repair, seconds + mean_queue_wait_s
                )
            for seconds in promotion_delays:
                events[promotion_event(component.name, seconds)] = Delay(component.name, repair, seconds)
    return events


@lru_cache(maxsize=1_000)
def _compute_delay_share(repair: Distribution, seconds: float) -> float:
    total = sum(min(repair.quantile((i + 0.5) / _QUANTILES), seconds) for i in range(_QUANTILES))
    return min(1.0, total / _QUANTILES / repair.mean)
