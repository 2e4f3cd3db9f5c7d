"""Check the arguments of `Cluster.explore`, and run the search that they describe."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import date
from typing import Any

from meshlab.api import arguments
from meshlab.api.analysis.check import ChangeChecker
from meshlab.api.analysis.design_search import DesignSearch
from meshlab.api.arguments import Duration
from meshlab.base.errors import Problem
from meshlab.capacity.explore import parse_limits
from meshlab.capacity.explore.chain_layouts import list_variable_chains
from meshlab.capacity.explore.chains.search import list_searched_chains, search_chains
from meshlab.capacity.explore.measures import DAYS_PER_MONTH, DesignMeasurer
from meshlab.capacity.explore.moving.move import estimate_moving_usd
from meshlab.capacity.explore.variants import search_variants
from meshlab.capacity.progress import Progress
from meshlab.model import InputError, Topology
from meshlab.model.reference_date import today
from meshlab.model.resolved_design import resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.views.progress_bar import NotebookProgressBar


def search_designs(
    topology: Topology,
    dimension_values: Sequence[str],
    *,
    horizon_s: float,
    budget: float | None,
    min_availability: Sequence[str],
    max_latency: Sequence[str],
    load: float,
    service: str,
    seed: int,
    samples: int = DEFAULT_SAMPLE_COUNT,
    day: date | None = None,
    progress: Progress | None = None,
    scheduler: str = "",
    to_cluster: Callable[[Topology], Any] = lambda topology: topology,
) -> DesignSearch:
    """Validate the arguments of a design search and run it.

    `dimension_values`, `min_availability` and `max_latency` hold ``NAME=VALUE`` strings. Without dimensions, the
    chains are searched, unless a limit concerns another service or the spec lacks their failure rates.
    """
    load = arguments.check_number("load", load)
    samples, seed = arguments.check_sampling(samples, seed)
    if budget not in (None, float("inf")):
        budget = arguments.check_number("budget", budget)
    months = horizon_s / 86_400 / DAYS_PER_MONTH
    day = day or today()
    chains = list_variable_chains(topology, day)
    callers = [*chains, *(group.name for group in topology.users)] if chains else []
    services = resolve(topology, day).topology.service_names
    limits = parse_limits(months, budget, min_availability, max_latency, services, latency_names=callers)
    measurer = DesignMeasurer(topology, day, samples, seed, load)
    chains = [] if dimension_values or load else list_searched_chains(topology, limits, service, day)
    if chains:
        search = search_chains(
            topology, chains, limits, day, seed=seed, scheduler=scheduler, progress=progress
        )
        if search:
            return DesignSearch(search, measurer, to_cluster)
    if scheduler:
        raise InputError.single(
            "--scheduler", "only a search of the chains runs on Dask", "omit the scheduler"
        )
    last_day = round(months * DAYS_PER_MONTH)
    search = search_variants(
        topology,
        dimension_values,
        limits,
        measurer,
        service=service,
        list_problems=ChangeChecker(topology, day, horizon_s).list_problems,
        price_move=lambda design, sampler: estimate_moving_usd(topology, design, day, last_day, sampler),
        progress=progress,
    )
    return DesignSearch(search, measurer, to_cluster)


def compare(
    topology: Topology,
    dimensions: Mapping[str, Any],
    horizon: Duration,
    budget: float | None,
    min_availability: Mapping[str, float | str],
    max_latency: Mapping[str, Duration],
    options: Mapping[str, Any],
) -> DesignSearch:
    """Run the search that the arguments of `Cluster.explore` describe."""
    dimension_values = [_format_dimension(name, values) for name, values in dimensions.items()]
    try:
        with NotebookProgressBar("Comparing designs") as bar:
            return search_designs(
                topology,
                dimension_values,
                horizon_s=arguments.parse_horizon(horizon),
                budget=budget,
                min_availability=[f"{name}={share}" for name, share in min_availability.items()],
                max_latency=[
                    f"{name}={arguments.parse_duration('max_latency', limit)}s"
                    for name, limit in max_latency.items()
                ],
                progress=bar.update,
                **options,
            )
    except InputError as error:
        # The engine reports against command-line options.
        raise InputError(map(_cite_call, error.problems)) from None


def _cite_call(problem: Problem) -> Problem:
    """Replace the location ``--OPTION VALUE`` with ``explore(VALUE)``."""
    if not problem.file.startswith("--"):
        return problem
    _option, _, value = problem.file.partition(" ")
    return replace(problem, file=f"explore({value})")


def _format_dimension(name: str, values: Any) -> str:
    """Return a keyword of `Cluster.explore` as the command takes it, such as ``masters=3,5``."""
    choices = ["+".join(map(str, arguments.as_list(value))) for value in arguments.as_list(values)]
    return f"{name.replace('_', '-')}={','.join(choices)}"
