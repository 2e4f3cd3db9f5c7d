"""Everything that a capacity plan asks of one design, answered once."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import date
from typing import TYPE_CHECKING, Any

from meshlab.model import Topology
from meshlab.planning.progress import Progress, StepCounter, with_ticks
from meshlab.planning.reference_date import today
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.model.scheduling.redundancy import Loss
    from meshlab.planning.advise import Advice
    from meshlab.planning.capacity import Fit, Recovery
    from meshlab.planning.cost import CostItem
    from meshlab.planning.explore.sizing import Sizing
    from meshlab.planning.latency import CommitLatency, Latency
    from meshlab.planning.report.dates import Runout
    from meshlab.review import Finding

TWO_YEARS = 730 * 86_400.0
STEPS = 56
"""How many times `answers` calls ``tick`` for each design."""


@dataclass(frozen=True)
class Answers:
    """What the models say of one design; times in seconds unless they are named otherwise."""

    topology: Topology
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
    changed: Mapping[str, Answers] = field(default_factory=dict)
    sizing: Sizing | None = None
    losses: tuple[Loss, ...] = ()


def answers(
    topology: Topology,
    *,
    horizon: float = TWO_YEARS,
    growth: float = 1.0,
    load: float = 0.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
    changed: Mapping[str, Topology] | None = None,
    progress: Progress | None = None,
    tick: Callable[[], None] | None = None,
) -> Answers:
    """Gives the answers to every question of a capacity plan.

    Parameters
    ----------
    horizon
        Seconds from today that the plan has to last.
    growth
        How many times as fast as the table's everything grows.
    load
        Requests a second of each kind, one kind at a time.
    samples, seed
        Worlds; the same seed gives the same bits.
    day
        The day of the plan, to which sizes have grown since they were read; today where none is given.
    changed
        Other designs to hold beside it, by what they change.
    progress
        Called before each question with how many are answered, how many there are, and which comes next.
    tick
        Called without arguments as the work advances, `STEPS` times for each design.
    """
    from meshlab.planning.latency import REQUESTS

    others = changed or {}
    if tick is not None:
        progress = with_ticks(progress, tick, STEPS * (1 + len(others)))
    steps = StepCounter((len(REQUESTS) + len(_QUESTIONS)) * (1 + len(others)), progress)
    asked = _Asked(horizon, growth, load, samples, seed, day or today())
    found = _answered(topology, asked, steps, "")
    beside = {name: _answered(other, asked, steps, f"{name}: ") for name, other in others.items()}
    steps.end()
    return replace(found, changed=beside)


@dataclass(frozen=True)
class _Asked:
    horizon: float
    growth: float
    load: float
    samples: int
    seed: int
    day: date


_QUESTIONS = (
    "review",
    "availability",
    "commit latency",
    "capacity",
    "N+1",
    "forecast",
    "recovery",
    "cost",
    "quorums",
)


def _answered(topology: Topology, asked: _Asked, steps: StepCounter, which: str) -> Answers:
    from meshlab.availability import availability
    from meshlab.model.scheduling import n_plus_one
    from meshlab.planning.advise import advise
    from meshlab.planning.capacity import fits, recoveries
    from meshlab.planning.cost import monthly_cost
    from meshlab.planning.explore.sizing import size_workers
    from meshlab.planning.latency import REQUESTS, NoSuchRequest, commit_latency, latency
    from meshlab.planning.report.dates import runouts
    from meshlab.review import review

    samples = asked.samples
    seed = asked.seed
    requests = []
    for kind in REQUESTS:
        steps.begin(f"{which}latency of {kind}")
        with suppress(NoSuchRequest):
            requests.append(latency(topology, kind, load=asked.load, samples=samples, seed=seed))
    questions: dict[str, Callable[[], Any]] = {
        "review": lambda: review(topology),
        "availability": lambda: availability(topology, seed=seed),
        "commit latency": lambda: {
            g.name: commit_latency(topology, g.name, samples=samples, seed=seed) for g in topology.raft_groups
        },
        "capacity": lambda: fits(topology, asked.day),
        "N+1": lambda: size_workers(
            topology, horizon=asked.horizon, day=asked.day, growth=asked.growth, seed=seed
        ),
        "forecast": lambda: runouts(
            topology, horizon=asked.horizon, growth=asked.growth, samples=samples, seed=seed, day=asked.day
        ),
        "recovery": lambda: recoveries(topology, samples=samples, seed=seed),
        "cost": lambda: monthly_cost(topology, samples=samples, seed=seed),
        "quorums": lambda: advise(topology, topology.not_ready),
    }
    found: dict[str, Any] = {}
    for name in _QUESTIONS:
        steps.begin(f"{which}{name}")
        found[name] = questions[name]()
    *bill, total = found["cost"]
    return Answers(
        topology=topology,
        horizon=asked.horizon,
        growth=asked.growth,
        load=asked.load,
        samples=asked.samples,
        seed=asked.seed,
        day=asked.day,
        findings=found["review"],
        services=found["availability"],
        requests=tuple(requests),
        commits=found["commit latency"],
        fits=found["capacity"],
        runouts=found["forecast"],
        recoveries=found["recovery"],
        bill=tuple(bill),
        total=total,
        advice=found["quorums"],
        sizing=found["N+1"],
        losses=n_plus_one(topology),
    )
