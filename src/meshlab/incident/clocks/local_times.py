"""Convert local times to Unix times across clock changes, and name the hour that occurs twice."""

from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import groupby, pairwise

from meshlab.incident.clocks.zones import ZoneOffsetFunction


def is_repeated(local: float, zone: ZoneOffsetFunction) -> bool:
    """Return whether a local time occurs twice, because the clocks go back."""
    return zone(local, False) > zone(local, True)


def convert_series(times: Sequence[float], zone: ZoneOffsetFunction) -> list[float]:
    """Return the Unix times of a series' local times, which are in the order of their rows, oldest or newest first."""
    steps = [later - earlier for earlier, later in pairwise(times)]
    is_descending = sum(step < 0 for step in steps) > sum(step > 0 for step in steps)
    ordered = times[::-1] if is_descending else times
    converted: list[float] = []
    for is_twice, group in groupby(ordered, lambda local: is_repeated(local, zone)):
        run = list(group)
        opens_series = not converted and len(run) < len(ordered)
        folds = _find_second_pass(run, opens_series) if is_twice else [False] * len(run)
        converted += [local - zone(local, fold) for local, fold in zip(run, folds, strict=True)]
    return converted[::-1] if is_descending else converted


def _find_second_pass(times: Sequence[float], opens_series: bool) -> list[bool]:
    """Return which consecutive times of a repeated hour belong to its second pass.

    That pass begins where the time goes back. A spreadsheet that was sorted by time has pairs of equal times instead.
    With neither, a series that begins in the hour and continues after it began in the second pass.
    """
    steps = [later - earlier for earlier, later in pairwise(times)]
    if back := next((index for index, step in enumerate(steps, 1) if step < 0), 0):
        return [index >= back for index in range(len(times))]
    if 0 in steps:
        return [False, *(step == 0 for step in steps)]
    return [opens_series] * len(times)


def describe_repeated_hour(file: str, local: float) -> str:
    """Return the warning for a file with a local time that occurs twice."""
    hour = datetime.fromtimestamp(local, UTC)
    return (
        f"{file}: the hour from {hour:%H}:00 on {hour:%Y-%m-%d} is ambiguous, because the clocks went back."
        " Its times were placed by the order of the lines; export it in UTC to be sure."
    )
