"""Tabulate designs by their bill, failed requests and latency. The "frontier" is their Pareto front."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api.result import build_frame
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import Exploration
from meshlab.capacity.explore.chain_layouts import list_variable_chains
from meshlab.capacity.explore.chains.fronts import Point, Tolerance, select_front
from meshlab.capacity.explore.chains.scores import ScoredDesign, build_scorer
from meshlab.capacity.explore.measures import DAYS_PER_MONTH
from meshlab.model import InputError
from meshlab.model.reference_date import today
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.verdict.row import Status

if TYPE_CHECKING:
    import pandas as pd

_N_PLUS_ONE_CELLS = {Status.HOLDS: True, Status.UNKNOWN: None, Status.FAILS: False}


def build_design_frame(designs: Sequence[ScoredDesign], current: ScoredDesign) -> pd.DataFrame:
    """Return one row per design. ``n_plus_one`` is missing where it is unknown."""
    rows = [
        (
            design.name,
            design.usd_per_month,
            design.failed_fraction,
            1000 * design.p99_s,
            *_tabulate_group_p99s(design).values(),
            design.usd_per_month - current.usd_per_month,
            _N_PLUS_ONE_CELLS[design.n_plus_one],
            "; ".join(design.changes),
        )
        for design in designs
    ]
    by_group = _tabulate_group_p99s(current)
    numbers = ("usd_per_month", "failed_request_fraction", "p99_ms", *by_group, "extra_usd_per_month")
    return build_frame(
        rows, {"design": str, **dict.fromkeys(numbers, float), "n_plus_one": "boolean", "changes": str}
    )


def _tabulate_group_p99s(design: ScoredDesign) -> dict[str, float]:
    """Return the p99 of each of several groups of users by its column: of the slowest chain, and of each of several."""
    if len(design.p99_by_group) == 1:
        return {}
    p99s = dict(design.p99_by_group)
    if len(design.chains) > 1:
        for chain, score in design.chains.items():
            p99s |= {f"{chain}_{group}": p99_s for group, p99_s in score.year.p99_by_group.items()}
    return {
        f"p99_{name.replace('-', '_').replace(' ', '_')}_ms": 1000 * p99_s for name, p99_s in p99s.items()
    }


def summarize_replicas(design: ScoredDesign) -> str:
    """Return each chain's number of replicas, and their sites."""
    topology = design.topology
    services = [topology.platform.get_service(chain) for chain in design.chains]
    counts = ", ".join(f"{service.replica_count} {service.main.name}" for service in services)
    sites = dict.fromkeys(topology.machine(name).site for service in services for name in service.machines)
    return f"{counts} in {', '.join(sites)}"


def build_variant_frontier(exploration: Exploration) -> pd.DataFrame:
    """Return the frontier of the explored variants, and the recommended one even if another dominates it."""
    topology = exploration.today.design.topology
    day = exploration.sizing.day if exploration.sizing else today()
    if not (chains := list_variable_chains(topology, day)):
        problem = f"{topology.name} deploys no chain, so it has no failed requests to compare"
        raise InputError.single("frontier()", problem, "use to_frame()")
    scorer = build_scorer(
        topology, chains, exploration.limits, day, round(exploration.limits.horizon * DAYS_PER_MONTH)
    )
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, 0, topology=topology)
    designs = []
    for variant in (item.design for item in exploration.designs):
        changes = [] if variant.is_today else [variant.name]
        designs.append(scorer.score(variant.name, variant.topology, changes, sampler))
    front = select_front([Point(d.usd_per_month, (d.failed_fraction, d.p99_s)) for d in designs], Tolerance())
    shown = (
        d for index, d in enumerate(designs) if index in front or d.name == exploration.recommendation.design
    )
    return build_design_frame(sorted(shown, key=lambda design: design.usd_per_month), current=designs[0])
