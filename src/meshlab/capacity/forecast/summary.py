"""Summarise capacity checks as sentences about shortfalls, unknown inputs and recommendations."""

from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_truncated
from meshlab.capacity.forecast.fits import Fit
from meshlab.capacity.forecast.forecast import Resource


@dataclass(frozen=True)
class CapacitySummary:
    """The result of the capacity checks, as sentences for the user.

    ``shortages`` describes resources that are insufficient. ``unknown`` describes missing inputs. ``scarce``
    describes resources that are below the recommended amount, and cores that are below a workload's minimum.
    """

    shortages: tuple[str, ...]
    unknown: tuple[str, ...]
    scarce: tuple[str, ...]

    @property
    def verdict(self) -> str:
        """The overall result. It is "everything fits" only if no input is unknown."""
        if self.shortages:
            return f"does not fit: {'; '.join(self.shortages)}"
        return "no shortfall found, but some sizing inputs are unknown" if self.unknown else "everything fits"


def find_shortfalls(fits: Iterable[Fit], resources: Iterable[Resource]) -> tuple[Fit | Resource, ...]:
    """Return the checks and forecasts that do not fit, omitting forecasts that repeat a check."""
    shortfalls: dict[tuple[str, str], Fit | Resource] = {
        (fit.machine, fit.resource): fit for fit in fits if not fit.fits
    }
    for forecast in resources:
        if not forecast.fits:
            shortfalls.setdefault(
                (forecast.subject, forecast.resource.replace("disk space", "storage")), forecast
            )
    return tuple(shortfalls.values())


def summarise_capacity(fits: Iterable[Fit], resources: Iterable[Resource]) -> CapacitySummary:
    """Combine fit checks and forecasts into a summary without duplicates."""
    checks = tuple(fits)
    reasons = [shortfall.reason for shortfall in find_shortfalls(checks, resources)]
    return CapacitySummary(
        tuple(dict.fromkeys(reasons)),
        _group_by_message((fit.unknown, fit.machine) for fit in checks),
        _group_by_message((fit.advice, fit.machine) for fit in checks),
    )


def _group_by_message(messages: Iterable[tuple[str, str]]) -> tuple[str, ...]:
    """Return each distinct message, prefixed with the machines it applies to."""
    machines: dict[str, list[str]] = {}
    for text, machine in messages:
        if text:
            machines.setdefault(text, []).append(machine)
    return tuple(f"{join_truncated(names, 5)}: {text}" for text, names in machines.items())
