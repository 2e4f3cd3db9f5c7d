"""The `--crews`, `--repair-order` and `--inspection` options of `meshlab availability`.

A repair crew fixes one component at a time, so with few crews failed components have to queue. A "mission" is a
fixed period that starts with all components healthy.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import parse_duration_option, show_activity, table
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.crews import CrewAvailability, Crews
    from meshlab.model import Topology


@dataclass(frozen=True)
class CrewOptions:
    """The repair crew options from the command line, not yet validated."""

    count: int
    """0 means unlimited."""
    order: str
    """``first``, ``random``, or comma-separated component names and kinds, the most urgent first."""
    inspection: str | None
    """The time spent before each repair, such as ``30m``; None for no inspection."""

    def resolve(self, topology: Topology) -> Crews:
        """Build the crews, looking up the names and kinds of a priority list in the topology.

        Raises
        ------
        InputError
            An order or inspection time is given without crews, or a name is neither a component nor a kind.
        """
        from meshlab.availability.crews import Crews, RepairOrder

        if not self.count and (self.order != "first" or self.inspection):
            raise InputError.single("--crews", "required by --repair-order and --inspection", "add --crews 1")
        inspection_s = (
            parse_duration_option("--inspection", self.inspection, "for example 30m")
            if self.inspection
            else 0.0
        )
        if self.order in ("first", "random"):
            order = RepairOrder.FIRST_COME if self.order == "first" else RepairOrder.RANDOM
            return Crews(self.count, order, inspection_s)
        ranks: dict[str, int] = {}
        for rank, selector in enumerate(self.order.split(",")):
            matches = [c.name for c in topology if selector in (c.name, c.kind)]
            if not matches:
                raise InputError.single(
                    "--repair-order",
                    f"unknown component or kind {selector!r}",
                    "give first, random, or names and kinds, the most urgent first: site,zone,machine",
                )
            for name in matches:
                ranks.setdefault(name, rank)
        return Crews(self.count, RepairOrder.PRIORITY, inspection_s, ranks)


def solve_with_crews(
    topology: Topology,
    services: list[str],
    crews: Crews,
    mission_s: float | None,
    sampler_options: dict[str, Any],
    progress: Callable[[str], Callable[[str, int], None]],
) -> dict[str, CrewAvailability]:
    """Compute each service's availability with limited repair crews, exactly where feasible."""
    from meshlab.availability import structure
    from meshlab.availability.crews import availability_with_crews
    from meshlab.availability.trees.chain_recovery import collect_reliabilities
    from meshlab.availability.trees.formula import to_failure_circuit

    formulas = structure(topology)
    results = {}
    for name in services:
        report = progress(name)
        with show_activity(f"{name}: modelling repair crews"):
            results[name] = availability_with_crews(
                to_failure_circuit(formulas[name]),
                collect_reliabilities(topology, name),
                crews,
                end=mission_s,
                progress=lambda phase, report=report: report(phase, 0),  # type: ignore[misc]
                **sampler_options,
            )
    return results


def format_crew_table(
    unlimited_results: dict[str, ServiceAvailability],
    results: dict[str, CrewAvailability],
    services: Sequence[str],
) -> str:
    """Return a table that compares unavailability with limited and unlimited crews."""
    rows = []
    for name in services:
        result = results[name]
        steady_state = result.unavailability
        mission = result.mission
        rows.append(
            [
                name,
                _format_estimate(steady_state.low, steady_state.mid, steady_state.high)
                if steady_state
                else "",
                f"{unlimited_results[name].unavailability:.5g}",
                *(
                    [f"{mission.unavailability.mid:.4g}", f"{mission.unreliability.mid:.4g}"]
                    if mission
                    else []
                ),
                f"{result.method}: {result.method_reason}",
            ]
        )
    first_result = next(iter(results.values()))
    crews = first_result.crews
    mission = first_result.mission
    title = f"repair crews: {crews.count}, order: {crews.order.value}; each service is modelled separately"
    mission_columns = (
        [f"unavailability over {mission.seconds / 86400:g} days", "chance of an outage"] if mission else []
    )
    return table(
        title, ["service", "unavailability", "with unlimited crews", *mission_columns, "method"], rows
    )


def _format_estimate(low: float, mid: float, high: float) -> str:
    """Format a value, with its interval if the bounds differ within five significant digits."""
    if f"{low:.5g}" == f"{high:.5g}":
        return f"{mid:.5g}"
    return f"{mid:.5g} ({low:.5g} to {high:.5g})"
