"""Today's bill, divided into the chains' costs and the shared costs."""

from collections.abc import Mapping

import numpy as np

from meshlab.capacity.cost.allocation import allocate_bill
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import price_rent
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.tables import build_row
from meshlab.capacity.report.document import Basis, Table
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

_SHARED = "shared (control plane, network, other)"


def split_bill(results: Answers, total_usd: int) -> dict[str, int]:
    """Return the parts of the priced bill in whole USD per month, and then their ``total``; nothing without prices."""
    topology = results.topology
    # The table of chains is computed with the same samples.
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed=0, topology=topology)
    allocation = allocate_bill(topology, sampler)
    chain_names = {member.name for chain in results.chains for member in chain.members}
    charges = (*allocation.nodes.items(), *allocation.volumes.items(), *allocation.network.items())
    chains_usd = sum(round(chain.usd_per_month or 0) for chain in results.chains if chain.is_main)
    rent_usd = round(sum(float(np.median(line.monthly)) for line in price_rent(topology, sampler)))
    workloads = "other workloads" if results.chains else "workloads"
    parts = {
        workloads: round(sum(usd for name, usd in charges if name not in chain_names)),
        "unused capacity": round(allocation.idle),
        _SHARED: max(round(allocation.shared - rent_usd), 0),
    }
    # Rounding errors go to the largest of the parts that the reader cannot compare with another table or the spec.
    largest = max(parts, key=lambda name: parts[name])
    parts[largest] += total_usd - chains_usd - rent_usd - sum(parts.values())
    amounts = {"chains": chains_usd, **parts, "site rent": rent_usd, "total": total_usd}
    return {name: usd for name, usd in amounts.items() if usd}


def build_table(parts: Mapping[str, int], is_lower_bound: bool, basis: Basis) -> Table | None:
    """Return the parts as one row, or None if there are none."""
    if not parts:
        return None
    caption = f"Today's bill (USD/month{', priced items' if is_lower_bound else ''})"
    return Table((caption,), tuple(parts), (build_row((f"{usd:,}" for usd in parts.values()), basis),))
