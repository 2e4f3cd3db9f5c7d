"""N+1 redundancy analysis: whether the cluster can reschedule its pods after losing any one failure domain."""

import weakref
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.base.errors import MeshlabError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.scope import NODES, compute_scope
from meshlab.model.components import Machine, is_specified
from meshlab.model.constraints import parse_selector
from meshlab.model.network.reachability import network_classes, path_components
from meshlab.model.scheduling.compiled import Scale
from meshlab.model.scheduling.excepted_pods import ALREADY_PENDING, EXPENDABLE, PINNED, ExceptionRules
from meshlab.model.scheduling.outages import OutageFinder
from meshlab.model.scheduling.placement import Pending, Placement, place, place_on_ready_nodes
from meshlab.model.topology import Topology

DOMAINS = ("node", "host", "zone", "site")
_MACHINE_FIELD_BY_DOMAIN = {"node": "name", "host": "host", "zone": "zone", "site": "site"}
_NO_EXCEPTION = ""
"""The kind that `ExceptionRules` gives to Pending pods that count against survival."""


@dataclass(frozen=True)
class Loss:
    """The steady state after the loss of one failure domain.

    Attributes
    ----------
    moved
        How many pods run again on another node.
    pending
        Pods that no remaining node accepts, including those that were Pending before for lack of capacity.
    pinned, already_pending, expendable
        The exceptions, which do not affect `survives`: pods tied to the lost nodes, such as by a local volume or a
        hostname selector; pods that were Pending before for another reason; and Pending pods of negative priority.
    overloaded
        The resources whose measured use does not fit on the remaining nodes, and the replicas of each chain that
        fails the loss. Only capacity forecasts set it.
    below_minimum, unavailable
        Workloads left with too few pods to serve. The latter adds their dependents, and assumes that nobody deletes the
        StatefulSet pods or detaches the volumes that wait for the lost nodes.
    quorum
        Whether etcd keeps its quorum. If not, the other fields describe the state after etcd is recovered.
    unknown
        Unknown or assumed inputs that the result relies on.
    may_rebind
        Workloads that tolerate the lost node's taints, so that their replacement pods may be bound to it again.
    all_nodes_known
        If false, nodes that the import did not read could hold votes and capacity, so every verdict is unknown.
    disconnected
        The workers that cannot reach the control plane even before the loss. They fail both verdicts.
    """

    domain: str
    name: str
    machines: tuple[str, ...]
    moved: int
    pending: tuple[Pending, ...]
    pinned: tuple[Pending, ...]
    unavailable: tuple[str, ...]
    quorum: bool
    unknown: tuple[str, ...]
    may_rebind: tuple[str, ...] = ()
    below_minimum: tuple[str, ...] = ()
    all_nodes_known: bool = True
    already_pending: tuple[Pending, ...] = ()
    expendable: tuple[Pending, ...] = ()
    overloaded: tuple[str, ...] = ()
    disconnected: tuple[str, ...] = ()

    @property
    def survives(self) -> bool | None:
        """Whether etcd keeps its quorum and every pod that can move runs again; None if that is unknown."""
        if not self.all_nodes_known:
            return None
        if self.pending or self.overloaded or self.disconnected or not self.quorum:
            return False
        return None if self.unknown or self.may_rebind else True

    @property
    def has_capacity(self) -> bool | None:
        """Like `survives`, but ignoring quorum and the surplus replicas that placement rules alone keep Pending."""
        lacks_capacity = any(
            pods.insufficient or pods.workload in self.below_minimum for pods in self.pending
        )
        if (lacks_capacity or self.overloaded or self.disconnected) and self.all_nodes_known:
            return False
        return None if self.unknown else True

    @property
    def reason(self) -> str:
        """A summary of what does not recover; empty if everything does."""
        parts = [] if self.quorum else ["etcd loses quorum, so no pod is rescheduled"]
        for label, items in (
            ("cannot reach the control plane", self.disconnected),
            ("Pending", self.pending),
            ("insufficient", self.overloaded),
            ("cannot move", self.pinned),
            ("already Pending", self.already_pending),
            ("expendable", self.expendable),
            ("unavailable", self.unavailable),
            ("unknown", self.unknown),
            ("may be bound to a lost node again", self.may_rebind),
        ):
            if items:
                parts.append(f"{label}: {first_few(items)}")
        return "; ".join(parts)

    def to_dict(self) -> dict[str, Any]:
        """Return the row as JSON data."""
        data = {key: list(value) if isinstance(value, tuple) else value for key, value in vars(self).items()}
        for key in ("pending", "pinned", "already_pending", "expendable"):
            data[key] = [vars(pods) | {"causes": dict(pods.causes)} for pods in data[key]]
        return data | {"survives": self.survives, "has_capacity": self.has_capacity, "reason": self.reason}


# Keyed by identity, because hashing a large topology is slow.
_TABLE_CACHE: dict[int, tuple[Loss, ...]] = {}


def first_few(items: Sequence[object], limit: int = 3) -> str:
    """Join the first items and count the rest."""
    return join_truncated(map(str, items), limit)


def list_worker_sites(topology: Topology) -> tuple[str, ...]:
    """Return the sites whose nodes accept ordinary pods."""
    machines = topology.machines if topology.settings.allow_scheduling else topology.workers
    return tuple(dict.fromkeys(machine.site for machine in machines))


def _list_shared_machines(topology: Topology) -> list[Machine]:
    """Return the machines that no chain has. A chain that starts later can reserve its machines by node affinity."""
    reserved: set[str] = set()
    for chain in (workload for workload in topology.workloads if workload.is_blockchain):
        reserved.update(chain.machines)
        for selector in chain.node_affinity:
            for key, operator, values in parse_selector(selector):
                if (key, operator) == ("metadata.name", "In"):
                    reserved.update(values)
    return [machine for machine in topology.machines if machine.name not in reserved]


def _list_shared_sites(topology: Topology) -> set[str]:
    """Return the sites with a node that accepts ordinary pods, and that no chain has."""
    machines = _list_shared_machines(topology)
    return {m.site for m in machines if m.role == "worker" or topology.settings.allow_scheduling}


def find_only_zone(topology: Topology) -> str:
    """Return the zone of all nodes in the sites that have workers; empty unless they share one. Chains do not count."""
    sites = _list_shared_sites(topology)
    zones = {m.zone for m in _list_shared_machines(topology) if m.site in sites or not sites}
    return zones.pop() if len(zones) == 1 else ""


def group_by_domain(topology: Topology, domains: Sequence[str]) -> dict[tuple[str, str], list[str]]:
    """Return the machines of each failure domain, by its kind and name.

    If other kinds of domain are present too, two are left out, because their pods would have nowhere to move or there
    are none to move: a site that has all of the workers or none, and the zone that `find_only_zone` returns.

    The machines of chains make no zone or site count. Otherwise, one replica in a second site would be expected to
    hold every pod of the first. The table of losses says whether a chain survives the loss of a site.
    """
    members: dict[tuple[str, str], list[str]] = defaultdict(list)
    for domain in [domains] if isinstance(domains, str) else dict.fromkeys(domains):
        if domain not in _MACHINE_FIELD_BY_DOMAIN:
            raise MeshlabError(
                f"unknown failure domain {domain!r}; choose from {', '.join(_MACHINE_FIELD_BY_DOMAIN)}"
            )
        for machine in topology.machines:
            if name := getattr(machine, _MACHINE_FIELD_BY_DOMAIN[domain]):
                members[domain, name].append(machine.name)
    if any(domain != "site" for domain, _ in members):
        worker_sites = _list_shared_sites(topology)
        for site in {machine.site for machine in topology.machines}:
            if site not in worker_sites or len(worker_sites) == 1:
                members.pop(("site", site), None)
    if any(domain != "zone" for domain, _ in members):
        zones = {machine.zone for machine in _list_shared_machines(topology)} - {find_only_zone(topology)}
        for zone in {machine.zone for machine in topology.machines} - zones:
            members.pop(("zone", zone), None)
    return dict(members)


def iter_losses(topology: Topology, domains: Sequence[str] = DOMAINS, scale: Scale = 1.0) -> Iterator[Loss]:
    """Lose each failure domain in turn and reschedule its pods. Yield one row at a time.

    Parameters
    ----------
    topology
        The cluster. Pods that do not fit on their stated machine are rescheduled first. NotReady nodes count as
        lost in every row.
    domains
        Any of ``node``, ``host``, ``zone`` and ``site``.
    scale
        A factor for all CPU and memory requests, or factors by ``(workload, resource)``.

    Raises
    ------
    MeshlabError
        A domain or factor is invalid.

    Notes
    -----
    Pods are queued by priority, then the most constrained and largest first. A real cluster queues pods of equal
    priority as they arrive, so a nearly full one can pack them differently.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> loss = list(iter_losses(reference()))[3]
    >>> loss.name, loss.pending, loss.unavailable
    ('worker-1', (), ('solana',))
    """
    is_default_table = tuple(domains) == DOMAINS and scale == 1.0
    if is_default_table and id(topology) in _TABLE_CACHE:
        yield from _TABLE_CACHE[id(topology)]
        return
    losses = []
    for loss in _compute_losses(topology, domains, scale):
        losses.append(loss)
        yield loss
    if is_default_table:
        _TABLE_CACHE[id(topology)] = tuple(losses)
        weakref.finalize(topology, _TABLE_CACHE.pop, id(topology), None)


def _compute_losses(topology: Topology, domains: Sequence[str], scale: Scale) -> Iterator[Loss]:
    members = group_by_domain(topology, domains)
    initial_placement = place_on_ready_nodes(topology, scale, reschedule=True)
    # Pods wait on NotReady nodes as they would on any other lost node.
    stated_placement = place(topology, scale, reschedule=True) if topology.not_ready else initial_placement
    outages = OutageFinder(topology, stated_placement.nodes)
    workloads = {workload.name for workload in topology.all_workloads}
    unknown_hosts = tuple(f"host of {m.name}" for m in topology.machines if not is_specified(m, "host"))
    initially_pending = {pods.workload for pods in initial_placement.pending}
    already_down = _find_workloads_below_minimum(topology, initial_placement, initially_pending)
    all_nodes_known = not compute_scope(topology).reasons(NODES)
    rules = ExceptionRules.from_placement(topology, initial_placement)
    initial_pods = rules.classify_initial(initial_placement.pending, already_down)
    disconnected = _list_disconnected_workers(topology)
    placements = initial_placement.iter_after_losses(members.values())
    for ((domain, name), machines), placement in zip(members.items(), placements, strict=True):
        failed_machines = {*machines, *topology.not_ready}
        affected_workloads = {name for machine in machines for name in initial_placement.pods_on(machine)}
        affected_workloads |= {move.workload for move in placement.moves}
        failed_etcd_groups = _find_etcd_without_quorum(topology, failed_machines)
        below_minimum = already_down | _find_workloads_below_minimum(topology, placement, affected_workloads)
        unavailable_names = outages.find_unavailable(
            failed_machines, placement.running, affected_workloads | initially_pending, failed_etcd_groups
        )
        newly_pending = placement.pending[len(initial_placement.pending) :]
        pods = initial_pods + rules.classify(newly_pending, failed_machines)
        yield Loss(
            domain,
            name,
            tuple(machines),
            moved=sum(bool(move.target) for move in placement.moves),
            pending=_select_kind(pods, _NO_EXCEPTION),
            pinned=_select_kind(pods, PINNED),
            unavailable=tuple(sorted(unavailable_names & workloads)),
            below_minimum=tuple(sorted(below_minimum & workloads)),
            quorum=not failed_etcd_groups,
            unknown=placement.unknown + (unknown_hosts if domain == "host" else ()),
            may_rebind=placement.may_rebind,
            all_nodes_known=all_nodes_known,
            already_pending=_select_kind(pods, ALREADY_PENDING),
            expendable=_select_kind(pods, EXPENDABLE),
            disconnected=disconnected,
        )


def _find_etcd_without_quorum(topology: Topology, failed_machines: set[str]) -> set[str]:
    names = set()
    for group in topology.raft_groups:
        live_voters = sum(voter not in failed_machines for voter in group.voters)
        if group.engine == "etcd" and live_voters < group.quorum:
            names.add(group.name)
    return names


def _list_disconnected_workers(topology: Topology) -> tuple[str, ...]:
    """Return the workers that have no path to any control-plane node, although nothing has failed."""
    control_plane = topology.control_plane
    if not control_plane:
        return ()
    disconnected = []
    for workers in network_classes(topology, topology.workers):
        representative = workers[0].name  # The machines of a class have the same network paths.
        if all(path_components(topology, representative, node.name) is None for node in control_plane):
            disconnected += [worker.name for worker in workers]
    return tuple(disconnected)


def _select_kind(classified_pods: list[tuple[str, Pending]], wanted_kind: str) -> tuple[Pending, ...]:
    return tuple(pods for kind, pods in classified_pods if kind == wanted_kind)


def _find_workloads_below_minimum(topology: Topology, placement: Placement, names: set[str]) -> set[str]:
    """Return the workloads among `names` that cannot serve, and their Raft groups."""
    affected = set()
    for workload in map(topology.workload, names):
        if placement.running(workload.name) < topology.pods_needed(workload):
            affected.add(workload.name)
            if workload.group:
                affected.add(workload.group)
    return affected
