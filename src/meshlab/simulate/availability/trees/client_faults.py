"""Model the faults of blockchain clients as basic events of a fault tree.

"C fault (S)" means that a fault of client C has stopped all its replicas in Service S, at every site and of every
version. A node's `software-faults` are divided equally between its clients. Different clients fail independently.
"""

from collections.abc import Iterable, Sequence

from meshlab.base.units import UNITS
from meshlab.model import Reliability, Topology, Workload
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.overrides import get_distribution

_LABEL = "fault"
_DURATION = "chain.software-repair"
_PER_YEAR = UNITS["frequency"]["/y"]


def is_client_fault(event: str) -> bool:
    """Return whether an event is the fault of a client."""
    return f" {_LABEL} (" in event


def list_faulty_clients(event: str) -> list[str]:
    """Return the client of an event, or those of one that `find_main_cause` has merged."""
    return event.partition(f" {_LABEL} (")[0].split(" or ")


def find_main_cause(causes: Iterable[tuple[tuple[str, ...], float]]) -> tuple[tuple[str, ...], float]:
    """Return the cut set with the largest weight, and that weight; no events if there is no cut set.

    One input decides the faults of all clients of a Service. Those that stop it alone therefore count together.

    Examples
    --------
    >>> find_main_cause([(("site",), 3.0), (("a fault (rpc)",), 2.0), (("b fault (rpc)",), 2.0)])
    (('a or b fault (rpc)',), 4.0)
    """
    weights: dict[tuple[str, ...], float] = {}
    faults: dict[str, dict[str, float]] = {}
    for events, weight in causes:
        if len(events) == 1 and is_client_fault(events[0]):
            client, _, suffix = events[0].partition(" ")
            faults.setdefault(suffix, {})[client] = weight
        else:
            weights[events] = weight
    for suffix, by_client in faults.items():
        weights[(f"{' or '.join(sorted(by_client))} {suffix}",)] = sum(by_client.values())
    return max(weights.items(), key=lambda item: item[1], default=((), 0.0))


def list_client_faults(topology: Topology, chain: Workload) -> list[str]:
    """Return the events that stop a chain's replicas. A client whose rate is zero has none."""
    events = (
        _name_event(client, topology.platform.get_service(chain).main) for client in list_clients(chain)
    )
    return [event for event in events if event in collect_client_faults(topology)]


@cache_per_topology
def collect_client_faults(topology: Topology) -> dict[str, Reliability]:
    """Return the rate of each event, and the time until its fix. Only the default rate has a `source`."""
    faults = {}
    for service in topology.platform.chain_services:
        for client in dict.fromkeys(name for member in service.workloads for name in list_clients(member)):
            users = [member for member in service.workloads if client in list_clients(member)]
            if (reliability := _estimate_reliability(topology, users)).unavailability:
                faults[_name_event(client, service.main)] = reliability
    return faults


def list_unrated_faults(topology: Topology, chains: Iterable[Workload]) -> list[str]:
    """Return the events of the clients for which neither the spec nor a parameter table has a rate."""
    events = []
    for chain in chains:
        parameter = f"{chain.role}.software-faults"
        if parameter in Parameters.defaults() or parameter in dict(topology.inputs.parameters):
            continue
        service = topology.platform.get_service(chain)
        for client in list_clients(chain):
            users = [member for member in service.workloads if client in list_clients(member)]
            if all(user.software_faults is None for user in users):
                events.append(_name_event(client, service.main))
    return list(dict.fromkeys(events))


def _name_event(client: str, main: Workload) -> str:
    return f"{client} {_LABEL} ({main.name})"


def _estimate_reliability(topology: Topology, users: Sequence[Workload]) -> Reliability:
    """Return the faults of one client. The highest rate that one of its workloads states applies to all of them."""
    defaults, measured = Parameters.defaults(), dict(topology.inputs.parameters)
    repair = get_distribution(topology, _DURATION)
    name = f"{users[0].role}.software-faults"
    rates, source = (0.0, 0.0, 0.0), ""
    if stated := [user.software_faults for user in users if user.software_faults is not None]:
        rates = (max(stated),) * 3
    elif name in measured:
        rates = (measured[name].mean * _PER_YEAR,) * 3
    elif name in defaults:
        row = defaults[name]
        rates, source = (row.value.mean * _PER_YEAR, row.low * _PER_YEAR, row.high * _PER_YEAR), row.source
    rate, low, high = (value / len(list_clients(users[0])) for value in rates)
    return Reliability(rate, repair, low, high, source)
