"""Whether everything fits, in sentences: what does not, what nobody knows, what has less than is advised."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.planning.capacity.fits import Fit
from meshlab.planning.capacity.forecast import Resource

_SAME = {"disk space": "storage"}
"""What a forecast calls otherwise than the machines' own table."""


@dataclass(frozen=True)
class Room:
    """What is short, what is unknown, and what is scarce, a sentence each."""

    short: tuple[str, ...]
    unknown: tuple[str, ...]
    scarce: tuple[str, ...]

    @property
    def verdict(self) -> str:
        """Everything fits only where everything was held against something."""
        if self.short:
            return f"does not fit: {'; '.join(self.short)}"
        return "no shortfall found, but some sizing inputs are unknown" if self.unknown else "everything fits"


def lacking(fits: Iterable[Fit], resources: Iterable[Resource]) -> tuple[Fit | Resource, ...]:
    """Gives what does not fit; what a forecast says again of a machine is left out."""
    short: dict[tuple[str, str], Fit | Resource] = {
        (fit.machine, fit.resource): fit for fit in fits if not fit.fits
    }
    for one in resources:
        if not one.fits:
            short.setdefault((one.subject, _SAME.get(one.resource, one.resource)), one)
    return tuple(short.values())


def room(fits: Iterable[Fit], resources: Iterable[Resource]) -> Room:
    """Gives what both say of a design; what they say alike is said once."""
    found = tuple(fits)
    short = [one.reason for one in lacking(found, resources)]
    return Room(
        tuple(dict.fromkeys(short)),
        _together((fit.unknown, fit.machine) for fit in found),
        _together((fit.advice, fit.machine) for fit in found),
    )


def _together(said: Iterable[tuple[str, str]]) -> tuple[str, ...]:
    """Gives each sentence once, after the machines that it is said of."""
    machines: dict[str, list[str]] = {}
    for text, machine in said:
        if text:
            machines.setdefault(text, []).append(machine)
    return tuple(f"{_listed(names)}: {text}" for text, names in machines.items())


def _listed(names: list[str], most: int = 5) -> str:
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more
