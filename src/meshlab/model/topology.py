"""The structure of a cluster: its components, with lookups and a networkx graph of their relations.

A component is "stated" if the spec, the cluster's YAML description, lists it. The KMS and the image registry can also
be "implied": the cluster depends on them although the spec does not list them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, fields, replace
from difflib import get_close_matches
from functools import cached_property
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import MeshlabError
from meshlab.model.components import (
    Application,
    Component,
    ControlPlane,
    Discovery,
    DrawnEdge,
    Firewall,
    Host,
    Kms,
    Link,
    LoadBalancer,
    Machine,
    MachineGroup,
    Networks,
    Orchestrator,
    Overlay,
    RaftGroup,
    Registry,
    Service,
    Site,
    Tables,
    Uplink,
    Versions,
    Workload,
    Zone,
)
from meshlab.model.components.services import Backups
from meshlab.model.components.settings import AcceptedRisk, DemandStep, Monitoring, UserGroup
from meshlab.model.inputs import Inputs
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.platform import Platform
from meshlab.model.platform.profiles import PlatformProfile

if TYPE_CHECKING:
    import networkx as nx


# The field that lists each component's machines. Removing the last of them also removes the component.
_MEMBER_FIELDS = {
    RaftGroup: "voters",
    Service: "members",
    Workload: "machines",
    LoadBalancer: "targets",
    MachineGroup: "machines",
    Firewall: "machines",
}


class UnknownComponent(MeshlabError):
    """The topology has no component with this name. The message suggests the closest match."""

    def __init__(self, name: str, known: Iterable[str], noun: str = "component") -> None:
        known_names = list(known)
        close_matches = get_close_matches(str(name), known_names, n=1)
        if close_matches:
            hint = f"did you mean {close_matches[0]!r}?"
        elif 0 < len(known_names) <= 20:  # A longer list would bury the message.
            hint = f"available: {', '.join(known_names)}"
        else:
            hint = ""
        super().__init__(f"unknown {noun} {name!r}" + (f"; {hint}" if hint else ""))
        self.name = name


@dataclass(frozen=True)
class Topology:
    """An immutable cluster model. Methods that change it return a new topology.

    `drawn` holds the arrows of the diagram that the topology was imported from, if any.

    `left_out` lists what an import skipped, with file and line.

    `candidates` holds the candidate sites that have no machine, with their zones, uplinks and links. They can be looked
    up by name, but are not among `components`, so no analysis sees them. They move there with their first machine, and
    back with their last.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> cluster = reference()
    >>> len(cluster.machines), cluster.raft_group("etcd").quorum
    (6, 2)
    >>> [machine.name for machine in cluster.without("us-east-1a").machines]
    ['master-2', 'master-3', 'worker-1', 'worker-2', 'worker-3']
    """

    name: str
    components: tuple[Component, ...]
    drawn: tuple[DrawnEdge, ...] = ()
    versions: Versions = Versions()
    networks: Networks = Networks()
    settings: ControlPlane = ControlPlane()
    left_out: tuple[str, ...] = ()
    origin: str = ""
    """Where the topology came from, usually a file name."""
    tables: Tables = Tables()
    inputs: Inputs = field(default=Inputs(), repr=False)
    profiles: tuple[PlatformProfile, ...] = ()
    """The user's own platform profiles, and the bundled ones that the user has changed."""
    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()
    """The Talos options of all machines; see `meshlab.model.spec.talos_options`."""
    demand: tuple[DemandStep, ...] = ()
    accepted_risks: tuple[AcceptedRisk, ...] = field(default=(), kw_only=True)
    monitoring: Monitoring | None = field(default=None, kw_only=True)
    backups: Backups | None = field(default=None, kw_only=True)
    users: tuple[UserGroup, ...] = field(default=(), kw_only=True)
    candidates: tuple[Component, ...] = field(default=(), kw_only=True)
    _by_name: dict[str, Component] = field(init=False, repr=False, compare=False, default_factory=dict)

    def __post_init__(self) -> None:
        stated = (*self.components, *self.candidates)
        self._by_name.update({component.name: component for component in stated})
        if len(self._by_name) != len(stated):
            raise ValueError("two components of a topology have the same name")
        unused = _find_unused_candidates(stated)
        if unused or self.candidates:
            object.__setattr__(self, "components", self._collect(c for c in stated if c.name not in unused))
            object.__setattr__(self, "candidates", self._collect(c for c in stated if c.name in unused))

    def __hash__(self) -> int:
        """Hash the names only, because a `Cluster` equals any topology with the same spec."""
        return hash((self.name, frozenset(self._by_name)))

    def __getitem__(self, name: str) -> Component:
        try:
            return self._by_name[name]
        except KeyError, TypeError:
            if isinstance(name, Component):
                return self[name.name]
            if implied := next((provider for provider in self.providers if provider.name == name), None):
                return implied
            raise UnknownComponent(name, self._by_name) from None

    def __contains__(self, name: object) -> bool:
        if isinstance(name, Component):
            return name.name in self._by_name
        return isinstance(name, str) and name in self._by_name

    def __iter__(self) -> Iterator[Component]:
        return iter(self.components)

    def _collect[C: Component](self, components: Iterable[C]) -> tuple[C, ...]:
        """Return components as a tuple. A `Cluster` returns one that displays as a table."""
        return tuple(components)

    def get_components[C: Component](self, cls: type[C]) -> tuple[C, ...]:
        """Return the components of one kind, in spec order. Applications are a kind of their own."""
        if cls not in self._components_by_class:
            instances = [component for component in self.components if isinstance(component, cls)]
            if cls is Workload:
                instances = [instance for instance in instances if not isinstance(instance, Application)]
            self._components_by_class[cls] = tuple(instances)
        return self._collect(self._components_by_class[cls])

    @cached_property
    def _components_by_class(self) -> dict[type, tuple[Any, ...]]:
        """The results of `get_components`, which rules call once for each machine."""
        return {}

    @cached_property
    def hosts(self) -> tuple[Host, ...]:
        """The hypervisors."""
        return self.get_components(Host)

    @cached_property
    def sites(self) -> tuple[Site, ...]:
        return self.get_components(Site)

    @cached_property
    def aws_region(self) -> str:
        """The region of the first AWS site, or an empty string."""
        return next((s.region for s in self.sites if s.place == "aws-region" and s.region), "")

    @cached_property
    def zones(self) -> tuple[Zone, ...]:
        return self.get_components(Zone)

    @cached_property
    def machines(self) -> tuple[Machine, ...]:
        return self.get_components(Machine)

    @cached_property
    def control_plane(self) -> tuple[Machine, ...]:
        return self._collect(machine for machine in self.machines if machine.role == "control-plane")

    @cached_property
    def workers(self) -> tuple[Machine, ...]:
        return self._collect(machine for machine in self.machines if machine.role == "worker")

    @cached_property
    def not_ready(self) -> tuple[str, ...]:
        """The names of the machines that were NotReady when the cluster was read."""
        return tuple(machine.name for machine in self.machines if machine.not_ready)

    @cached_property
    def links(self) -> tuple[Link, ...]:
        return self.get_components(Link)

    @cached_property
    def raft_groups(self) -> tuple[RaftGroup, ...]:
        return self.get_components(RaftGroup)

    @cached_property
    def services(self) -> tuple[Service, ...]:
        return self.get_components(Service)

    @cached_property
    def service_names(self) -> tuple[str, ...]:
        """The services that results cover, in order.

        These are Raft groups, API servers and endpoints, blockchains, mesh, management, and ordinary workloads except
        for Jobs and those scaled to zero. A future blockchain node counts once it has a machine.
        """
        etcd_groups = [group.name for group in self.raft_groups if group.engine == "etcd"]
        vault_groups = [group.name for group in self.raft_groups if group.engine != "etcd"]
        names_by_role = {
            role: [service.name for service in self.services if service.role == role]
            for role in ("api", "mesh", "management")
        }
        endpoints = [endpoint.name for endpoint in self.get_components(LoadBalancer) if endpoint.targets]
        chains = [
            workload.name
            for workload in self.workloads
            if workload.is_blockchain and (workload.machines or not workload.starts)
        ]
        applications = [
            workload.name
            for workload in self.applications
            if workload.controller == "daemonset" or (workload.replicas and workload.controller != "job")
        ]
        return (
            *etcd_groups,
            *names_by_role["api"],
            *endpoints,
            *vault_groups,
            *chains,
            *names_by_role["mesh"],
            *names_by_role["management"],
            *applications,
        )

    @cached_property
    def workloads(self) -> tuple[Workload, ...]:
        """Vault and the blockchain nodes. Provisioning deploys only these."""
        return self._collect(workload for workload in self.all_workloads if workload.is_managed)

    @cached_property
    def applications(self) -> tuple[Workload, ...]:
        """The ordinary workloads, which are analysed but not deployed."""
        return self._collect(workload for workload in self.all_workloads if not workload.is_managed)

    @cached_property
    def all_workloads(self) -> tuple[Workload, ...]:
        """Every workload, with or without a profile."""
        return self._collect(component for component in self.components if isinstance(component, Workload))

    @cached_property
    def overlay(self) -> Overlay | None:
        return next(iter(self.get_components(Overlay)), None)

    @cached_property
    def discovery(self) -> Discovery | None:
        return next(iter(self.get_components(Discovery)), None)

    @cached_property
    def orchestrator(self) -> Orchestrator | None:
        return next(iter(self.get_components(Orchestrator)), None)

    @cached_property
    def kms(self) -> Kms | None:
        """The stated KMS, or the one that ``seal: awskms`` implies."""
        is_implied = any(workload.seal == "awskms" for workload in self.workloads)
        implied = Kms(name=self._find_unused_name("kms")) if is_implied else None
        return next(iter(self.get_components(Kms)), implied)

    @cached_property
    def registry(self) -> Registry:
        """The stated image registry, or the one that every cluster implies."""
        return next(iter(self.get_components(Registry)), Registry(name=self._find_unused_name("registry")))

    @property
    def providers(self) -> tuple[Kms | Registry, ...]:
        """KMS and the registry. An implied one can be looked up and can fail, but is not among `components`."""
        return self._collect((self.kms, self.registry) if self.kms else (self.registry,))

    def _find_unused_name(self, name: str) -> str:
        return self._find_unused_name(f"external-{name}") if name in self else name

    def machine(self, name: str) -> Machine:
        return self._get_typed(name, Machine)

    def raft_group(self, name: str) -> RaftGroup:
        return self._get_typed(name, RaftGroup)

    def workload(self, name: str) -> Workload:
        return self._get_typed(name, Workload)

    @cached_property
    def platform(self) -> Platform:
        """The quorums, leaders, storage and dependencies that the platform profiles imply."""
        schedulable = self.workers
        if self.settings.allow_scheduling or not self.workers:
            schedulable = self.machines
        return Platform(
            self.all_workloads, schedulable, self.machines, self.profiles, find_files_folder(self.origin)
        )

    def pods_needed(self, workload: Workload) -> int:
        """Return how many pods a workload needs to serve: `min_ready`, or the quorum of its software.

        If other workloads provide the same service, their pods are taken to be ready.
        """
        quorum = self.raft_group(workload.group).quorum if workload.group in self else 0
        group = self.platform.get_group(workload)
        other_pods = group.replicas - max(workload.replicas, len(workload.machines))
        return max(group.min_ready - other_pods, min(quorum, workload.replicas))

    def dependencies_of(self, workload: Workload) -> tuple[str, ...]:
        """Return what a workload needs in order to serve: its `needs`, its storage daemons and cluster DNS.

        Its `optional_needs` are left out. Inferred dependencies can form cycles. The workloads of a chain's Service
        have one state, so each needs what any of them does.
        """
        if workload.is_blockchain:
            members = self.platform.get_service(workload).workloads
            return tuple(dict.fromkeys(name for member in members for name in self._list_needs(member)))
        return self._list_needs(workload)

    def _list_needs(self, workload: Workload) -> tuple[str, ...]:
        names = dict.fromkeys((*workload.needs, *self.platform.list_implied_dependencies(workload)))
        return tuple(name for name in names if name not in workload.optional_needs)

    def admission_webhooks_of(self, workload: Workload) -> tuple[str, ...]:
        """Return the workloads that must have a ready pod before a pod of this one can be created."""
        return self.platform.list_webhook_servers(workload)

    def _get_typed[C: Component](self, name: str, cls: type[C]) -> C:
        if isinstance(name, str) and isinstance(found := self._by_name.get(name), cls):
            return found
        if name not in self:
            raise UnknownComponent(name, (candidate.name for candidate in self.get_components(cls)))
        component = self[name]
        if not isinstance(component, cls):
            raise MeshlabError(f"{name!r} is a {component.kind}, not a {cls.kind}")
        return component

    def machines_in(self, place: str) -> tuple[Machine, ...]:
        """Return the machines in a site, zone, host or group. A machine name returns that machine."""
        component = self[place]
        if isinstance(component, MachineGroup):
            return self._collect(self.machine(name) for name in component.machines)
        return self._collect(self._machines_by_place.get(component.name, ()))

    @cached_property
    def _machines_by_place(self) -> dict[str, list[Machine]]:
        by_place: dict[str, list[Machine]] = {}
        for machine in self.machines:
            for place in {machine.name, machine.host, machine.zone, machine.site}:
                by_place.setdefault(place, []).append(machine)
        return by_place

    def link_between(self, a: str, b: str) -> Link | None:
        """Return the most specific link between two machines, zones or sites, or None."""
        if (a, b) not in self._link_cache:
            self._link_cache[a, b] = self._most_specific_link(a, b)
        return self._link_cache[a, b]

    @cached_property
    def _link_cache(self) -> dict[tuple[str, str], Link | None]:
        return {}

    def _most_specific_link(self, a: str, b: str) -> Link | None:
        for place_a in self._list_enclosing_places(a):
            for place_b in self._list_enclosing_places(b):
                # The link within a zone or site does not connect that place to something inside it.
                if place_a == place_b and a != b and place_a in (a, b):
                    continue
                link = self._link_index.get(frozenset((place_a, place_b)))
                if link:
                    return link
        return None

    @cached_property
    def _link_index(self) -> dict[frozenset[str], Link]:
        return {frozenset((link.a, link.b)): link for link in self.links}

    def _list_enclosing_places(self, name: str) -> list[str]:
        component = self[name]
        if isinstance(component, Machine):
            return [name, component.zone, component.site] if component.zone else [name, component.site]
        if isinstance(component, Zone):
            return [name, component.site]
        return [name]

    def without(self, *names: str) -> Topology:
        """Return a copy without the named components and everything inside them.

        Raises
        ------
        UnknownComponent
            A name is not in the topology.
        """
        removed_names = {self[name].name for name in names}
        stated = (*self.components, *self.candidates)
        removed_names |= {c.name for c in stated if isinstance(c, Zone | Uplink) and c.site in removed_names}
        removed_names |= {m.name for m in self.machines if {m.host, m.zone, m.site} & removed_names}
        removed_names |= {c.name for c in stated if isinstance(c, Link) and {c.a, c.b} & removed_names}
        remaining_components: list[Component] = []
        for component in stated:
            if component.name in removed_names:
                continue
            member_field = _MEMBER_FIELDS.get(type(component))
            members = getattr(component, member_field) if member_field else ()
            if isinstance(component, Application):
                if _loses_all_local_data(component, removed_names):
                    removed_names.add(component.name)
                    continue
                component = _without_machines(component, removed_names)
            elif isinstance(component, Site) and component.internet_via in removed_names:
                component = replace(component, internet_via="")
            elif members:
                remaining_members = tuple(m for m in members if m not in removed_names)
                if not remaining_members:
                    removed_names.add(component.name)
                    continue
                if remaining_members != members:
                    component = replace(component, **{member_field: remaining_members})  # type: ignore[arg-type]
            remaining_components.append(component)
        drawn_edges = tuple(edge for edge in self.drawn if not {edge.source, edge.target} & removed_names)
        return replace(self, components=tuple(remaining_components), candidates=(), drawn=drawn_edges)

    def keep_versions(self, running: Versions) -> Topology:
        """Return a copy with the `running` versions of Talos and Kubernetes, where the spec states none."""
        return replace(self, versions=self.versions.keep(running)) if self.versions.unstated else self

    def with_component(self, component: Component) -> Topology:
        """Return a copy with the component added, replacing any of the same name."""
        components = [
            c if c.name != component.name else component for c in (*self.components, *self.candidates)
        ]
        if component.name not in self:
            components.append(component)
        return replace(self, components=tuple(components), candidates=())

    @cached_property
    def graph(self) -> nx.MultiDiGraph[str]:
        """The relations as a networkx graph: nodes carry ``component``, edges carry ``relation``.

        Relations: ``in`` (a zone in its site, a machine in its place), ``link`` (both directions),
        ``member-of``, ``runs-on``, ``needs``, ``manages``, ``joins`` (overlay), ``introduces`` (discovery),
        ``leads-to`` (load balancer), ``unseals`` (KMS), ``supplies`` (registry).
        """
        import networkx as nx

        graph: nx.MultiDiGraph[str] = nx.MultiDiGraph(name=self.name)
        for component in self.components:
            graph.add_node(component.name, component=component, kind=component.kind)
        for source, relation, target in self._iter_relations():
            if source in graph and target in graph:
                graph.add_edge(source, target, key=relation, relation=relation)
        return graph

    def _iter_relations(self) -> Iterator[tuple[str, str, str]]:
        for component in self.components:
            match component:
                case Site():
                    yield component.name, "needs", component.internet_via
                case Zone() | Uplink():
                    yield component.name, "in", component.site
                case Machine():
                    yield component.name, "in", component.place
                    yield component.name, "runs-on", component.host
                case Link():
                    yield component.a, "link", component.b
                    yield component.b, "link", component.a
                case RaftGroup():
                    yield from ((voter, "member-of", component.name) for voter in component.voters)
                case Service():
                    yield from ((component.name, "runs-on", member) for member in component.members)
                    yield from ((component.name, "needs", need) for need in component.needs)
                case LoadBalancer():
                    yield from ((component.name, "leads-to", machine) for machine in component.targets)
                case Workload():
                    yield from ((component.name, "runs-on", machine) for machine in component.machines)
                    yield from ((component.name, "needs", need) for need in self.dependencies_of(component))
                    if component.group:
                        yield component.name, "needs", component.group
                case Overlay():
                    yield from ((component.name, "joins", machine.name) for machine in self.machines)
                    if component.discovery:
                        yield component.discovery, "introduces", component.name
                case Orchestrator():
                    yield from ((component.name, "manages", machine.name) for machine in self.machines)
                case Kms():
                    sealed = (workload for workload in self.workloads if workload.seal == "awskms")
                    yield from ((component.name, "unseals", workload.name) for workload in sealed)
                case Registry():
                    yield from ((component.name, "supplies", machine.name) for machine in self.machines)
                case MachineGroup():
                    yield from ((machine, "member-of", component.name) for machine in component.machines)
                case Firewall():
                    yield from ((component.name, "guards", machine) for machine in component.machines)


def _find_unused_candidates(components: tuple[Component, ...]) -> set[str]:
    """Return the names of the candidate sites that nothing uses, and of their zones, uplinks and links."""
    sites = [component for component in components if isinstance(component, Site)]
    unused = {site.name for site in sites if site.candidate}
    if not unused:
        return unused
    unused -= {component.site for component in components if isinstance(component, Machine)}
    unused -= {site.internet_via for site in sites if site.name not in unused}
    unused |= {c.name for c in components if isinstance(c, Zone | Uplink) and c.site in unused}
    return unused | {c.name for c in components if isinstance(c, Link) and {c.a, c.b} & unused}


def get_stated_components[C: Component](topology: Topology, cls: type[C]) -> tuple[C, ...]:
    """Return the components of one kind, followed by those of unused candidate sites."""
    return (*topology.get_components(cls), *(c for c in topology.candidates if isinstance(c, cls)))


def _loses_all_local_data(application: Application, removed: set[str]) -> bool:
    if application.controller == "daemonset" or not application.machines:
        return False
    has_local_data = any(claim.type == "local" for claim in application.claims)
    return has_local_data and removed.issuperset(application.machines)


def _without_machines(workload: Workload, removed: set[str]) -> Workload:
    """Return the workload with the pods of removed machines left to the scheduler."""
    if removed.isdisjoint(workload.machines):
        return workload
    if workload.leader in removed:
        workload = replace(workload, leader="")
    pods = workload.bound
    remaining = tuple(machine for machine in pods if machine and machine not in removed)
    if workload.controller in ("daemonset", "static"):
        return replace(workload, machines=remaining, replicas=len(remaining), unscheduled=0)
    return replace(
        workload,
        machines=remaining,
        replicas=len(pods),
        unscheduled=len(pods) - len(remaining) if remaining else 0,
    )


def get_component_fields(component: Component) -> dict[str, Any]:
    """Return a component's field values by name, for exports and tables."""
    return {f.name: getattr(component, f.name) for f in fields(component) if f.compare}
