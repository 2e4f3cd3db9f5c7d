"""Divide the difference between two designs into clusters that can be applied in turn.

The first stage changes all that is not a chain, such as the fixes of a review. Then each chain moves: its new servers
join, and `plan` removes an old replica only once the new ones have synced. A further stage returns the old servers,
because Omni wipes a machine before it applies a spec that lacks it.

A chain goes from its old replicas to its new ones in one stage. With a stage for each replica, it would pass through
layouts that survive more than the chosen one, and `check` refuses to give up that protection.

A server that gets other clients loses its data. So its replica first moves to a temporary copy, and then back.
Of chains that swap servers, one waits on temporary servers until the others have moved.
"""

import math
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, fields, replace

from meshlab.capacity.cost.hardware import count_sync_days
from meshlab.capacity.explore.chain_placement import add_server, with_machines
from meshlab.model import Component, Firewall, Link, Machine, Topology, Workload, Zone
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.components import MachineGroup, Uplink
from meshlab.model.tables.chain_clients import list_clients


@dataclass(frozen=True)
class Transition:
    """One change of the spec.

    Attributes
    ----------
    sync_days
        How long its replicas sync.
    vacated
        The servers that it or an earlier change leaves without a replica, except the spares of the chosen design.
        They are paid for during that sync, beside their successors.
    """

    before: Topology
    after: Topology
    sync_days: int = 0
    vacated: tuple[str, ...] = ()

    @property
    def faster_links(self) -> list[Link | Uplink]:
        """The links and uplinks for which it orders more bandwidth."""
        old_rates = {link.name: link.bandwidth for link in self.before if isinstance(link, Link | Uplink)}
        links = (link for link in self.after if isinstance(link, Link | Uplink))
        return [link for link in links if link.bandwidth > old_rates.get(link.name, math.inf)]


def list_transitions(today: Topology, chosen: Topology) -> list[Transition]:
    """Return the changes that lead from one design to the other; none if they are equal."""
    transitions: list[Transition] = []
    roles = _list_roles(today, chosen)
    spares = {machine.name for machine in chosen.machines} - _find_servers(chosen, roles)
    current, used = today, _find_servers(today, roles)
    for design, sync_days in _iter_designs(today, chosen):
        if _differs(current, design):
            busy = _find_servers(design, roles)
            used |= busy
            vacated = tuple(m.name for m in design.machines if m.name in used - busy - spares)
            transitions.append(Transition(current, design, sync_days, vacated))
            current = design
    return transitions


def _iter_designs(today: Topology, chosen: Topology) -> Iterator[tuple[Topology, int]]:
    """Yield each design on the way, with the `sync_days` of the change to it."""
    changing = [
        r for r in _list_roles(today, chosen) if _describe_chain(today, r) != _describe_chain(chosen, r)
    ]
    sync_days = {role: _count_sync_days(today, chosen, role) for role in changing}
    # A long sync must not delay the short ones, but a chain that takes another's server waits for it.
    waiting, pending = sorted(changing, key=sync_days.__getitem__), []
    while waiting:
        role = min(waiting, key=lambda role: bool(_list_occupied_servers(today, chosen, role, waiting)))
        if occupied := _list_occupied_servers(today, chosen, role, waiting):
            stocked, temporaries = _add_temporary_servers(today, chosen, occupied)
            parked = _move_replicas(
                _restore_machines(chosen, stocked, temporaries.values()), role, temporaries
            )
            yield from _iter_designs(today, parked)
            yield from _iter_designs(parked, chosen)
            return
        waiting.remove(role)
        pending.append(role)
    yield _build_partial(today, chosen, pending), 0
    while pending:
        role, *pending = pending
        leaving = _find_servers(today, [role]) - _find_servers(today, pending)
        vacated = tuple(m.name for m in today.machines if m.name in leaving and m.name not in chosen)
        arrived, days = _build_partial(today, chosen, pending), sync_days[role]
        if switched := _list_switched_servers(today, chosen, role):
            stocked, temporaries = _add_temporary_servers(today, chosen, switched)
            names = tuple(temporaries.values())
            detour = _restore_machines(_build_partial(today, chosen, pending, vacated), stocked, names)
            yield _move_replicas(detour, role, temporaries), days
            yield _restore_machines(arrived, stocked, names), days
        elif days and vacated:
            yield _build_partial(today, chosen, pending, vacated), days
        yield arrived, 0 if switched or vacated else days


def _list_roles(today: Topology, chosen: Topology) -> list[str]:
    return list(dict.fromkeys(w.role for w in (*today.workloads, *chosen.workloads) if w.is_blockchain))


def _list_occupied_servers(
    today: Topology, chosen: Topology, role: str, waiting: Collection[str]
) -> list[str]:
    """Return the servers that a chain gains, and that one of the `waiting` chains has yet to leave."""
    leaving = (_find_servers(today, [other]) - _find_servers(chosen, [other]) for other in waiting)
    gained = _find_servers(chosen, [role]) - _find_servers(today, [role])
    return sorted(gained & set().union(*leaving))


def _list_switched_servers(today: Topology, chosen: Topology, role: str) -> list[str]:
    """Return the servers on which a chain stays, but with other clients."""
    old = {name: list_clients(w) for w in _list_chains(today, [role]) for name in w.machines}
    new = {name: list_clients(w) for w in _list_chains(chosen, [role]) for name in w.machines}
    return [name for name in new if name in old and new[name] != old[name]]


def _add_temporary_servers(
    today: Topology, chosen: Topology, servers: Collection[str]
) -> tuple[Topology, dict[str, str]]:
    """Return a design with a copy of each server, and the copies' names. Neither design uses these names."""
    design = _restore_machines(chosen, today, [m.name for m in today.machines if m.name not in chosen])
    temporaries = {}
    for name in servers:
        design, temporaries[name] = add_server(design, design.machine(name))
    return design, temporaries


def _move_replicas(design: Topology, role: str, targets: Mapping[str, str]) -> Topology:
    for workload in _list_chains(design, [role]):
        machines = tuple(targets.get(name, name) for name in workload.machines)
        design = design.with_component(with_machines(workload, machines))
    return design


def _differs(one: Topology, other: Topology) -> bool:
    """Compare two designs, whatever the order of their components."""
    if {c.name: c for c in one} != {c.name: c for c in other}:
        return True
    return _list_settings(one) != _list_settings(other)


def _list_settings(design: Topology) -> tuple[object, ...]:
    """Return all but the components. Like a candidate site, an offer is no part of the cluster."""
    names = (field.name for field in fields(Topology) if field.compare)
    others = (name for name in names if name not in ("components", "candidates", "origin", "tables"))
    return replace(design.tables, offers=()), *(getattr(design, name) for name in others)


def _list_chains(design: Topology, roles: Collection[str]) -> list[Workload]:
    return [workload for workload in design.workloads if workload.is_blockchain and workload.role in roles]


def _find_servers(design: Topology, roles: Collection[str]) -> set[str]:
    return {name for workload in _list_chains(design, roles) for name in workload.machines}


def _describe_chain(design: Topology, role: str) -> dict[str, Component]:
    """Return a chain's workloads and servers by name."""
    workloads = {workload.name: workload for workload in _list_chains(design, [role])}
    return {name: design[name] for name in _find_servers(design, [role])} | workloads


def _count_sync_days(today: Topology, chosen: Topology, role: str) -> int:
    """Return how long a chain's replicas sync. New ones do so together, and those that get other disks in turn."""
    staying = _find_servers(today, [role]).difference(_list_switched_servers(today, chosen, role))
    new_days, resync_days = [0], []
    for workload in _list_chains(chosen, [role]):
        for name in workload.machines:
            days = count_sync_days(estimate_recovery(chosen, workload, name).unattended)
            if name not in staying:
                new_days.append(days)
            elif _loses_data(today.machine(name), chosen.machine(name)):
                resync_days.append(days)
    return max(new_days) + sum(resync_days)


def _loses_data(old: Machine, new: Machine) -> bool:
    return (old.site, old.offer, old.disks) != (new.site, new.offer, new.disks)


def _build_partial(
    today: Topology, chosen: Topology, pending: Collection[str], vacated: Collection[str] = ()
) -> Topology:
    """Return the chosen design, but with the `pending` chains as they are today, and with the `vacated` servers."""
    if not (pending or vacated):
        return chosen
    waiting = _list_chains(chosen, pending)
    needed = {name for w in chosen.workloads if w not in waiting for name in w.machines}
    design = _restore_machines(chosen, today, (_find_servers(today, pending) - needed) | set(vacated))
    for workload in _list_chains(today, pending):
        design = design.with_component(workload)
    later = [w.name for w in waiting if w.name not in today]
    later += [name for name in _find_servers(chosen, pending) - needed if name not in today]
    design = design.without(*later)
    unopened = {m.site for m in chosen.machines} - {m.site for m in (*today.machines, *design.machines)}
    return _restore_sites(design, today, unopened) if unopened else design


def _restore_machines(design: Topology, source: Topology, names: Collection[str]) -> Topology:
    """Return a design with some machines as the `source` has them, in their places, groups and firewalls."""
    machines = [machine for machine in source.machines if machine.name in names]
    missing = {machine.name for machine in machines if machine.name not in design}
    places = {place for m in machines for place in (m.site, m.zone, m.host) if place and place not in design}
    restored: list[Component] = [*_list_parts(source, places), *machines]
    for group in source:
        if not isinstance(group, MachineGroup | Firewall) or not missing.intersection(group.machines):
            continue
        new = design[group.name] if group.name in design else replace(group, machines=())
        assert isinstance(new, MachineGroup | Firewall)
        old_members = (name for name in group.machines if name in missing or name in new.machines)
        restored.append(replace(new, machines=tuple(dict.fromkeys((*old_members, *new.machines)))))
    for component in restored:
        design = design.with_component(component)
    # A link of a restored site can lead to one that is gone.
    return design.without(
        *(link.name for link in design.links if not (link.a in design and link.b in design))
    )


def _restore_sites(design: Topology, today: Topology, sites: Collection[str]) -> Topology:
    """Return a design without the preparations for sites that get their first server later."""
    design = design.without(*(part.name for part in _list_parts(design, sites) if part.name not in today))
    for part in _list_parts(today, sites):
        if part.name in design:
            design = design.with_component(part)
    admitted = {source for f in today.get_components(Firewall) for rule in f.rules for source in rule.sources}
    unknown = set(sites) - admitted
    for firewall in design.get_components(Firewall):
        rules = (replace(r, sources=tuple(s for s in r.sources if s not in unknown)) for r in firewall.rules)
        design = design.with_component(replace(firewall, rules=tuple(rule for rule in rules if rule.sources)))
    return design


def _list_parts(design: Topology, places: Collection[str]) -> list[Component]:
    """Return some places with their zones, uplinks and links."""
    stated = (*design.components, *design.candidates)
    names = {*places, *(c.name for c in stated if isinstance(c, Zone | Uplink) and c.site in places)}
    return [c for c in stated if c.name in names or (isinstance(c, Link) and {c.a, c.b} & names)]
