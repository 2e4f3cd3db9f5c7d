"""How many days pass between an order and its use: the delivery, and the first sync of its replicas."""

import math
from collections.abc import Iterable

import numpy as np

from meshlab.capacity.cost.offers import find_machine_offer, is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Machine, Topology
from meshlab.model.chains.recovery import SyncTime
from meshlab.model.hardware.billing import get_billing_category
from meshlab.simulate.input_samples import CONFIDENCE


def count_sync_days(sync: SyncTime) -> int:
    """Return the whole days to allow for a sync."""
    return math.ceil(sync.quantile(CONFIDENCE) / 86_400)


def count_lead_days(
    machines: Iterable[Machine], other_kinds: Iterable[str], topology: Topology, sampler: PriceSampler
) -> int:
    """Return an order's longest lead time: an offer's delivery, or a ``lead-time-KIND`` row of the prices."""
    kinds = set(other_kinds)
    delivery_days = []
    for machine in machines:
        offer = find_machine_offer(topology, machine)
        if offer and offer.delivery is not None:
            delivery_days.append(math.ceil(offer.delivery / 86_400))
        else:
            kinds.add(_get_lead_time_kind(machine, topology))
    usual_days = (np.quantile(sampler.sample_price(f"lead-time-{kind}"), CONFIDENCE) for kind in kinds)
    return max([*delivery_days, *(round(float(days)) for days in usual_days)], default=0)


def _get_lead_time_kind(machine: Machine, topology: Topology) -> str:
    if machine.host:
        return "vm"
    if is_rented(machine, topology):
        return "rented"
    return "server" if get_billing_category(machine, topology) == "rack" else "cloud"
