"""Monte Carlo cross-checks of the exact results of `meshlab availability`.

Each service's fault tree is compiled to a Boolean circuit, which is evaluated for random component failures. A
"mission" is a fixed period that starts with all components healthy.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import table
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.sampling import Crews, MissionEstimate, UnavailabilityEstimate
    from meshlab.model import Topology


@dataclass(frozen=True)
class SamplingOptions:
    """The sampling options from the command line. True if sampling was requested."""

    samples: int | None
    half_width: str | None
    """The margin to sample until, instead of a fixed count: absolute (``1e-6``) or relative (``10%``)."""
    seed: int
    workers: int
    """The number of threads."""
    scheduler: str
    """The address of a Dask scheduler; empty to sample locally."""

    def __bool__(self) -> bool:
        return self.samples is not None or self.half_width is not None

    def to_sampler_arguments(self) -> dict[str, Any]:
        from meshlab.availability.sampling import HalfWidth

        width = HalfWidth.parse(self.half_width) if self.half_width is not None else None
        return {
            "samples": self.samples,
            "half_width": width,
            "seed": self.seed,
            "workers": self.workers,
            "scheduler": self.scheduler,
        }

    def check(self) -> None:
        """Raise `InputError` if the options conflict."""
        if self.samples is not None and self.half_width is not None:
            raise InputError.single(
                "--half-width", "cannot be combined with --samples", "use only one of them"
            )
        if not self and self.scheduler:
            raise InputError.single(
                "--scheduler", "applies only to sampling", "add --samples N or --half-width X"
            )


def sample_services(
    topology: Topology, services: list[str], options: SamplingOptions
) -> dict[str, UnavailabilityEstimate]:
    """Sample each service's steady-state unavailability, with progress on a terminal."""
    from meshlab.availability import structure
    from meshlab.availability.sampling import CircuitProgram, sample
    from meshlab.availability.trees.formula import to_failure_circuit
    from meshlab.availability.trees.rates import collect_rates, to_unavailabilities

    formulas = structure(topology, only=services)
    results = {}
    for name in services:
        unavailabilities = to_unavailabilities(collect_rates(topology, name))
        with _show_progress(name, " samples") as update:
            results[name] = sample(
                CircuitProgram.from_circuit(to_failure_circuit(formulas[name]), unavailabilities),
                progress=update,
                **options.to_sampler_arguments(),
            )
    return results


def sample_missions(
    topology: Topology, services: list[str], options: SamplingOptions, mission_s: float, crews: Crews
) -> dict[str, MissionEstimate]:
    """Sample each service over a mission. `crews` limits how many components are repaired at once."""
    from meshlab.availability import structure
    from meshlab.availability.sampling import sample_mission
    from meshlab.availability.trees.chain_recovery import collect_reliabilities
    from meshlab.availability.trees.formula import to_failure_circuit

    formulas = structure(topology, only=services)
    results = {}
    for name in services:
        with _show_progress(name, " replicates") as update:
            results[name] = sample_mission(
                to_failure_circuit(formulas[name]),
                collect_reliabilities(topology, name),
                end=mission_s,
                crews=crews,
                progress=update,
                **options.to_sampler_arguments(),
            )
    return results


@contextmanager
def _show_progress(name: str, unit: str) -> Iterator[Callable[[int, float, tuple[float, float]], None]]:
    from tqdm import tqdm

    quiet = not sys.stderr.isatty()
    with tqdm(desc=name, unit=unit, unit_scale=True, file=sys.stderr, disable=quiet, leave=False) as bar:

        def update(done: int, estimate: float, interval: tuple[float, float]) -> None:
            bar.update(done - bar.n)
            bar.set_postfix_str(f"{estimate:.3g} ({interval[0]:.3g} to {interval[1]:.3g})", refresh=False)

        yield update


def format_comparison(
    exact_results: dict[str, ServiceAvailability],
    results: dict[str, UnavailabilityEstimate],
    services: Sequence[str],
) -> str:
    """Return a table that compares exact and sampled unavailability."""
    rows = []
    for name in services:
        result = results[name]
        low, high = result.interval
        contains_exact = low <= exact_results[name].unavailability <= high
        rows.append(
            [
                name,
                f"{exact_results[name].unavailability:.4g}",
                f"{result.unavailability:.4g}",
                f"{low:.4g} to {high:.4g}",
                "inside" if contains_exact else "outside",
                f"{result.samples:,}",
                result.method,
            ]
        )
    title = "exact and sampled unavailability (1 in 20 intervals is expected to miss the exact value)"
    columns = ["service", "exact", "sampled", "95 % interval", "exact is", "samples", "method"]
    return table(title, columns, rows)


def format_missions(results: dict[str, MissionEstimate], services: Sequence[str]) -> str:
    """Return the table of sampled missions."""
    rows = []
    for name in services:
        result = results[name]
        low, high = result.interval
        outage_low, outage_high = result.unreliability_interval
        rows.append(
            [
                name,
                f"{result.unavailability:.3g} ({low:.3g} to {high:.3g})",
                f"{result.unreliability:.3g} ({outage_low:.3g} to {outage_high:.3g})",
                f"{result.outages:.3g}",
                f"{result.samples:,}",
            ]
        )
    result = next(iter(results.values()))
    crews = f"repair crews: {result.crews.count or 'as many as needed'}"
    title = f"sampled over {result.end / 86400:g} days, starting healthy, {crews} (95 % intervals)"
    columns = ["service", "unavailability", "chance of an outage", "outages", "replicates"]
    return table(title, columns, rows)
