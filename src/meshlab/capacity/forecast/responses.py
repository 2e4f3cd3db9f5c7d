"""Sample the traffic that the responses of the chains put on ports and uplinks, as the request model routes them."""

from collections import defaultdict
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.clients import RowSelector
from meshlab.simulate.input_samples import GrowthSampler
from meshlab.simulate.requests.model import ChainRequests, Demand
from meshlab.simulate.verdict.table import get_loss_table

_GROWTH = "requests-growth"


class SampledResponses(NamedTuple):
    """The bits per second that a replica sends at the peak, to users outside the cluster or to pods.

    `daily_share` has samples of their growth per day, as a share of `bps`.
    """

    machine: str
    is_outside: bool
    bps: float
    daily_share: NDArray[np.float64] | float
    growth_sources: tuple[str, ...]


def sample_responses(topology: Topology, sampler: GrowthSampler) -> list[SampledResponses]:
    """Return what each replica sends with nothing down. Measured traffic includes that, so it gets no responses."""
    design = resolve(topology, sampler.day).upgraded
    measured = {item.subject for item in topology.inputs.rates if item.resource == "traffic"}
    responses = []
    for row in get_loss_table(design).settle().values():
        service = row.chain.service
        if not row.chain.rate or measured.intersection((*service.workload_names, *service.machines)):
            continue
        # Users prefer their nearest site until it is nearly full. With the shares of a full Service, a port or an
        # uplink fills at the same rate as in the table of losses.
        full = ChainRequests(row.cluster, service, Demand(row.max_rate, design=design))
        selector = RowSelector(service.main.name, service.main.role)
        daily_share = sampler(selector, _GROWTH) if sampler.has_rows(selector, _GROWTH) else 0.0
        sources = sampler.list_sources(selector, _GROWTH)
        for (machine, is_outside), share in _divide_requests(full).items():
            bps = share * row.chain.rate * full.message_bits
            responses.append(SampledResponses(machine, is_outside, bps, daily_share, sources))
    return responses


def _divide_requests(chain: ChainRequests) -> dict[tuple[str, bool], float]:
    """Return the shares of the requests, by their machine and by whether they come from outside the cluster."""
    routing = chain.usual_routing
    shares: dict[tuple[str, bool], float] = defaultdict(float)
    for origin, weight, routes in zip(chain.origins, routing.weights, routing.routes, strict=True):
        for route in routes:
            if route.queues:
                shares[route.machine, origin.is_outside] += weight * route.share
    return shares
