"""Semantic validation of a spec, the YAML description of a cluster.

Each rule in `RULES` yields `SpecViolation(path, message, hint, related_paths)`. A path is the keys and list indices
that lead to a value. `related_paths` are the other values that the rule read: if schema recovery has replaced one of
them with a placeholder, the violation is dropped.
"""

import ipaddress
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import combinations

from meshlab.base.errors import Problem
from meshlab.base.messages.sanitize import format_count
from meshlab.model.hints import suggest_or
from meshlab.model.profiles import is_managed_role
from meshlab.model.spec.build import default_link_name
from meshlab.model.spec.schemas.cluster import OPTIONAL_LISTS, SINGLE_SECTIONS, LinkSpec, Spec
from meshlab.model.spec.schemas.component import ComponentSpec
from meshlab.model.spec.schemas.offers import OfferSpec
from meshlab.model.spec.validation import value_checks, workload_checks
from meshlab.model.spec.validation.source_map import KeyPath
from meshlab.model.spec.validation.violation import PlaceholderPaths, SpecViolation

_PLACEHOLDER_NAME_PATTERN = re.compile(r"unnamed\.part\.\d+")
"""The names that error recovery substitutes for missing or invalid ones."""
_MAX_TOTAL_SHARE = 1.015
"""It allows for rounded shares."""
_SERVICE_DEPENDENCY_KINDS = ("service", "raft-group", "overlay", "discovery", "orchestrator", "workload")


def run_spec_checks(
    spec: Spec, locate: Callable[[KeyPath], tuple[int, int]], placeholders: PlaceholderPaths, file: str
) -> list[Problem]:
    """Run every rule on a spec that matches the schema, possibly after error recovery.

    `locate` maps a path to its line and column. Violations that depend on `placeholders` are omitted, because
    they may be spurious.
    """
    problems: dict[tuple[int, int, str], Problem] = {}
    for rule in RULES:
        for violation in rule(spec):
            if placeholders.covers(violation.path) or any(
                placeholders.overlaps(path) for path in violation.related_paths
            ):
                continue
            line, column = locate(violation.path)
            message = _PLACEHOLDER_NAME_PATTERN.sub("this component", violation.message)
            problem = Problem(file, line, column, message, violation.hint)
            problems.setdefault((line, column, message), problem)
    return list(problems.values())


def _iter_components(spec: Spec) -> Iterator[tuple[KeyPath, ComponentSpec, str]]:
    """Yield the path, model and kind of every component."""
    for i, site in enumerate(spec.sites):
        yield ("sites", i), site, "site"
        for j, zone in enumerate(site.zones):
            yield ("sites", i, "zones", j), zone, "zone"
        for j, uplink in enumerate(site.uplinks):
            yield ("sites", i, "uplinks", j), uplink, "uplink"
    for i, machine in enumerate(spec.machines):
        yield ("machines", i), machine, "machine"
    for i, link in enumerate(spec.links):
        yield ("links", i), link, "link"
    for key in SINGLE_SECTIONS:
        if component := getattr(spec, key):
            yield (key,), component, key
    for key in OPTIONAL_LISTS:
        for i, entry in enumerate(getattr(spec, key.replace("-", "_"))):
            yield (key, i), entry, key.removesuffix("s")


def _iter_names(spec: Spec) -> Iterator[tuple[KeyPath, str, str]]:
    """Yield the path of each component's name, the name and the component's kind."""
    for path, component, kind in _iter_components(spec):
        if isinstance(component, LinkSpec):
            yield path, component.name or default_link_name(*component.between), kind
        else:
            yield (*path, "name"), component.name, kind


def check_unique_names(spec: Spec) -> Iterator[SpecViolation]:
    """Names must be unique across kinds, because scenarios and commands refer to components by name alone."""
    kind_by_name: dict[str, str] = {}
    for path, name, kind in _iter_names(spec):
        if name in kind_by_name:
            both = f"two {kind}s" if kind_by_name[name] == kind else f"a {kind_by_name[name]} and a {kind}"
            yield SpecViolation(path, f"the name {name!r} is used twice, for {both}", "rename one of them")
        kind_by_name.setdefault(name, kind)


def check_unique_disk_names(spec: Spec) -> Iterator[SpecViolation]:
    """Disk names must be unique within a machine."""
    for i, machine in enumerate(spec.machines):
        for j, disk in enumerate(machine.disks):
            if any(disk.name == earlier_disk.name for earlier_disk in machine.disks[:j]):
                path: KeyPath = ("machines", i, "disks", j, "name")
                yield SpecViolation(
                    path, f"{machine.name} has two disks called {disk.name!r}", "rename one of them"
                )


def check_references(spec: Spec) -> Iterator[SpecViolation]:
    """Every reference must name an existing component of an allowed kind."""
    kinds_by_name: dict[str, list[str]] = {}
    name_paths: dict[str, list[KeyPath]] = {}
    for name_path, name, kind in _iter_names(spec):
        kinds_by_name.setdefault(name, []).append(kind)
        name_paths.setdefault(kind, []).append(name_path)
    kinds_with_duplicates = {
        kind for name_kinds in kinds_by_name.values() if len(name_kinds) > 1 for kind in name_kinds
    }
    optional = (*OPTIONAL_LISTS, "overlay", "discovery", "orchestrator")
    sections: dict[str, list[KeyPath]] = {key.removesuffix("s"): [(key,)] for key in optional}
    paths_by_kind = sections | name_paths
    all_paths = tuple(path for paths in paths_by_kind.values() for path in paths)

    def check_reference(path: KeyPath, name: str | None, *allowed_kinds: str) -> Iterator[SpecViolation]:
        if not name:
            return
        if name not in kinds_by_name:
            candidate_names = [
                n for n, name_kinds in kinds_by_name.items() if set(name_kinds) & set(allowed_kinds)
            ]
            if kinds_with_duplicates & set(allowed_kinds):
                return  # A duplicate name, reported separately, may be a typo for this one.
            known = f"known: {', '.join(candidate_names[:20]) or 'none'}"
            hint = suggest_or(name, candidate_names or kinds_by_name, known)
            related_paths = tuple(p for kind in allowed_kinds for p in paths_by_kind.get(kind, []))
            yield SpecViolation(path, f"unknown {' or '.join(allowed_kinds)} {name!r}", hint, related_paths)
        elif not set(kinds_by_name[name]) & set(allowed_kinds):
            yield SpecViolation(
                path, f"{name!r} is a {kinds_by_name[name][0]}; expected a {' or '.join(allowed_kinds)}", ""
            )

    def check_list(path: KeyPath, names: Iterable[str], *allowed_kinds: str) -> Iterator[SpecViolation]:
        for index, name in enumerate(names):
            yield from check_reference((*path, index), name, *allowed_kinds)

    for i, site in enumerate(spec.sites):
        yield from check_reference(("sites", i, "internet-via"), site.internet_via, "site")
    for i, machine in enumerate(spec.machines):
        yield from check_reference(("machines", i, "site"), machine.site, "site")
        yield from check_reference(("machines", i, "zone"), machine.zone, "zone")
        yield from check_reference(("machines", i, "host"), machine.host, "host")
    for i, link in enumerate(spec.links):
        yield from check_list(("links", i, "between"), link.between, "site", "zone", "machine")
    if spec.overlay:
        yield from check_reference(("overlay", "discovery"), spec.overlay.discovery, "discovery")
    if spec.discovery:
        yield from check_reference(("discovery", "within"), spec.discovery.within, "orchestrator")
    for i, group in enumerate(spec.raft_groups):
        yield from check_list(("raft-groups", i, "voters"), group.voters, "machine")
    for i, service in enumerate(spec.services):
        yield from check_list(
            ("services", i, "members"), service.members, "machine", "orchestrator", "overlay"
        )
        yield from check_list(("services", i, "needs"), service.needs, *_SERVICE_DEPENDENCY_KINDS)
    for path, workload_spec in workload_checks.iter_workloads(spec):
        yield from check_list((*path, "machines"), workload_spec.machines, "machine")
        for key, names in (("needs", workload_spec.needs), ("optional-needs", workload_spec.optional_needs)):
            yield from check_list((*path, key), names, "workload", "application", "service", "raft-group")
    for i, users in enumerate(spec.users):
        for site_name in users.latency:
            yield from check_reference(("users", i, "latency", site_name), site_name, "site")
    for i, offer in _iter_offers(spec):
        yield from check_list(("offers", i, "sites"), offer.sites, "site")
    for i, step in enumerate(spec.demand):
        yield from check_list(("demand", i, "workloads"), step.workloads, "workload", "application")
    for i, workload in enumerate(spec.workloads):
        yield from check_reference(("workloads", i, "group"), workload.group, "raft-group")
    for i, balancer in enumerate(spec.load_balancers):
        yield from check_list(("load-balancers", i, "targets"), balancer.targets, "machine")
    for i, machine_group in enumerate(spec.groups):
        yield from check_list(("groups", i, "machines"), machine_group.machines, "machine")
    for i, firewall in enumerate(spec.firewalls):
        yield from check_list(("firewalls", i, "machines"), firewall.machines, "machine")
        peer_lists = [(("rules", j, "sources"), rule.sources) for j, rule in enumerate(firewall.rules)]
        peer_lists += [
            (("egress", j, "destinations"), rule.destinations) for j, rule in enumerate(firewall.egress)
        ]
        for place, peers in peer_lists:
            for k, peer in enumerate(peers):
                if "/" not in peer:  # A CIDR refers to no component.
                    yield from check_reference(("firewalls", i, *place, k), peer, "firewall", "site", "group")
    for i, edge in enumerate(spec.drawn):
        for key, name in (("source", edge.source), ("target", edge.target)):
            if name not in kinds_by_name:
                hint = suggest_or(name, kinds_by_name)
                yield SpecViolation(("drawn", i, key), f"unknown component {name!r}", hint, all_paths)


def check_machine_locations(spec: Spec) -> Iterator[SpecViolation]:
    """A machine must be in a zone, or in a site that has no zones."""
    zone_site = {zone.name: site.name for site in spec.sites for zone in site.zones}
    sites_with_zones = {site.name for site in spec.sites if site.zones}
    for i, machine in enumerate(spec.machines):
        path: KeyPath = ("machines", i)
        related_paths: tuple[KeyPath, ...] = ((*path, "site"), (*path, "zone"))
        if not machine.site and not machine.zone:
            yield SpecViolation(
                path, f"{machine.name} has no location", "set `zone` or `site`", related_paths
            )
        elif machine.zone and machine.site and zone_site.get(machine.zone, machine.site) != machine.site:
            yield SpecViolation(
                (*path, "zone"),
                f"zone {machine.zone} is not in site {machine.site}",
                f"that zone is in site {zone_site[machine.zone]}",
                related_paths,
            )
        elif machine.site in sites_with_zones and not machine.zone:
            yield SpecViolation(
                (*path, "site"),
                f"site {machine.site} has zones, so {machine.name} must be in one of them",
                "set `zone`",
                related_paths,
            )


def check_addresses(spec: Spec) -> Iterator[SpecViolation]:
    """Addresses must be unique and inside their subnet. Site networks must not overlap the pod or service CIDR."""
    ranges = {site.name: site.network for site in spec.sites}
    for site in spec.sites:
        for zone in site.zones:
            # A subnet outside its site's network is reported below, and not for each of its machines.
            if zone.subnet and (not site.network or _is_subnet(zone.subnet, site.network)):
                ranges[zone.name] = zone.subnet
    machine_by_address: dict[str, str] = {}
    for i, machine in enumerate(spec.machines):
        if not machine.address:
            continue
        path: KeyPath = ("machines", i, "address")
        is_first = machine.address not in machine_by_address
        if not is_first:
            yield SpecViolation(
                path,
                f"{machine.name} has the same address as {machine_by_address[machine.address]}",
                "use unique addresses; KubeSpan drops the second peer",
            )
        machine_by_address.setdefault(machine.address, machine.name)
        subnet = ranges.get(machine.zone or machine.site or "", "")
        if is_first and subnet and ipaddress.ip_address(machine.address) not in ipaddress.ip_network(subnet):
            yield SpecViolation(
                path, f"{machine.address} is not in {subnet} of {machine.zone or machine.site}", ""
            )
    for i, site in enumerate(spec.sites):
        for j, zone in enumerate(site.zones):
            if zone.subnet and site.network and not _is_subnet(zone.subnet, site.network):
                yield SpecViolation(
                    ("sites", i, "zones", j, "subnet"),
                    f"{zone.subnet} is not in {site.network} of {site.name}",
                    "",
                )
        for key, cluster_cidr in (("pods", spec.networks.pods), ("services", spec.networks.services)):
            if site.network and value_checks.cidrs_overlap(site.network, cluster_cidr):
                yield SpecViolation(
                    ("sites", i, "network"),
                    f"{site.network} overlaps the {key} network {cluster_cidr}",
                    "choose another range",
                    (("networks", key),),
                )


def _is_subnet(inner: str, outer: str) -> bool:
    inner_network = ipaddress.ip_network(inner)
    outer_network = ipaddress.ip_network(outer)
    return inner_network.version == outer_network.version and inner_network.subnet_of(outer_network)  # type: ignore[arg-type]


def check_raft_member_placement(spec: Spec) -> Iterator[SpecViolation]:
    """A node runs one etcd member. Voters that are pods may share a node; the design review reports that."""
    pod_counts = Counter((w.group, machine) for w in spec.workloads for machine in w.machines)
    voter_counts = Counter((g.name, machine) for g in spec.raft_groups for machine in g.voters)
    for i, group in enumerate(spec.raft_groups):
        for machine, count in Counter(group.voters).items():
            if count > 1 and (group.engine == "etcd" or count != pod_counts[group.name, machine]):
                j = _find_second_index(group.voters, machine)
                yield SpecViolation(
                    ("raft-groups", i, "voters", j),
                    f"{count} members of the raft group {group.name!r} are on one machine, {machine}",
                    "they would fail together; use separate machines",
                )
    for i, workload in enumerate(spec.workloads):
        repeated_machines = [
            name
            for name, count in Counter(workload.machines).items()
            if count > max(1, voter_counts[workload.group or "", name])
        ]
        if workload.group and repeated_machines:
            j = _find_second_index(workload.machines, repeated_machines[0])
            yield SpecViolation(
                ("workloads", i, "machines", j),
                f"two members of the raft group {workload.group!r} are on one machine, {repeated_machines[0]}",
                "they would fail together; use separate machines",
            )


def _find_second_index(names: Sequence[str], name: str) -> int:
    return names.index(name, names.index(name) + 1)


def check_etcd_timeouts(spec: Spec) -> Iterator[SpecViolation]:
    """etcd rejects an election timeout under five heartbeats or over 50 s (embed/config.go Validate)."""
    for i, group in enumerate(spec.raft_groups):
        if group.engine != "etcd":
            continue
        heartbeat = 0.1 if group.heartbeat is None else group.heartbeat
        election = 1.0 if group.election is None else group.election
        path: KeyPath = ("raft-groups", i, "election" if group.election is not None else "heartbeat")
        related_paths: tuple[KeyPath, ...] = tuple(
            ("raft-groups", i, key) for key in ("engine", "heartbeat", "election")
        )
        if heartbeat <= 0:
            yield SpecViolation(
                ("raft-groups", i, "heartbeat"),
                "the heartbeat interval must be greater than zero",
                "etcd's default is 100ms",
                related_paths,
            )
        elif election < 5 * heartbeat:
            yield SpecViolation(
                path,
                f"election timeout {election:g} s is less than five heartbeats of {heartbeat:g} s",
                "etcd will not start; raise `election` or lower `heartbeat`",
                related_paths,
            )
        elif election > 50:
            yield SpecViolation(
                path,
                f"election timeout {election:g} s exceeds 50 s",
                "etcd will not start; lower `election`",
                related_paths,
            )


def check_replica_machines(spec: Spec) -> Iterator[SpecViolation]:
    """A workload with a profile must list one machine per replica, which locates its local volume."""
    for i, workload in enumerate(spec.workloads):
        if workload.starts and not workload.machines and workload.role != "vault":
            continue  # Its machine may not have been bought yet.
        if is_managed_role(workload.role) and len(workload.machines) != workload.replicas:
            yield SpecViolation(
                ("workloads", i, "replicas" if workload.replicas != 1 else "machines"),
                f"{workload.name} has {format_count(workload.replicas, 'replica')}"
                f" but {format_count(len(workload.machines), 'machine')}",
                "list one machine per replica",
                (("workloads", i, "replicas"), ("workloads", i, "machines")),
            )


def check_dependency_cycles(spec: Spec) -> Iterator[SpecViolation]:
    """Stated dependencies must be acyclic. Inferred ones need not be: running services can call each other."""
    dependencies: dict[str, tuple[str, ...]] = {s.name: s.needs for s in spec.services}
    paths: dict[str, KeyPath] = {s.name: ("services", i, "needs") for i, s in enumerate(spec.services)}
    for path, workload in workload_checks.iter_workloads(spec):
        if workload.needs:
            exempt = {*dict(workload.inferred_from), *workload.optional_needs}
            dependencies[workload.name] = tuple(name for name in workload.needs if name not in exempt)
            paths[workload.name] = (*path, "needs")
    reported_cycles: set[frozenset[str]] = set()
    for start in dependencies:
        cycle = _find_cycle(start, dependencies)
        if cycle and frozenset(cycle) not in reported_cycles:
            reported_cycles.add(frozenset(cycle))
            yield SpecViolation(
                paths[start],
                f"cyclic dependency: {' -> '.join([*cycle, cycle[0]])}",
                "remove one of the `needs` entries",
            )


def _find_cycle(start: str, dependencies: dict[str, tuple[str, ...]]) -> list[str] | None:
    stack: list[tuple[str, list[str]]] = [(start, [start])]
    seen: set[str] = set()
    while stack:
        name, path = stack.pop()
        for dependency in dependencies.get(name, ()):
            if dependency == start:
                return path
            if dependency not in seen:
                seen.add(dependency)
                stack.append((dependency, [*path, dependency]))
    return None


def check_locations_linked(spec: Spec) -> Iterator[SpecViolation]:
    """Every pair of sites or zones with machines needs a link that describes the network between them."""
    site_by_zone = {z.name: s.name for s in spec.sites for z in s.zones}
    known_names = {s.name for s in spec.sites} | set(site_by_zone) | {m.name for m in spec.machines}
    linked_pairs = {frozenset(link.between) for link in spec.links}
    if not all(set(link.between) <= known_names for link in spec.links):
        return  # `check_references` reports the unknown end, which may belong to the missing link.
    sites_with_zones = set(site_by_zone.values())
    places = (m.zone or m.site or "" for m in spec.machines)
    occupied_places = sorted(
        {place for place in places if place in known_names and place not in sites_with_zones}
    )
    related_paths: tuple[KeyPath, ...] = (("links",),)
    if spec.links:
        related_paths = tuple(("links", i, "between") for i in range(len(spec.links)))
    for place_a, place_b in combinations(occupied_places, 2):
        ends_a = (place_a, site_by_zone.get(place_a, place_a))
        ends_b = (place_b, site_by_zone.get(place_b, place_b))
        if not any(frozenset((a, b)) in linked_pairs for a in ends_a for b in ends_b):
            hint = f"add `- {{between: [{place_a}, {place_b}], latency: …}}`"
            yield SpecViolation(("links",), f"no link connects {place_a} and {place_b}", hint, related_paths)


def check_failure_rates(spec: Spec) -> Iterator[SpecViolation]:
    """`repair` and `fails-between` require `fails`, which must lie within `fails-between`."""
    for path, component, _ in _iter_components(spec):
        name = component.name or "this link"
        if component.fails is None:
            for key, value in (("repair", component.repair), ("fails-between", component.fails_between)):
                if value is not None:
                    yield SpecViolation(
                        (*path, key),
                        f"{name} has `{key}` but no failure rate",
                        "set `fails`, for example 0.1/y",
                        ((*path, "fails"),),
                    )
        elif component.fails_between is not None:
            low, high = component.fails_between
            if not low <= component.fails <= high:
                yield SpecViolation(
                    (*path, "fails-between"),
                    f"`fails` of {name} is outside its `fails-between` interval",
                    "write [low, high] with low <= fails <= high",
                    ((*path, "fails"),),
                )


def check_internet_routes(spec: Spec) -> Iterator[SpecViolation]:
    """`internet-via` must name a linked site that reaches the internet directly."""
    gateways = {site.name: site.internet_via for site in spec.sites}
    site_of = {zone.name: site.name for site in spec.sites for zone in site.zones}
    site_of |= {m.name: m.site or site_of.get(m.zone or "", "") for m in spec.machines}
    linked_sites = [{site_of.get(end, end) for end in link.between} for link in spec.links]
    for i, site in enumerate(spec.sites):
        path: KeyPath = ("sites", i, "internet-via")
        gateway = site.internet_via
        if gateways.get(gateway):
            yield SpecViolation(
                path,
                f"{site.name} cannot reach the internet through {gateway}, which itself has `internet-via`",
                "name another site that reaches the internet directly",
            )
        elif gateway in gateways and {site.name, gateway} not in linked_sites:
            yield SpecViolation(
                path,
                f"no link carries the internet traffic of {site.name} to {gateway}",
                f"add a link with `between: [{site.name}, {gateway}]`",
                (("links",),),
            )


def check_users(spec: Spec) -> Iterator[SpecViolation]:
    """Each group of users has a name of its own and some requests. Together they have at most all of them."""
    taken = {name for _, name, _ in _iter_names(spec)}
    for i, group in enumerate(spec.users):
        if group.name in taken:
            yield SpecViolation(
                ("users", i, "name"), f"the name {group.name!r} is already used", "rename the group"
            )
        taken.add(group.name)
        if not group.share:
            hint = "give it a share, or remove the group"
            yield SpecViolation(("users", i, "share"), f"the users {group.name} send no requests", hint)
    if (total := sum(group.share for group in spec.users)) > _MAX_TOTAL_SHARE:
        hint = "give each group a `share`, such as 70% and 30%"
        yield SpecViolation(("users",), f"the shares of the users add up to {total:.0%}", hint)


def _iter_offers(spec: Spec) -> Iterator[tuple[int, OfferSpec]]:
    """Yield the offers that the spec itself holds, each with its index."""
    return ((i, entry) for i, entry in enumerate(spec.offers) if isinstance(entry, OfferSpec))


def check_hosting(spec: Spec) -> Iterator[SpecViolation]:
    """Only hosted sites include traffic. Each offer applies to some site, and has one price there."""
    hosted = [site.name for site in spec.sites if site.place == "hosted"]
    for i, site in enumerate(spec.sites):
        if site.included_traffic is not None and site.place != "hosted":
            yield SpecViolation(
                ("sites", i, "included-traffic"),
                f"{site.name} has `included-traffic`, but is not a hosted site",
                "set `place: hosted`",
                (("sites", i, "place"),),
            )
    offered: set[tuple[str, str]] = set()
    for i, offer in _iter_offers(spec):
        path: KeyPath = ("offers", i, "name")
        for site_name in dict.fromkeys(offer.sites or hosted):
            if (offer.name, site_name) in offered:
                hint = "rename one, or give them different `sites`"
                yield SpecViolation(path, f"{site_name} has two offers called {offer.name!r}", hint)
            offered.add((offer.name, site_name))
        if not offer.sites and not hosted:
            hint = "list its `sites`, or give a site `place: hosted`"
            yield SpecViolation(path, f"no site has the offer {offer.name!r}", hint, (("sites",),))


def check_purchases(spec: Spec) -> Iterator[SpecViolation]:
    """A cloud sells no servers."""
    clouds = [site for site in spec.sites if site.place in ("aws-region", "cloud")]
    places = {place.name for site in clouds for place in (site, *site.zones)}
    bought: list[tuple[str, int, str]] = []
    for i, machine in enumerate(spec.machines):
        if machine.purchase_cost is not None and places & {machine.site, machine.zone}:
            bought.append(("machines", i, machine.name))
    for i, offer in _iter_offers(spec):
        if offer.purchase_cost is not None and places & set(offer.sites):
            bought.append(("offers", i, offer.name))
    for section, i, name in bought:
        message = f"{name} has a `purchase-cost`, but a server in a cloud cannot be bought"
        hint = "remove it, and count any prepayment in `monthly-cost`"
        yield SpecViolation((section, i, "purchase-cost"), message, hint)


RULES: tuple[Callable[[Spec], Iterator[SpecViolation]], ...] = (
    check_unique_names,
    check_unique_disk_names,
    check_references,
    check_machine_locations,
    check_addresses,
    check_raft_member_placement,
    check_etcd_timeouts,
    check_replica_machines,
    check_dependency_cycles,
    check_locations_linked,
    check_internet_routes,
    check_failure_rates,
    check_users,
    check_hosting,
    check_purchases,
    *value_checks.RULES,
    *workload_checks.RULES,
)
