"""Describe the causes of downtime, the inputs behind them, and the halts that no design prevents.

An "event" is a leaf of a fault tree: the loss of a component, a planned restart, a fault of a blockchain client, or a
common cause such as a bad change or a DNS outage. A cut set is a set of events that together stop a service.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from meshlab.api.analysis.availability_tables import format_minutes
from meshlab.api.result import format_name_list
from meshlab.base.messages.sanitize import format_count, join_names
from meshlab.model import Topology, Workload
from meshlab.model.chains.halts import count_halts
from meshlab.model.components import is_specified
from meshlab.model.states import DOWN_SHARE
from meshlab.simulate.availability import ServiceAvailability
from meshlab.simulate.availability.trees.client_faults import (
    collect_client_faults,
    is_client_fault,
    list_faulty_clients,
)
from meshlab.simulate.availability.trees.common_causes import collect_common_causes, find_common_cause
from meshlab.simulate.availability.trees.overloads import is_overload
from meshlab.simulate.availability.trees.restarts import is_restart

_ESTIMATE = "meshlab's own estimate"
_STATED = "your value"
_ROLE_LABELS = {"mesh": "the overlay network", "management": "the management plane"}
_PARTS = {
    "software_unavailability": "faults of chain clients (`software-faults`), which only a second client lowers",
    "recovery_unavailability": "restart, catch-up and resync, with a snapshot restored at once if that is faster",
    "restart_unavailability": "planned restarts, which take one replica at a time, even while another has failed",
    "overload_unavailability": f"overloads that fail at least {100 * DOWN_SHARE:.0f} % of the requests",
    "bad_change_unavailability": "your own bad changes (`bad-changes`)",
    "dns_unavailability": "DNS or the global load balancer (`dns-outages`)",
    "provider_unavailability": "all sites of a provider (`provider-outages`)",
    "proxy_unavailability": "the proxy (`proxy.outages`)",
}
"""The parts of the downtime, by their field of `ServiceAvailability`."""


def label_service(topology: Topology, name: str) -> str:
    """Return a service's name, explained if it is not a program."""
    role = getattr(topology[name], "role", "") if name in topology else ""
    return f"{name} ({_ROLE_LABELS[role]})" if role in _ROLE_LABELS else name


def describe_main_cause(topology: Topology, events: Sequence[str]) -> str:
    """Return a clause that names a cut set, the spec keys that decide its probability, and their origin."""
    losses = [
        f"{topology[name].kind} {name}" if name in topology else name
        for name in events
        if not (is_restart(name) or is_client_fault(name) or is_overload(name) or find_common_cause(name))
    ]
    parts = [f"the loss of {format_name_list(losses, 3)}"] if losses else []
    parts += [f"a fault of {join_names(list_faulty_clients(e), 'or')}" for e in events if is_client_fault(e)]
    parts += [cause.describe(event) for event in events if (cause := find_common_cause(event))]
    if any(map(is_restart, events)):
        parts.append("planned restarts")
    clause = f"the main cause is {' during '.join(parts) or 'an overload'}"
    if parts and any(map(is_overload, events)):
        clause += ", which overloads the rest"
    inputs = _describe_inputs(topology, events)
    return f"{clause} ({inputs})" if inputs else clause


def _describe_inputs(topology: Topology, events: Sequence[str]) -> str:
    """Say where the rate of each event comes from. A component is named only if the events differ in that."""
    inputs = {event: found for event in events if (found := _find_input(topology, event))}
    inputs_differ = len(set(inputs.values())) > 1
    phrases = []
    for event, (key, origin) in inputs.items():
        subject = f"`{key}` of {event}" if inputs_differ and key == "fails" else f"`{key}`"
        phrases.append(f"{subject} is {origin}")
    return "; ".join(dict.fromkeys(phrases))


def _find_input(topology: Topology, event: str) -> tuple[str, str] | None:
    """Return the key that sets an event's rate, and the origin of its value."""
    if is_restart(event):
        return "planned-restarts", _STATED
    if cause := find_common_cause(event):
        return cause.key, _ESTIMATE if collect_common_causes(topology)[event].source else _STATED
    if is_client_fault(event):
        # One event can stand for several clients. Its name ends in the same word as each client's own event.
        suffix = event.rpartition(" ")[2]
        faults = (item for name, item in collect_client_faults(topology).items() if name.endswith(suffix))
        return "software-faults", _ESTIMATE if any(fault.source for fault in faults) else _STATED
    if event not in topology or not (reliability := topology[event].reliability):
        return None
    if not is_specified(topology[event], "fails"):
        return "fails", f"{_ESTIMATE}, not in the design"
    source = reliability.source or topology[event].source
    return "fails", _ESTIMATE if "meshlab estimate" in source else _STATED


def describe_parts(services: Mapping[str, ServiceAvailability]) -> list[str]:
    """Return a note on each part of the downtime, with the minutes that it adds to the services; most first."""
    notes = []
    for field, label in _PARTS.items():
        shares = {name: share for name, result in services.items() if (share := getattr(result, field))}
        names = sorted(shares, key=shares.__getitem__, reverse=True)
        if minutes := [f"{name} {format_minutes(shares[name])}" for name in names]:
            notes.append(f"Included for {label}, in minutes per year: {format_name_list(minutes)}.")
    return notes


def describe_halts(chains: Iterable[Workload]) -> list[str]:
    """Return a note on the public halts of the chains' networks; none if there were no halts."""
    texts = {
        chain.role: f"{chain.role} {halts.minutes_per_year:,.0f} ({format_count(len(halts.dates), 'halt')} in "
        f"{halts.years:.0f} years, the last on {max(halts.dates)})"
        for chain in chains
        if (halts := count_halts(chain)) and halts.dates
    }
    if not texts:
        return []
    return [f"Not included: halts of the network itself, in minutes per year: {', '.join(texts.values())}."]
