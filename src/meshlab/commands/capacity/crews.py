"""What `meshlab availability` says of few repair crews: `--crews`, `--repair-order` and `--inspection`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import span, table, working
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.crews import Crews, Repaired
    from meshlab.model import Topology


@dataclass(frozen=True)
class AskedCrews:
    """The options of crews as they were given."""

    count: int
    order: str
    inspection: str | None

    def of(self, topology: Topology) -> Crews:
        """Gives the crews; an order of names and kinds is looked up in the topology.

        Raises
        ------
        InputError
            An order or an inspection without crews, or a name that is neither a component nor a kind.
        """
        from meshlab.availability.crews import Crews, Order

        if not self.count and (self.order != "first" or self.inspection):
            raise InputError.single("--crews", "required by --repair-order and --inspection", "add --crews 1")
        inspection = span("--inspection", self.inspection, "for example 30m") if self.inspection else 0.0
        if self.order in ("first", "random"):
            order = Order.FIRST_COME if self.order == "first" else Order.RANDOM
            return Crews(self.count, order, inspection)
        ranks: dict[str, int] = {}
        for rank, word in enumerate(self.order.split(",")):
            named = [c.name for c in topology if word in (c.name, c.kind)]
            if not named:
                raise InputError.single(
                    "--repair-order",
                    f"unknown component or kind {word!r}",
                    "give first, random, or names and kinds, the most urgent first: site,zone,machine",
                )
            for name in named:
                ranks.setdefault(name, rank)
        return Crews(self.count, Order.PRIORITY, inspection, ranks)


def with_crews(
    topology: Topology,
    services: list[str],
    crews: Crews,
    seconds: float | None,
    how: dict[str, Any],
    progress: Callable[[str], Callable[[str, int], None]],
) -> dict[str, Repaired]:
    """Answers each service with so many crews, exactly where that can be done."""
    from meshlab.availability import structure
    from meshlab.availability.crews import repaired
    from meshlab.availability.trees.formula import failure

    formulas = structure(topology)
    parts = {c.name: c.reliability for c in topology if c.reliability}
    found = {}
    for name in services:
        told = progress(name)
        with working(f"{name}: modelling repair crews"):
            found[name] = repaired(
                failure(formulas[name]),
                parts,
                crews,
                end=seconds,
                progress=lambda what, told=told: told(what, 0),  # type: ignore[misc]
                **how,
            )
    return found


def told_crews(exact: dict[str, ServiceAvailability], found: dict[str, Repaired]) -> str:
    """Gives the table of services with so many crews, beside as many as are needed."""
    rows = []
    for name, one in found.items():
        steady = one.unavailability
        mission = one.mission
        rows.append(
            [
                name,
                _between(steady.low, steady.mid, steady.high) if steady else "",
                f"{exact[name].unavailability:.5g}",
                *(
                    [f"{mission.unavailability.mid:.4g}", f"{mission.unreliability.mid:.4g}"]
                    if mission
                    else []
                ),
                f"{one.method}: {one.why}",
            ]
        )
    first = next(iter(found.values()))
    crews = first.crews
    mission = first.mission
    title = f"repair crews: {crews.count}, order: {crews.order.value}; each service is modelled separately"
    over = [f"unavailability over {mission.seconds / 86400:g} days", "chance of an outage"] if mission else []
    return table(title, ["service", "unavailability", "with unlimited crews", *over, "method"], rows)


def _between(low: float, mid: float, high: float) -> str:
    """Gives a number, and its interval where that shows in five digits."""
    if f"{low:.5g}" == f"{high:.5g}":
        return f"{mid:.5g}"
    return f"{mid:.5g} ({low:.5g} to {high:.5g})"
