"""The servers on which a further replica of a chain can run: idle workers, offers, and copies of today's servers.

An offer is a server that can be rented at a site. A `NewReplica` runs on its machine or, if it `is_bought`, on a copy.
"""

import math
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import cache, cached_property

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.cost.hardware import carry_cost, is_bare_metal
from meshlab.capacity.cost.offers import (
    build_machine,
    find_machine_offer,
    is_hosted_site,
    list_copies,
    list_offers,
    list_stated_offers,
)
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import workers
from meshlab.capacity.explore.chain_placement import is_idle
from meshlab.capacity.explore.pod_limits import get_lasting_size
from meshlab.capacity.explore.worker_change import NewReplica, WorkerChange, price_changes
from meshlab.capacity.forecast.chain_machines import find_smallest_size, round_up_to_stock_size
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.relocation import relocate
from meshlab.model import Firewall, Machine, Site, Topology, Workload
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.chains.serving import list_loaded_machines
from meshlab.model.components.offers import Offer
from meshlab.model.network.reachability import cannot_join_cluster, describe_blocker, lacks_route
from meshlab.model.topology import get_stated_components
from meshlab.review.table import review

_MIN_LASTING_DAYS = 731
"""A smaller machine lasts at least for the default horizon of `check`."""
_LIFETIME_STEP_DAYS = 30
_SLOW_WARNINGS = (
    "chain-api-public",
    "chain-first-sync",
    "chain-load-margin",
    "chain-proxy-limit",
    "single-uplink",
)
"""These review rules report no errors, and take most of a review's time."""


def is_paid_monthly(topology: Topology, machine: Machine) -> bool:
    """Return whether a machine is rented or has a stated monthly cost, so that giving it up ends its cost."""
    if machine.host:
        return False
    is_priced = machine.monthly_cost is not None
    return is_priced or is_hosted_site(topology, machine.site) or not is_bare_metal(machine, topology)


def list_spare_workers(topology: Topology) -> list[Machine]:
    """Return the idle workers. There are none if applications may need them after a loss."""
    if any(application.mobility != "none" for application in topology.applications):
        return []
    return [worker for worker in topology.workers if is_idle(topology, worker)]


def list_errors(topology: Topology) -> set[str]:
    """Return the rules for which `review` reports an error."""
    return {
        finding.rule for finding in review(topology, without=_SLOW_WARNINGS) if finding.severity == "error"
    }


def _explain_isolation(topology: Topology, machine: Machine) -> str:
    node = topology.control_plane[0]
    if topology.overlay is None and lacks_route(topology, machine, node):
        return "a server there cannot reach the control plane without KubeSpan (`overlay` and `discovery`)"
    blocker = describe_blocker(topology, machine, node)
    return f"a server there cannot join, because {blocker.replace(machine.name, 'it', 1)}"


@dataclass(eq=False)
class ServerCatalogue:
    """Lists the servers for further replicas in `design`, which is the demand's or a variant of it.

    A server should hold its replica for `last_day` days. Where none does, one that holds it today is listed.
    A site with offers gets only those, as in every order.

    The catalogue `for_search` has copies of today's servers beside the offers. Its servers must hold the replica as
    long as the chain's own do, up to `last_day`. Neither depends on the offers, so an offer only adds candidates.

    No new server has fewer cores than the client's minimum, even if today's servers or the pod's limit do.
    """

    demand: ClusterDemand
    design: Topology
    last_day: int
    sampler: PriceSampler
    for_search: bool = False

    def __post_init__(self) -> None:
        self._requirements = RequirementCalculator(self.design, self.demand.day)
        self._price = cache(self._compute_price)

    @cached_property
    def _errors(self) -> set[str]:
        return list_errors(self.design)

    def list_priced(self, workload: Workload) -> dict[NewReplica, float]:
        """Return the servers for a replica of a workload, each with the USD per month that it adds.

        These are the idle workers, and in each zone, host or site the cheapest new server of each failure rate and
        network speed. A new server of unknown price, which is infinite, is listed only if none has a price.
        """
        spares = {}
        for machine in list_spare_workers(self.design):
            if machine.not_ready or machine.unschedulable or not self._is_set_up_for(workload, machine):
                continue
            replica = NewReplica(workload.name, machine, is_bought=False)
            if not self._find_blocker(replica, days=0):
                spares[replica] = self._price(replica)
        new = {}
        lifetimes = self._list_lifetimes(workload)
        for site in get_stated_components(self.design, Site):
            for replica in self._list_at(site, workload, lifetimes):
                new[replica] = self._price(replica)
        priced = {replica: usd for replica, usd in new.items() if math.isfinite(usd)}
        return spares | (priced or new)

    def explain_unusable(self, site: Site, workload: Workload) -> str:
        """Return why `list_priced` has no new server at a site."""
        machines = sorted(self._iter_machines(site, workload), key=lambda m: (m.memory, m.cores))
        if not machines:
            has_offers = list_offers(self.design, site.name)
            return "no offer there has enough cores and memory" if has_offers else "it has no `offers`"
        days = min(self._list_lifetimes(workload))
        blockers = [self._find_blocker(NewReplica(workload.name, m, is_bought=True), days) for m in machines]
        return blockers[-1] if all(blockers) else "a server there has no price"

    def _list_lifetimes(self, workload: Workload) -> list[int]:
        """Return the days for which a new server must hold its replica, starting with the preferred number."""
        if not self.for_search:
            return [self.last_day, 0]

        def is_short(days: int) -> bool:
            checks = fits(self.design, self.demand.day + timedelta(days))
            return any(fit.machine in workload.machines and not fit.fits for fit in checks)

        lifetimes = [*range(0, self.last_day, _LIFETIME_STEP_DAYS), self.last_day]
        first_short = bisect_left(lifetimes, True, lo=1, key=is_short)
        return [lifetimes[first_short - 1]]

    def _is_set_up_for(self, workload: Workload, worker: Machine) -> bool:
        """Return whether a worker has the taints, the kind of address and the firewalls of one of a chain's servers."""
        firewalls = self.design.get_components(Firewall)

        def describe(machine: Machine) -> tuple[object, ...]:
            return machine.taints, machine.public_address, [machine.name in f.machines for f in firewalls]

        return any(describe(worker) == describe(self.design.machine(name)) for name in workload.machines)

    def _compute_price(self, replica: NewReplica) -> float:
        """Return the USD per month that a replica adds to the bill; infinite if that is unknown."""
        [change] = price_changes(self.design, [WorkerChange(replicas=(replica,))], self.sampler)
        return math.inf if change.monthly is None else round(change.monthly)

    def _list_at(self, site: Site, workload: Workload, lifetimes: Sequence[int]) -> list[NewReplica]:
        """Return the cheapest new servers of each kind at a site, for the first of the `lifetimes` that has any.

        One with a higher monthly price is listed too, if it costs less once.
        """
        replicas = [NewReplica(workload.name, m, is_bought=True) for m in self._iter_machines(site, workload)]
        has_only_offers = all(find_machine_offer(self.design, replica.machine) for replica in replicas)
        if has_only_offers:
            replicas.sort(key=lambda r: (r.machine.monthly_cost is None, r.machine.monthly_cost))
        else:  # A copy may have no rent to compare.
            replicas.sort(key=lambda r: (self._price(r), r.machine.cores, r.machine.memory))
        for days in lifetimes:
            cheapest = []
            lowest_once: dict[object, float] = {}
            for replica in replicas:
                machine = replica.machine
                kind = (machine.place, machine.host, machine.reliability, machine.network_rate)
                offer = find_machine_offer(self.design, machine)
                usd_once = offer.setup_cost + (offer.purchase_cost or 0.0) if offer else 0.0
                if usd_once < lowest_once.get(kind, math.inf) and not self._find_blocker(replica, days):
                    cheapest.append(replica)
                    lowest_once[kind] = usd_once
            if cheapest:
                return cheapest
        return []

    def _iter_machines(self, site: Site, workload: Workload) -> Iterator[Machine]:
        """Yield what could be ordered at a site. Each has the name of the machine whose firewalls it would join."""
        design = self.design
        loaded = [design.machine(name) for name in dict.fromkeys(list_loaded_machines(design, workload))]
        # The best templates come first: those at this site, and then those of this workload.
        loaded.sort(key=lambda machine: (machine.site != site.name, machine.name not in workload.machines))
        physical = [
            machine for machine in loaded if is_bare_metal(machine, design) and machine.role == "worker"
        ]
        template = next(iter(physical), None)
        if list_stated_offers(design, site.name):
            yield from self._iter_offers(list_offers(design, site.name), site, workload, template)
            if not self.for_search:
                return
        if site.place == "hosted":
            yield from self._iter_offers(list_copies(design, site.name), site, workload, template)
            return
        templates = [machine for machine in loaded if machine.site == site.name]
        if not templates and not site.is_cloud:
            owned = (machine for machine in physical if not is_hosted_site(design, machine.site))
            templates = [relocate(design, machine, site.name) for machine in owned]
        if not templates:
            templates = [worker for worker in design.workers if worker.site == site.name]
        # Of equal templates, the first is kept.
        kinds = {
            (m.place, m.host, m.cores, m.memory, m.disks, m.monthly_cost): m for m in reversed(templates)
        }
        for template in reversed(kinds.values()):
            yield from dict.fromkeys((self._copy(workload, template), self._shrink(workload, template)))

    def _iter_offers(
        self, offers: Iterable[Offer], site: Site, workload: Workload, template: Machine | None
    ) -> Iterator[Machine]:
        cores = max(workload.cores, self._get_minimum_cores(workload))
        for offer in offers:
            if offer.cores < cores or offer.memory < workload.memory:
                continue
            name = offer.like or (template.name if template else f"{site.name}-")
            machine = build_machine(self.design, offer, site.name, name, template)
            neighbours = [worker for worker in self.design.workers if worker.site == site.name]
            if neighbours and not offer.like:
                machine = replace(machine, nat=neighbours[0].nat, public_address=neighbours[0].public_address)
            elif not neighbours and site.place == "hosted":
                machine = replace(machine, nat=False, public_address=True)
            yield machine

    def _get_minimum_cores(self, workload: Workload) -> float:
        return self._requirements.for_workload(workload, "cores").least

    def _copy(self, workload: Workload, template: Machine) -> Machine:
        """Return a machine like the template, with more cores if that is below the client's minimum."""
        if not workers.has_known_size(template):
            return template
        return self._resize(workload, template, template.cores, template.memory)

    def _shrink(self, workload: Workload, template: Machine) -> Machine:
        """Return a machine with only the CPU and memory for one replica. A pod without limits uses all of it."""
        design = self.design
        if is_bare_metal(template, design) and is_paid_monthly(design, template):
            return self._copy(workload, template)  # The price of a smaller one to rent is unknown.
        if not (workers.has_known_size(template) and all(get_pod_limit(workload, r) for r in RESOURCES)):
            return self._copy(workload, template)
        pod = get_lasting_size(self.demand, workload, max(self.last_day, _MIN_LASTING_DAYS))
        return self._resize(workload, template, *find_smallest_size(design, template, pod))

    def _resize(self, workload: Workload, template: Machine, cores: int, memory: float) -> Machine:
        if cores < (minimum := self._get_minimum_cores(workload)):
            cores = round_up_to_stock_size(minimum)
        if (cores, memory) == (template.cores, template.memory):
            return template
        if template.instance_type:
            resized = workers.fit_instance(template, cores, memory)
        else:
            resized = replace(template, cores=cores, memory=memory)
        return carry_cost(template, resized, self.design, self.sampler)

    def _find_blocker(self, replica: NewReplica, days: int) -> str:
        """Return why a server is unusable; empty if it holds the replica for some days, joins, and passes review.

        A copy of one of the chain's own servers need not fit today, because the same upgrades apply to both.
        """
        design = WorkerChange(replicas=(replica,)).apply_to_machines(self.design)
        machine = design.machine(design.workload(replica.workload).machines[-1])
        day = self.demand.day + timedelta(days)
        shortages = {
            fit.resource for fit in fits(design, day) if fit.machine == machine.name and not fit.fits
        }
        is_plain_copy = self._is_plain_copy(replica)
        may_be_short = is_plain_copy and days == 0
        if shortages and not may_be_short:
            return f"a server there lacks {join_names(sorted(shortages))}" + (f" by {day}" if days else "")
        if not is_plain_copy and cannot_join_cluster(design, machine):
            return _explain_isolation(design, machine)
        errors = list_errors(design)
        if errors and (new_errors := errors - self._errors):
            return f"`review` rejects a server there ({join_names(sorted(new_errors))})"
        return ""

    def _is_plain_copy(self, replica: NewReplica) -> bool:
        name = replica.machine.name
        workload = self.design.workload(replica.workload)
        is_own = name in workload.machines
        return is_own and replica.machine == self._copy(workload, self.design.machine(name))
