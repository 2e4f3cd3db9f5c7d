"""Give a new or moved machine an address, and add it to the member lists of its peers.

The functions edit the spec document in place. An `Entry` is that document, or the dict of one component in it.
"""

from __future__ import annotations

import ipaddress
from itertools import chain
from urllib.parse import urlsplit

from meshlab.api.site_edits import Entry, set_gap
from meshlab.model import InputError, Machine, Topology

_RESERVED_ADDRESS_COUNT = 4
"""AWS reserves the first four addresses of a subnet; elsewhere gateways usually have them."""


def find_member_lists(spec: Entry, *sections: str) -> list[list[str]]:
    """Return the machine lists of these sections, except Vault's voters, which follow its workload."""
    member_lists = []
    for section in sections:
        for entry in spec.get(section, ()):
            if entry.get("engine", "etcd") == "etcd":
                member_lists += [
                    entry[key] for key in ("voters", "members", "machines", "targets") if key in entry
                ]
    return member_lists


def join_peers(topology: Topology, spec: Entry, entry: Entry, template: Machine | None) -> None:
    """Add a machine to each member list that contains `template`, or all machines of its role."""
    place = str(entry.get("zone") or entry.get("site"))
    site = getattr(topology[place], "site", place) if place in topology else ""
    peers = [machine for machine in topology.machines if machine.role == entry.get("role")]
    templates = [template] if template and template in peers else peers

    def join_lists_with(machines: list[Machine], *sections: str) -> None:
        for members in find_member_lists(spec, *sections):
            has_all = machines and all(machine.name in members for machine in machines)
            if has_all and entry["name"] not in members:
                members.append(entry["name"])

    if entry.get("role") == "control-plane":
        join_lists_with(peers, "raft-groups", "services")
    join_lists_with(templates, "load-balancers")
    join_lists_with([machine for machine in templates if machine.site == site], "groups", "firewalls")


def leave_peers(topology: Topology, spec: Entry, machine: Machine) -> None:
    """Remove a machine from each list that its old role defines: one with only that role, and all of it in its site."""
    peers = {other.name for other in topology.machines if other.role == machine.role}
    peers_in_site = peers & {other.name for other in topology.machines_in(machine.site)}
    for members in find_member_lists(
        spec, "raft-groups", "services", "load-balancers", "groups", "firewalls"
    ):
        if peers_in_site <= set(members) <= peers:
            members.remove(machine.name)
    spec["groups"] = [group for group in spec.get("groups", ()) if group.get("machines")]


def assign_address(topology: Topology, entry: Entry, context: str) -> None:
    """Use the first free address after the highest one in the zone or site; none if no range is known."""
    place = str(entry.get("zone") or entry.get("site"))
    if place not in topology:
        return
    local_addresses = [ipaddress.ip_address(m.address) for m in topology.machines_in(place) if m.address]
    cidr = getattr(topology[place], "subnet", "") or getattr(topology[place], "network", "")
    if not cidr and not (local_addresses and local_addresses[0].is_private):
        return
    # Without a CIDR, assume the 256 addresses around an existing machine (a /24 in IPv4).
    subnet = ipaddress.ip_network(
        cidr or f"{local_addresses[0]}/{local_addresses[0].max_prefixlen - 8}", strict=False
    )
    taken_addresses = {getattr(component, "address", "") for component in topology}
    taken_addresses |= {address for machine in topology.machines for address in machine.other_addresses}
    taken_addresses.add(urlsplit(topology.networks.endpoint).hostname or "")
    offsets = (
        int(address) - int(subnet.network_address) + 1 for address in local_addresses if address in subnet
    )
    start = max(offsets, default=_RESERVED_ADDRESS_COUNT)
    end = subnet.num_addresses - 1  # the broadcast address, which is excluded
    for offset in chain(range(start, end), range(_RESERVED_ADDRESS_COUNT, min(start, end))):
        if str(subnet[offset]) not in taken_addresses:
            entry["address"] = str(subnet[offset])
            site = topology[getattr(topology[place], "site", place)]
            if getattr(site, "place", "") != "aws-region":
                # Nothing gives a physical machine this address: a real bring-up must not contact it unconfirmed.
                set_gap(entry, "address", "the next free address is assumed")
            return
    raise InputError.single(context, f"{subnet} of {place} has no free address", "use a larger subnet")
