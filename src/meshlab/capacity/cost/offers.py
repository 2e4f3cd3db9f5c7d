"""What can be ordered at a site, and the machine that an order delivers.

An offer is a server size with a monthly price. A machine's `gaps` name the fields that were assumed, not stated.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from meshlab.capacity.cost.line import HOURS_PER_MONTH
from meshlab.model import Disk, Machine, Site, Topology, UnknownComponent, Zone
from meshlab.model.components import is_specified
from meshlab.model.components.offers import Offer
from meshlab.model.spec import reference
from meshlab.model.tables.loading import load_prices
from meshlab.model.tables.offers import load_offers
from meshlab.model.topology import get_stated_components

_SYSTEM_DISK = Disk("sda", 480e9, "ssd", system=True)
"""The boot disk that an offered server is assumed to have beside its data disks."""
_COPIED_PRICE_GAP = "monthly-cost: not an offer; priced like "

type OfferSource = Callable[[Topology, str], tuple[Offer, ...]]
"""Lists the servers of a site, the cheapest first: `list_offers` or `list_candidates`."""


def list_offers(topology: Topology, site: str) -> tuple[Offer, ...]:
    """Return what an order can take at a site: its offers, or else its `list_copies`. The cheapest comes first."""
    return _sort_by_price(list_stated_offers(topology, site)) or list_copies(topology, site)


def list_candidates(topology: Topology, site: str) -> tuple[Offer, ...]:
    """Return what a search can take at a site: its offers and its copies, so that an offer only adds a choice."""
    return _sort_by_price((*list_stated_offers(topology, site), *list_copies(topology, site)))


def _sort_by_price(offers: Iterable[Offer]) -> tuple[Offer, ...]:
    return tuple(sorted(offers, key=lambda offer: (offer.monthly_cost is None, offer.monthly_cost or 0.0)))


def list_stated_offers(topology: Topology, site: str) -> list[Offer]:
    """Return the owner's offers for a site. One that is stated later replaces another of its name."""
    is_hosted = is_hosted_site(topology, site)
    by_name = {}
    for offer in load_offers(topology):
        if site in offer.sites or (is_hosted and not offer.sites):
            by_name[offer.name] = offer
    return list(by_name.values())


def is_hosted_site(topology: Topology, name: str) -> bool:
    """Return whether a site's servers are rented, so that nothing can be bought for it."""
    if name not in topology:
        return False
    site = topology[name]
    return isinstance(site, Site) and site.place == "hosted"


def is_rented(machine: Machine, topology: Topology) -> bool:
    """Return whether a machine is a provider's server, which can only be replaced by another offer."""
    return not machine.host and is_hosted_site(topology, machine.site)


def find_machine_offer(topology: Topology, machine: Machine) -> Offer | None:
    """Return the offer that a machine is ordered as, if its site still has it."""
    offers = list_stated_offers(topology, machine.site) if machine.offer else ()
    return next((offer for offer in offers if offer.name == machine.offer), None)


def find_own_price(topology: Topology, machine: Machine) -> float | None:
    """Return the USD per month that the user's prices, or else the spec, state for this very machine."""
    row = load_prices(topology).get(machine.name)
    return round(row.mid * HOURS_PER_MONTH, 2) if row and row.origin else machine.monthly_cost


def find_purchase_cost(topology: Topology, machine: Machine) -> float | None:
    """Return the USD for which a machine is bought; None if it is rented. Without a price, it has its offer's."""
    if machine.purchase_cost is not None or machine.monthly_cost is not None:
        return machine.purchase_cost
    offer = find_machine_offer(topology, machine)
    return offer.purchase_cost if offer else None


def list_bought_machines(before: Topology, after: Topology) -> dict[str, float]:
    """Return the stated price of each server that a change buys, by the name of its machine."""
    owned = {(m.name, m.offer) for m in before.machines if find_purchase_cost(before, m) is not None}
    prices = {m.name: find_purchase_cost(after, m) for m in after.machines if (m.name, m.offer) not in owned}
    return {name: usd for name, usd in prices.items() if usd is not None}


def sum_setup_fees(before: Topology, after: Topology) -> float:
    """Return the USD to pay once for the rented servers that a change adds, or moves to another offer or site."""
    kept = {(machine.name, machine.site, machine.offer) for machine in before.machines}
    ordered = (m for m in after.machines if (m.name, m.site, m.offer) not in kept)
    offers = (find_machine_offer(after, machine) for machine in ordered)
    return sum((offer.setup_cost for offer in offers if offer), 0.0)


def fit_offer(topology: Topology, wanted: Machine, source: OfferSource = list_offers) -> Machine | None:
    """Return a machine with the size and price of its site's cheapest offer that is large enough; None if none is.

    Its disks keep their names, and a spare disk of the offer is left out.
    """
    disks = sorted((disk for disk in wanted.disks if not disk.system), key=lambda disk: -disk.size)
    for offer in source(topology, wanted.site):
        sizes = dict(zip(disks, sorted(offer.storage, reverse=True), strict=False))
        has_disks = all(sizes.get(disk, 0.0) >= disk.size for disk in disks)
        has_port = not offer.network_rate or offer.network_rate >= wanted.network_rate
        if has_disks and has_port and offer.cores >= wanted.cores and offer.memory >= wanted.memory:
            return replace(
                wanted,
                offer=topology.machine(offer.like).offer if offer.like else offer.name,
                cores=offer.cores,
                memory=offer.memory,
                network_rate=offer.network_rate or wanted.network_rate,
                disks=tuple(replace(disk, size=sizes.get(disk, disk.size)) for disk in wanted.disks),
                monthly_cost=offer.monthly_cost,
                purchase_cost=offer.purchase_cost,
                gaps=tuple(gap for gap in wanted.gaps if not gap.startswith("monthly-cost:")),
            )
    return None


def order_like(topology: Topology, template: Machine) -> Machine:
    """Return what an order for a copy of a machine delivers: at a site with offers, the cheapest that is as large."""
    if not _bypasses_offers(topology, template):
        return template
    return fit_offer(topology, template) or template


def label_copy(topology: Topology, machine: Machine, original: str) -> Machine:
    """Return a new machine with a gap for its price, if that is the original's although its site has offers."""
    has_price = machine.monthly_cost is not None and is_specified(machine, "monthly-cost")
    if not (has_price and _bypasses_offers(topology, machine)):
        return machine
    return replace(machine, gaps=(*machine.gaps, f"{_COPIED_PRICE_GAP}{original}"))


def describe_copied_price(machine: Machine) -> str:
    """Return the label that `label_copy` gave a machine, such as ``priced like worker-2``; empty if it has none."""
    return next((gap.partition("; ")[2] for gap in machine.gaps if gap.startswith(_COPIED_PRICE_GAP)), "")


def _bypasses_offers(topology: Topology, machine: Machine) -> bool:
    return not (machine.offer or machine.host) and bool(list_stated_offers(topology, machine.site))


def find_offer(topology: Topology, site: str, name: str) -> Offer:
    """Return the offer of this name at a site, or raise `UnknownComponent`."""
    sites = [site.name for site in get_stated_components(topology, Site)]
    if site not in sites:
        raise UnknownComponent(site, sites, "site")
    offers = {offer.name: offer for offer in list_offers(topology, site)}
    if name not in offers:
        raise UnknownComponent(name, offers, f"offer at {site}")
    return offers[name]


def list_copies(topology: Topology, site: str) -> tuple[Offer, ...]:
    """Return an offer for each distinct size, price and type among a site's workers, or else its other machines.

    A copy has `like` set, and no price if its original has none of its own.

    Examples
    --------
    >>> [offer.like for offer in list_copies(reference(), "dc-1")]
    ['worker-1', 'worker-2', 'worker-3']
    """
    machines = [machine for machine in topology.machines_in(site) if not machine.host]
    workers = [machine for machine in machines if machine.role == "worker"]
    kinds: dict[tuple[Offer, str], Offer] = {}
    for machine in workers or machines:
        offer = Offer(
            name="",
            sites=(site,),
            cores=machine.cores,
            memory=machine.memory,
            storage=tuple(disk.size for disk in machine.disks if not disk.system),
            network_rate=machine.network_rate,
            monthly_cost=find_own_price(topology, machine),
            purchase_cost=machine.purchase_cost,
        )
        named = replace(offer, name=f"like-{machine.name}", like=machine.name)
        kinds.setdefault((offer, machine.instance_type), named)
    return _sort_by_price(kinds.values())


def build_machine(
    topology: Topology, offer: Offer, site: str, name: str, template: Machine | None = None
) -> Machine:
    """Return the worker that an order of an offer delivers at a site. The caller assigns its address.

    An offer states only a size and a price. The rest, such as the failure rate, kernel parameters and labels, is that
    of `template`: by default a worker of the site, or else of another site with physical servers.
    """
    if offer.like:
        template = topology.machine(offer.like)
    template = template or _choose_template(topology, site)
    is_local = template.site == site
    machine = replace(
        template,
        name=name,
        role="worker",
        site=site,
        zone=template.zone if is_local else _find_first_zone(topology, site),
        address="",
        other_addresses=(),
        host="",
        monthly_cost=offer.monthly_cost,
        purchase_cost=offer.purchase_cost,
        unschedulable=False,
        not_ready=False,
        gaps=tuple(gap for gap in template.gaps if not gap.startswith("address:")),
    )
    if offer.like:
        return machine
    system_disk = next((disk for disk in template.disks if disk.system and is_local), _SYSTEM_DISK)
    data_disks = (Disk(f"nvme{index}n1", size) for index, size in enumerate(offer.storage, start=1))
    return replace(
        machine,
        offer=offer.name,
        instance_type="",
        cores=offer.cores,
        memory=offer.memory,
        network_rate=offer.network_rate or (template.network_rate if is_local else 0.0),
        disks=(_resize_system_disk(system_disk), *data_disks),
        ephemeral_storage=0.0,
        extended_resources=(),
        observed=(),
        gaps=(f"fails: not part of the offer {offer.name}; copied from {template.name}",),
    )


def _resize_system_disk(disk: Disk) -> Disk:
    """Return a boot disk under the site's usual device name. Space for data must come from the offer alone."""
    name = "nvme0n1" if disk.name.startswith("nvme") else disk.name
    return replace(disk, name=name, size=min(disk.size, _SYSTEM_DISK.size))


def _choose_template(topology: Topology, site: str) -> Machine:
    """Prefer a physical worker of the site, then a rented one, then any, then one of the reference design."""
    physical_sites = {site.name for site in topology.sites if not site.is_cloud}
    servers = [machine for machine in topology.workers if machine.site in physical_sites]
    return min(
        servers,
        key=lambda machine: (machine.site != site, not is_hosted_site(topology, machine.site)),
        default=reference().workers[-1],
    )


def _find_first_zone(topology: Topology, site: str) -> str:
    return next((zone.name for zone in get_stated_components(topology, Zone) if zone.site == site), "")
