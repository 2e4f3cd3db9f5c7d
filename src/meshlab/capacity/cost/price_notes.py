"""Notes on a bill's assumptions, such as fallback prices for regions that the price table lacks."""

from collections.abc import Iterable

from meshlab.base.messages.sanitize import join_truncated
from meshlab.capacity.assumptions import describe_assumed_fields
from meshlab.capacity.cost.bill import compute_monthly_total
from meshlab.capacity.cost.line import find_list_priced_machines, has_explicit_price, is_spot
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import find_colocated_machines
from meshlab.capacity.inputs import describe_unused_entries
from meshlab.model import Topology
from meshlab.model.hardware.billing import EBS_TYPES, get_billing_category, get_price_region
from meshlab.model.network.internet import list_chain_sites
from meshlab.model.tables.expiry import build_price_fact, describe_expired, select_expired
from meshlab.model.tables.loading import DEFAULT_PRICE_REGION, load_prices, make_price_key

_SCHEDULE_ITEMS = (
    *(f"lead-time-{kind}" for kind in ("cloud", "vm", "server", "rented", "uplink")),
    *(f"server-{part}" for part in ("core", "disk", "memory", "life")),
)
"""The rows that the purchase schedule may use although today's bill does not."""


def list_bill_notes(topology: Topology, live_price_keys: Iterable[str] = ()) -> tuple[str, ...]:
    """Return notes on the user's unused price rows and on all assumptions of the bill, including fallback prices."""
    warnings, assumptions = split_bill_notes(topology, live_price_keys)
    return (*warnings, *assumptions)


def split_bill_notes(topology: Topology, live_price_keys: Iterable[str] = ()) -> tuple[list[str], list[str]]:
    """Return the notes on expired, unused and fallback prices, and then the bill's other assumptions."""
    # The bill is computed only to record which price rows it uses, so two samples suffice.
    sampler = PriceSampler(2, seed=0, topology=topology)
    compute_monthly_total(topology, sampler)
    live_price_keys = set(live_price_keys)
    expired = _describe_expired_prices(sampler, live_price_keys)
    # Sampling a row marks it as used, so that it is not reported as unused below.
    for item in sampler.list_items():
        if item in _SCHEDULE_ITEMS:
            sampler.sample_price(item)
    # A plan in direct mode can create one despite Omni.
    sampler.sample_price("hosted-zone", topology.aws_region)
    warnings = [
        *expired,
        *describe_unused_entries(topology, "prices", sampler.get_used_origins()),
        *describe_price_fallbacks(topology, live_price_keys),
    ]
    notes = []
    list_priced_spot = [
        machine.instance_type
        for machine in find_list_priced_machines(topology, "aws", sampler)
        if is_spot(machine) and not _has_user_spot_price(machine.instance_type, topology.aws_region, sampler)
    ]
    if list_priced_spot:
        notes.append(
            f"spot nodes ({len(list_priced_spot)}) are estimated as a share of the on-demand price, "
            f"which is their upper bound; add {list_priced_spot[0]}-spot to your prices"
        )
    if servers := find_colocated_machines(topology, sampler):
        notes.append(
            f"on-premises servers ({len(servers)}) are estimated at colocation prices; set their `monthly-cost`"
        )
    notes += _describe_hosted_traffic(topology, sampler)
    if any(get_billing_category(m, topology) == "aws" and not m.public_address for m in topology.machines):
        notes.append("instances without a public address are assumed to use one NAT gateway per zone")
    return warnings, notes


def _has_user_spot_price(instance_type: str, region: str, sampler: PriceSampler) -> bool:
    return any(sampler.has_user_price(item, region) for item in (instance_type, f"{instance_type}-spot"))


def _describe_hosted_traffic(topology: Topology, sampler: PriceSampler) -> list[str]:
    notes = []
    chain_sites = list_chain_sites(topology)
    hosted = (site for site in topology.sites if site.place == "hosted" and site.name in chain_sites)
    if unmetered := [site.name for site in hosted if site.included_traffic is None]:
        notes.append(
            f"traffic is assumed to be unmetered in {join_truncated(unmetered)}; see `included-traffic`"
        )
    price = sampler.get_used_prices().get("hosted-traffic")
    if price and not price.origin:
        notes.append(
            "the price of traffic beyond what is included is estimated; add hosted-traffic to your prices"
        )
    return notes


def _describe_expired_prices(sampler: PriceSampler, live_price_keys: set[str]) -> list[str]:
    """Return a note on the expired rows among the sampled ones. A live price replaces only a bundled row."""
    expired = select_expired(
        build_price_fact(key, row)
        for key, row in sampler.get_used_prices().items()
        if row.origin or key not in live_price_keys
    )
    return (
        [f"the bill rests on {describe_expired(expired, len(expired))}; see docs/facts.md"] if expired else []
    )


def describe_price_fallbacks(topology: Topology, live_price_keys: Iterable[str] = ()) -> tuple[str, ...]:
    """Return notes on prices taken from another region, clouds without bundled data, and assumed sizes.

    `live_price_keys` names prices that are available in addition to the table.
    """
    price_keys = {*load_prices(topology), *live_price_keys}
    sampler = PriceSampler(1, seed=0, topology=topology)
    missing_by_region: dict[str, set[str]] = {}
    for machine in topology.machines:
        region = get_price_region(machine, topology)
        is_on_aws = get_billing_category(machine, topology) == "aws"
        if not is_on_aws or not region or has_explicit_price(machine, sampler):
            continue
        billed_items = [machine.instance_type, *(d.medium for d in machine.disks if d.medium in EBS_TYPES)]
        for item in billed_items:
            if sampler.is_fallback_price(item, region) and make_price_key(item, region) not in price_keys:
                missing_by_region.setdefault(region, set()).add(item)
    notes = [
        f"no {region} prices for {', '.join(sorted(items))}; using {DEFAULT_PRICE_REGION} list prices"
        for region, items in sorted(missing_by_region.items())
    ]
    derived_types = set()
    for machine in find_list_priced_machines(topology, "aws", sampler):
        region = get_price_region(machine, topology)
        is_listed = make_price_key(machine.instance_type, region) in price_keys
        if sampler.is_derived_price(machine.instance_type, region) and not is_listed:
            derived_types.add(machine.instance_type)
    if derived_types:
        notes.append(
            f"derived from the price of another size of the family: {', '.join(sorted(derived_types))}"
        )
    clouds = {site.provider or site.name for site in topology.sites if site.place == "cloud"}
    if "aws" in clouds:
        clouds.remove("aws")
        notes.append(f"the AWS region is not stated; using {DEFAULT_PRICE_REGION} list prices")
    notes += [
        f"no prices or failure rates are bundled for {name}; only those you supply are used"
        for name in sorted(clouds)
    ]
    return (*notes, *describe_assumed_fields(topology, "sizes", "instance-type", "cores"))
