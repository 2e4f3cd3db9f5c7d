"""Run the analyses that a capacity plan reports on."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from typing import Any

from meshlab.capacity.advise import Advice, advise
from meshlab.capacity.chains import ChainSummary, summarize_chains
from meshlab.capacity.cost import CostItem, monthly_cost
from meshlab.capacity.explore.sizing import Sizing, size_workers
from meshlab.capacity.forecast import Fit, Recovery, Resource, fits, recoveries
from meshlab.capacity.forecast.forecast import SampledForecast, iter_all_forecasts
from meshlab.capacity.progress import Progress, StepCounter, with_ticks
from meshlab.capacity.purchasing.savings import Savings, find_savings
from meshlab.capacity.purchasing.schedule import Schedule, build_schedule
from meshlab.capacity.report.failure_causes import Impact, list_impacts
from meshlab.capacity.report.promises import GroupPromise, list_promises
from meshlab.model import Topology
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.review import Finding, review
from meshlab.simulate.availability import ServiceAvailability, availability
from meshlab.simulate.availability.long_run import estimate_yearly_requests
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.latency import REQUESTS, CommitLatency, Latency, NoSuchRequest, commit_latency, latency
from meshlab.simulate.verdict.table import LossTable, get_loss_table

TWO_YEARS = 730 * 86_400.0
STEPS = 56
"""How many times `compute_answers` calls ``tick``."""
MAX_DRAWN_MACHINES = 100
"""The figures of a larger cluster could show only a few of its machines and workloads, so its plan has none."""
_ANALYSIS_COUNT = 10
"""The number of progress steps, besides one per request type."""
NOTABLE_RISK = 0.05
"""A resource is at risk if it runs out within the horizon with a higher probability than this."""


@dataclass(frozen=True)
class Answers:
    """The results of all analyses of one design. `horizon` is in seconds."""

    design: ResolvedDesign
    horizon: float
    growth: float
    load: float
    samples: int
    seed: int
    day: date
    findings: tuple[Finding, ...]
    services: Mapping[str, ServiceAvailability]
    requests: tuple[Latency, ...]
    commits: Mapping[str, tuple[CommitLatency, ...]]
    fits: tuple[Fit, ...]
    runouts: tuple[Runout, ...]
    recoveries: tuple[Recovery, ...]
    bill: tuple[CostItem, ...]
    total: CostItem
    advice: tuple[Advice, ...]
    sizing: Sizing
    schedule: Schedule
    savings: Savings
    chains: tuple[ChainSummary, ...]
    impacts: tuple[Impact, ...]
    promises: tuple[GroupPromise, ...]

    @property
    def topology(self) -> Topology:
        return self.design.topology

    @property
    def table(self) -> LossTable:
        """The table of losses. A missed fork is a risk of its own, so clients count as upgraded."""
        return get_loss_table(self.design.upgraded)

    @property
    def services_down(self) -> list[str]:
        """The services that are unavailable without any further failure."""
        return [name for name, service in self.services.items() if service.unavailability == 1]

    @property
    def groups_without_quorum(self) -> list[str]:
        """The Raft groups that have too few voters on Ready nodes."""
        return [advice.group for advice in self.advice if advice.now.margin < 0]

    @property
    def has_figures(self) -> bool:
        """Whether the cluster is small enough for the plan to draw figures."""
        return len(self.topology.machines) <= MAX_DRAWN_MACHINES

    @property
    def has_chain_nodes(self) -> bool:
        """Whether the design runs a blockchain node."""
        return any(not workload.group for workload in self.topology.workloads)


def compute_answers(
    spec: Topology,
    *,
    horizon: float = TWO_YEARS,
    growth: float = 1.0,
    load: float = 0.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
    budget: float | None = None,
    progress: Progress | None = None,
    tick: Callable[[], None] | None = None,
) -> Answers:
    """Run every analysis that a capacity plan reports on.

    Parameters
    ----------
    horizon
        The planning period in seconds.
    growth
        A factor for all growth rates.
    load
        Requests per second, for one request type at a time.
    samples, seed
        Monte Carlo sample count and seed.
    day
        The date to which data sizes are projected (default: today).
    budget
        USD per month, to compare the purchase schedule with.
    progress
        Called before each analysis with the number completed, the total and its name.
    tick
        Called without arguments as the work advances, `STEPS` times.
    """
    if tick is not None:
        progress = with_ticks(progress, tick, STEPS)
    steps = StepCounter(len(REQUESTS) + _ANALYSIS_COUNT, progress)
    design = resolve(spec, day)
    topology, day = design.topology, design.day
    sampling: dict[str, Any] = {"samples": samples, "seed": seed}
    period: dict[str, Any] = {"horizon": horizon, "day": day, "growth": growth}
    requests = []
    for kind in REQUESTS:
        steps.begin(f"latency of {kind}")
        with suppress(NoSuchRequest):
            requests.append(latency(topology, kind, load=load, **sampling))
    steps.begin("N+1")
    sizing = size_workers(spec, seed=seed, progress=steps.report_substep, **period)
    schedule = build_schedule(sizing, budget, seed=seed, progress=steps.report_substep)
    steps.begin("savings")
    savings = find_savings(spec, day, growth=growth, seed=seed, progress=steps.report_substep)
    steps.begin("review")
    findings = review(topology)
    steps.begin("availability")
    services = availability(topology, seed=seed)
    steps.begin("commit latency")
    commits = {group.name: commit_latency(topology, group.name, **sampling) for group in topology.raft_groups}
    steps.begin("capacity")
    machine_fits = fits(topology, day)
    steps.begin("forecast")
    forecasts = runouts(topology, **period, **sampling)
    steps.begin("recovery")
    recovery_times = recoveries(topology, **sampling)
    steps.begin("cost")
    *bill, total = monthly_cost(topology, **sampling)
    steps.begin("quorums and chains")
    results = Answers(
        design=design,
        load=load,
        **period,
        **sampling,
        findings=findings,
        services=services,
        requests=tuple(requests),
        commits=commits,
        fits=machine_fits,
        runouts=forecasts,
        recoveries=recovery_times,
        bill=tuple(bill),
        total=total,
        advice=advise(topology, topology.not_ready),
        sizing=sizing,
        schedule=schedule,
        savings=savings,
        chains=summarize_chains(spec, day, growth, services),
        impacts=list_impacts(topology, day, services, estimate_yearly_requests(topology, services)),
        promises=list_promises(get_loss_table(design.upgraded), services),
    )
    steps.end()
    return results


@dataclass(frozen=True)
class Runout:
    """A resource, and the 10th, 50th and 90th percentile of the days until it runs out. Infinity means never."""

    resource: Resource
    p10: float
    p50: float
    p90: float

    @classmethod
    def from_forecast(cls, forecast: SampledForecast, horizon: float) -> Runout:
        return cls(forecast.summarise(horizon), *forecast.quantiles(0.1, 0.5, 0.9))


def runouts(
    topology: Topology,
    *,
    horizon: float,
    growth: float = 1.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
) -> tuple[Runout, ...]:
    """Return when each limited resource runs out, soonest first."""
    forecasts = iter_all_forecasts(topology, growth, samples, seed, day)
    results = (Runout.from_forecast(forecast, horizon) for forecast in forecasts)
    return tuple(sorted(results, key=lambda item: (item.p50, item.resource.subject, item.resource.resource)))
