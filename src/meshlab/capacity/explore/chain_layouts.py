"""Generate the candidate designs of one blockchain Service, for every search that varies it.

A "layout" says on which servers a chain's replicas run, with which clients, and behind which proxy. A "step" changes
one of these. Every candidate is some steps away from today's layout.

A Service can have several workloads, its members, which run different clients. A replica (`NewReplica`) names its
member and its machine. If it `is_bought`, it runs on a new copy of that machine.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date
from functools import cached_property
from itertools import product

from meshlab.capacity.cost.line import GIB
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_placement import (
    add_server,
    is_idle,
    with_machines,
    without_vacated_workers,
)
from meshlab.capacity.explore.chain_servers import ServerCatalogue, is_paid_monthly, list_spare_workers
from meshlab.capacity.explore.upgrades import apply_upgrades, plan_upgrades
from meshlab.capacity.explore.worker_change import NewReplica
from meshlab.capacity.explore.workers import remove_workers
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.exhaustion import iter_present_shortages
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.model import InputError, Machine, Topology, Workload
from meshlab.model.chains.files import require_deployable
from meshlab.model.chains.load import build_chain_load
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.request_settings import get_caller_settings, get_replica_settings
from meshlab.model.chains.serving import list_members
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.components.workload import Proxy
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.image_names import OPEN_TAG, is_open_release
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import list_deployable_clients
from meshlab.model.profiles.deployment import ChainClient
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.tables.fork_readiness import assess_image
from meshlab.model.tables.forks import find_latest_release, load_forks

_PROXY_RETRIES = 1
_PROXY_WAITING_REQUESTS = 60
"""At 80 % load, about one request in a million finds this many waiting before it."""
_PROXY_TIMEOUT_SHARE = 0.25
"""A replica with its most requests in flight still answers the mean one in this share of the timeout."""


@dataclass(frozen=True)
class Layout:
    """The replicas and the proxy of the Service whose main workload is `chain`. A replica names its workload."""

    chain: str
    replicas: tuple[NewReplica, ...]
    proxy: Proxy | None = None

    @cached_property
    def kind(self) -> frozenset[object]:
        """What is equal in layouts that differ only in the names and the order of their servers."""
        return frozenset((self.proxy, *Counter(map(_get_replica_kind, self.replicas)).items()))

    @property
    def sites(self) -> frozenset[str]:
        return frozenset(replica.machine.site for replica in self.replicas)


def _get_replica_kind(replica: NewReplica) -> tuple[object, ...]:
    machine = replica.machine
    size = (machine.cores, machine.memory, machine.network_rate, machine.monthly_cost, machine.offer)
    return replica.workload, replica.is_bought, machine.place, machine.host, machine.reliability, size


def list_variable_chains(topology: Topology, day: date) -> list[str]:
    """Return the main workload of each Service that meshlab deploys, and that runs on `day`."""
    planned = resolve(topology, day).planned
    mains = (service.main for service in topology.platform.chain_services if topology.workloads)
    return [w.name for w in mains if w.is_designed_chain and w.machines and w not in planned]


class ChainOptions:
    """What can be changed about one chain of the demand's design. `last_day` is the horizon in days.

    Attributes
    ----------
    today
        The chain's current layout.
    members
        The workloads that a replica can belong to, by name. The last may be a new one, with other clients.
    servers
        Each server for a further replica, with each workload that it can run, and the USD per month that it adds.
    """

    def __init__(
        self,
        demand: ClusterDemand,
        chain: str,
        last_day: int,
        sampler: PriceSampler,
        *,
        allows_open_release: bool = False,
    ) -> None:
        topology = demand.design
        service = topology.platform.get_service(topology.workload(chain))
        members = list_members(topology, service.main, demand.day)
        self._existing = tuple(member.name for member in members)
        new_member = find_other_clients(topology, members, allows_open_release=allows_open_release)
        self.members = {member.name: member for member in members}
        if new_member:
            self.members[new_member.name] = new_member
        replicas = []
        for member in members:
            replicas += [
                NewReplica(member.name, topology.machine(name), is_bought=False) for name in member.machines
            ]
        self.today = Layout(chain, tuple(replicas), get_caller_settings(service).proxy)
        shared = {name for w in topology.workloads if w.name not in self._existing for name in w.machines}
        self._dedicated = [r.machine for r in self.today.replicas if r.machine.name not in shared]
        """Today's servers that run no other workload."""
        self._min_replicas = service.needed
        self._proxies = (self.today.proxy, _suggest_proxy(topology, service.main, self.today.proxy))
        """The owner's proxy is never removed, because the scores do not show what it does in a spike."""
        self._required = _list_named_elsewhere(topology, self._existing[1:])
        """The members, other than the main one, that have to keep a replica."""
        deployable = [w for w in self.members.values() if w is new_member or is_deployable(topology, w)]
        self._growing = [member.name for member in deployable or members]
        """The members that may get further replicas."""
        self.servers = self._list_servers(demand, last_day, sampler)

    def _list_servers(
        self, demand: ClusterDemand, last_day: int, sampler: PriceSampler
    ) -> dict[NewReplica, float]:
        servers: dict[NewReplica, float] = {}
        for name in self._growing:
            design = demand.design
            main = design.workload(self.today.chain)
            workload = self.members[name]
            if name not in design:  # It has no replica yet, so it stands in for the main workload.
                workload = replace(workload, name=main.name, machines=main.machines, replicas=main.replicas)
                design = design.with_component(workload)
            catalogue = ServerCatalogue(demand, design, last_day, sampler, for_search=True)
            for server, usd in catalogue.list_priced(workload).items():
                servers[server._replace(workload=name)] = usd
        return servers

    def list_steps(self, layout: Layout, servers: Sequence[NewReplica] | None = None) -> list[Layout]:
        """Return the layouts that add, remove or move one replica, or change its clients, or the proxy.

        `servers` narrows the choice to some of `self.servers`.
        """
        steps: dict[object, Layout] = {}
        for step in self._iter_steps(layout, list(self.servers) if servers is None else servers):
            if step.kind != layout.kind and self._is_allowed(step):
                steps.setdefault(step.kind, step)
        return list(steps.values())

    def _iter_steps(self, layout: Layout, servers: Sequence[NewReplica]) -> Iterator[Layout]:
        used = {replica.machine.name for replica in layout.replicas if not replica.is_bought}
        free = [s for s in (*self.today.replicas, *servers) if s.is_bought or s.machine.name not in used]
        for proxy in self._proxies:
            yield replace(layout, proxy=proxy)
        for server in free:
            yield replace(layout, replicas=(*layout.replicas, server))
        # The last replica comes first, so that of two equal ones the older stays as it is.
        for index, replica in reversed(list(enumerate(layout.replicas))):
            before, after = layout.replicas[:index], layout.replicas[index + 1 :]
            yield replace(layout, replicas=(*before, *after))
            switches = []  # the same server with other clients
            if not replica.is_bought:
                switches = [replica._replace(workload=name) for name in self._growing]
            for server in (*switches, *free):
                is_move = server.workload == replica.workload
                is_switch = (
                    server.machine.place == replica.machine.place and server.is_bought == replica.is_bought
                )
                if is_move or is_switch:
                    yield replace(layout, replicas=(*before, server, *after))

    def _is_allowed(self, layout: Layout) -> bool:
        """Reject too few replicas. Also reject swapping a server for one in the same place that is no cheaper."""
        if len(layout.replicas) < self._min_replicas:
            return False
        if not self._required <= {replica.workload for replica in layout.replicas}:
            return False
        used = {replica.machine.name for replica in layout.replicas if not replica.is_bought}
        left_over = [machine for machine in self._dedicated if machine.name not in used]
        current_machines = [replica.machine for replica in self.today.replicas]
        others = [
            replica.machine
            for replica in layout.replicas
            if replica.is_bought or replica.machine not in current_machines
        ]
        pairs = ((new, old) for new in others for old in left_over if new.place == old.place)
        return all(_has_lower_rent(new, old) for new, old in pairs)

    def build(self, topology: Topology, layout: Layout) -> Topology:
        """Return the cluster with `layout` in place of today's. It may have idle servers; see `complete`."""
        if layout == self.today:
            return topology
        current_machines = {replica.machine.name for replica in self.today.replicas}
        machines: dict[str, list[str]] = {name: [] for name in self.members}
        for workload, machine, is_bought in layout.replicas:
            name = machine.name
            is_taken = not is_bought and name not in current_machines and not is_idle(topology, machine)
            if is_bought or is_taken:  # Another chain may have taken a spare worker.
                topology, name = add_server(topology, machine)
            machines[workload].append(name)
        members = []
        for name, names in machines.items():
            if names:
                members.append(replace(with_machines(self.members[name], tuple(names)), proxy=None))
        kept = {member.name for member in members}
        dropped = [self.members[name] for name in self._existing if name not in kept]
        members[0] = self._inherit(members[0], dropped, layout)
        gone = set(self._existing).difference(member.name for member in members)
        if gone:
            topology = topology.without(*gone)
        for member in members:
            topology = topology.with_component(member)
        return topology

    def _inherit(self, first: Workload, dropped: Sequence[Workload], layout: Layout) -> Workload:
        """Give the first remaining workload the Service's name and proxy, and the requests of the dropped ones."""
        rate = first.requests_per_second + sum(member.requests_per_second for member in dropped)
        return replace(first, name=layout.chain, requests_per_second=rate, proxy=layout.proxy)

    def list_changes(self, layout: Layout) -> list[str]:
        """Return how a layout differs from today's, as one instruction for each kind of change."""
        old = {replica.machine.name: replica for replica in self.today.replicas}
        staying = {r.machine.name: r for r in layout.replicas if not r.is_bought and r.machine.name in old}
        added = Counter(self._describe_server(r) for r in layout.replicas if r not in staying.values())
        removed = ", ".join(name for name in old if name not in staying)
        orders = " and ".join(
            f"{'a replica' if n == 1 else f'{n} replicas'} {text}" for text, n in added.items()
        )
        changes = []
        if added and removed:
            changes.append(f"replace {layout.chain} on {removed} by {orders}")
        elif added:
            changes.append(f"give {layout.chain} {orders}")
        elif removed:
            changes.append(f"remove {layout.chain} from {removed}")
        for name, replica in staying.items():
            if replica.workload != old[name].workload:
                changes.append(f"switch {layout.chain} on {name} to {self._name_clients(replica.workload)}")
        if layout.proxy != self.today.proxy:
            if self.today.proxy:
                changes.append(f"tune the proxy for {layout.chain}")
            else:
                changes.append(f"add a proxy for {layout.chain}")
        return changes

    def count_changes(self, layout: Layout) -> int:
        """Count the replicas that a layout adds and removes, and a change of the proxy."""
        old, new = Counter(self.today.replicas), Counter(layout.replicas)
        return (old - new).total() + (new - old).total() + (layout.proxy != self.today.proxy)

    def keeps_data(self, layout: Layout) -> bool:
        """Return whether one of today's replicas stays, and none changes its clients. `check` refuses either loss."""
        old = {replica.machine.name: replica for replica in self.today.replicas}
        staying = [r for r in layout.replicas if not r.is_bought and r.machine.name in old]
        return bool(staying) and all(replica in self.today.replicas for replica in staying)

    def _describe_server(self, replica: NewReplica) -> str:
        machine = replica.machine
        text = f"in {machine.place}" if replica.is_bought else f"on {machine.name}"
        if replica.is_bought and machine.offer:
            text += f" ({machine.offer})"
        elif replica.is_bought and machine.monthly_cost is not None:
            text += f" (priced like {machine.name})"
        if replica.workload != self.today.chain:
            text += f" with {self._name_clients(replica.workload)}"
        return text

    def _name_clients(self, workload: str) -> str:
        return " and ".join(list_clients(self.members[workload]))


def complete(original: Topology, design: Topology, day: date) -> Topology:
    """Return a design without the servers that it leaves idle, and with the uplinks that its replicas need.

    A server that was idle before goes only if it is rented.
    """
    design = without_vacated_workers(original, design)
    if rented := [worker.name for worker in list_spare_workers(design) if is_paid_monthly(design, worker)]:
        design = remove_workers(design, rented)
    return with_needed_uplinks(design, day)


def with_needed_uplinks(design: Topology, day: date) -> Topology:
    """Return a design with faster uplinks where its replicas could not keep up."""
    if not any(
        load.is_short and load.resource.endswith("uplink") for load in get_chain_shortages(design).loads
    ):
        return design
    shortages = [
        item for item in iter_present_shortages(design, day, day) if item.resource.endswith("uplink")
    ]
    return apply_upgrades(design, plan_upgrades(design, shortages, day))


def _has_lower_rent(new: Machine, old: Machine) -> bool:
    if new.monthly_cost is None or old.monthly_cost is None:
        return False
    return new.monthly_cost < old.monthly_cost


def _list_named_elsewhere(topology: Topology, names: Iterable[str]) -> set[str]:
    """Return the workloads that a demand step, a dependency or a measurement names. They must keep a replica."""
    named = {name for step in topology.demand for name in step.workloads}
    named.update(name for w in topology.all_workloads for name in (*w.needs, *w.optional_needs))
    named.update(measurement.subject for measurement in topology.inputs.measurements)
    return named.intersection(names)


def _suggest_proxy(topology: Topology, main: Workload, current: Proxy | None) -> Proxy:
    """Return a proxy with retries, health checks and a limit. Whatever the current one states is kept."""
    service = topology.platform.get_service(main)
    replica = get_replica_settings(service, build_chain_load(topology, main))[main.name]
    max_in_flight = None
    if replica.limit:
        # Little's law gives the requests in service at the replica's highest rate.
        in_service = replica.limit * replica.service_time.mean
        answerable = replica.limit * get_caller_settings(service).timeout_s * _PROXY_TIMEOUT_SHARE
        with_queue = 2 * in_service + _PROXY_WAITING_REQUESTS
        max_in_flight = math.ceil(max(in_service, min(with_queue, answerable)))
    current = current or Proxy()
    return replace(
        current,
        max_in_flight=current.max_in_flight or max_in_flight,
        retries=current.retries or _PROXY_RETRIES,
        health_check=current.check_interval_s,
    )


def is_deployable(topology: Topology, workload: Workload) -> bool:
    """Return whether `plan` accepts a chain's clients and settings."""
    try:
        for replica in list_replicas(topology, workload)[:1]:
            require_deployable(replica)
    except UnsupportedChainSettings, InputError:
        return False
    return True


def find_other_clients(
    topology: Topology, members: Sequence[Workload], *, allows_open_release: bool = False
) -> Workload | None:
    """Return a new workload for a Service, with the deployable clients that differ most from its main workload's.

    It has no machines. Return None if the Service has such a workload, or if no other client can join it.
    A client of which no release has every known fork cannot be deployed today, so it needs `allows_open_release`.
    """
    main = members[0]
    current = list_clients(main)
    deployable = list_deployable_clients(main.role)
    # Each container of the pod, such as execution and consensus, needs one of its own clients.
    choices = (
        [client for client in deployable if client.name == container.name]
        for container in CHAINS[main.role].deployment.containers
    )
    by_difference = sorted(product(*choices), key=lambda clients: sum(c.program in current for c in clients))
    for clients in by_difference:
        programs = tuple(client.program for client in clients)
        if programs in map(list_clients, members):
            return None
        workload = _with_clients(topology, main, [c for c in clients if c.program not in current])
        if workload is None:
            continue
        new_images = {workload.image, workload.consensus_image} - {main.image, main.consensus_image}
        if any(map(is_open_release, new_images)) and not allows_open_release:
            continue
        variant = topology.with_component(workload)
        if not is_deployable(variant, workload):
            continue
        if main.name in variant.platform.list_service_members(workload.name):
            return replace(_with_enough_storage(variant, workload), machines=(), replicas=0)
    return None


def _with_clients(topology: Topology, main: Workload, clients: Sequence[ChainClient]) -> Workload | None:
    """Return a copy of a workload with other clients, and without the old ones' options. None if one has no image."""
    name = f"{main.name}-{clients[0].program}"
    while name in topology:
        name += "-2"
    gaps = []
    if main.max_requests_per_second:
        gaps.append(f"max-requests-per-second: not measured; that of {main.name} is assumed")
    # The rates of a Service's workloads add up, and one proxy serves them all.
    workload = replace(main, name=name, requests_per_second=0.0, proxy=None, replica_names=(), not_ready=())
    for client in clients:
        if not (image := _choose_image(topology, main, client)):
            return None
        if client.is_consensus:
            workload = replace(
                workload, consensus_client=client.program, consensus_image=image, consensus_args=()
            )
        else:
            workload = replace(workload, client=client.program, image=image, args=(), initial_data=None)
    if (workload.args, workload.consensus_args) != (main.args, main.consensus_args):
        gaps.append(f"args: those of {main.name} are for another client, so the defaults are assumed")
    return replace(workload, gaps=tuple(gaps))


def _choose_image(topology: Topology, main: Workload, client: ChainClient) -> str:
    """Return the latest known release if it supports every known hard fork; otherwise leave the tag open."""
    repository = client.repository or client.image.rpartition(":")[0]
    if not repository:
        return ""
    if latest := find_latest_release(main.role, client.program, topology):
        image = f"{repository}:v{latest}"
        if not assess_image(load_forks(topology), main.role, main.chain_network, client, image).missed:
            return image
    return f"{repository}:{OPEN_TAG}"


def _with_enough_storage(topology: Topology, workload: Workload) -> Workload:
    needed = RequirementCalculator(topology).for_storage(workload).least
    if not workload.storage or needed <= workload.storage:
        return workload
    return replace(workload, storage=math.ceil(needed / GIB) * GIB)
