"""Describe the chance of missing a monthly objective, for one design and for a comparison.

A `Promise` holds one service's probability of missing an availability objective in a month, and the causes.
A "chain" is a blockchain Service, which one or more workloads back.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

from meshlab.api.result import format_name_list
from meshlab.model import Topology
from meshlab.model.chains.load import build_chain_load
from meshlab.model.platform.chain_service import ChainService
from meshlab.simulate.availability.exact.promise import Promise, compute_budget
from meshlab.simulate.availability.exact.services import ServiceAvailability
from meshlab.simulate.availability.trees.client_faults import find_main_cause

SMALLEST_SHOWN = 1e-5


def list_leading_services(topology: Topology, names: Iterable[str]) -> list[str]:
    """Return one name for each chain among some services, or all of them if there is no chain."""
    services = list(names)
    representatives = set()
    for chain in _select_chains(topology, services):
        representatives.add(next(name for name in chain.workload_names if name in services))
    return [name for name in services if name in representatives] or services


def _select_chains(topology: Topology, names: Iterable[str]) -> list[ChainService]:
    services = set(names)
    return [
        chain for chain in topology.platform.chain_services if services.intersection(chain.workload_names)
    ]


def format_objective(objective: float) -> str:
    """Format an objective as a percentage, with all its digits."""
    return f"{100 * objective:.12g} %"


def format_chance(probability: float) -> str:
    """Format a probability as a percentage with two digits."""
    if 0 < probability < SMALLEST_SHOWN:
        return f"< {100 * SMALLEST_SHOWN:g} %"
    return "100 %" if probability >= 0.995 else f"{100 * probability:.2g} %"


def get_promise(service: ServiceAvailability) -> Promise | None:
    """Return a service's promise; None if no objective was given, or no failure rate determines it."""
    return None if service.unknown else service.promise


def get_miss_probability(service: ServiceAvailability) -> float:
    """Return the probability of missing the objective in a month; NaN if it is unknown."""
    return promise.miss_probability if (promise := get_promise(service)) else math.nan


def format_miss(service: ServiceAvailability, *, with_interval: bool = False) -> str:
    """Format the share of months that miss the objective. Missing failure rates make it a lower bound."""
    if not (promise := get_promise(service)):
        return "unknown"
    text = format_chance(promise.miss_probability)
    if service.unrated and promise.miss_probability < 1:
        return f"at least {'0 %' if text.startswith('<') else text}"
    low, high = map(format_chance, promise.interval)
    return f"{text} ({low.removesuffix(' %')} to {high})" if with_interval and low != high else text


def describe_causes(service: ServiceAvailability) -> str:
    """Name the failures that miss the objective most often, with the share of months that they miss alone."""
    if not (promise := get_promise(service)):
        return "missing failure rates"
    if service.unavailability == 1:
        return "a missed fork" if service.upgraded else "the design (never available)"
    threshold = max(SMALLEST_SHOWN, promise.miss_probability / 100)
    events, chance = find_main_cause((cause.events, cause.miss_probability) for cause in promise.causes)
    if chance < threshold:
        return "none"
    return f"{' + '.join(events)}: {format_chance(min(chance, promise.miss_probability))}"


def list_promise_notes(
    topology: Topology, services: Mapping[str, ServiceAvailability], objective: float
) -> list[str]:
    """Return the assumptions behind the probabilities."""
    chains = _select_chains(topology, services)
    notes = _list_unknown_loads(topology, chains)
    if without_restarts := [w.name for chain in chains for w in chain.workloads if not w.planned_restarts]:
        notes.append(
            f"No planned restarts are counted for {format_name_list(without_restarts)}. "
            "For monthly upgrades, set `planned-restarts: 12/y`."
        )
    notes.append(
        f"{format_objective(objective)} allows {compute_budget(objective) / 60:,.3g} minutes of downtime in a month. "
        "Failures and planned restarts come at random, independent times, and repairs follow the spec's distributions."
    )
    return notes


def _list_unknown_loads(topology: Topology, services: Sequence[ChainService]) -> list[str]:
    """Return a note on the chains with a spare replica, whose loss may overload the others."""
    loads = {service.main.name: build_chain_load(topology, service.main) for service in services}
    spared = (service.main.name for service in services if len(service.machines) > service.needed)
    if unknown := [name for name in spared if not loads[name].is_known]:
        return [f"The load of {format_name_list(unknown)} is unknown, so no overload counts as downtime."]
    return []
