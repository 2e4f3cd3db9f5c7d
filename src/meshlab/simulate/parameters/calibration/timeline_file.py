"""Read and validate a timeline's JSON file for calibration, reporting each problem with its line."""

import math
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypeGuard

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing import JSON_LIMITS, parse_json, parse_yaml, read_text
from meshlab.model.states import State
from meshlab.model.timeline import MAX_UNIX_TIME, Timeline
from meshlab.simulate.parameters.calibration.histories import RecordedTimeline

JsonPath = tuple[str | int, ...]


def read_history(path: Path) -> RecordedTimeline:
    """Read an incident's ``timeline.json`` or the output of ``observe --json``.

    Raises
    ------
    InputError
        The file is not a timeline, or has negative durations, overlapping states or decreasing timestamps.
    """
    return parse_history(read_text(path, JSON_LIMITS), str(path))


def parse_history(text: str, file: str) -> RecordedTimeline:
    """Parse a timeline from JSON text; see `read_history`."""
    data = parse_json(text, file)
    if not isinstance(data, dict) or not {"origin", "horizon_s", "intervals"} <= data.keys():
        raise InputError.single(file, "not a timeline: origin, horizon_s and intervals are required", "", 1)
    problems = list(_find_problems(data))
    if problems:
        from meshlab.model.spec.validation.source_map import YamlSourceMap

        source_map = YamlSourceMap(file, parse_yaml(text, file))
        raise InputError(
            Problem(file, *source_map.locate(json_path), message, "correct the timeline or omit this file")
            for json_path, message in problems
        )
    try:
        return RecordedTimeline(Timeline.from_dict(data).shifted(0.0), file)
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise InputError.single(file, f"not a timeline: {error}") from None


def _find_problems(data: dict[str, Any]) -> Iterator[tuple[JsonPath, str]]:
    horizon = data["horizon_s"]
    if not _is_finite_number(horizon) or horizon < 0:
        yield ("horizon_s",), f"horizon_s must be a non-negative number, got {horizon!r}"
        return
    epoch = data.get("epoch")
    if epoch is not None and (not _is_finite_number(epoch) or not 0 <= epoch <= MAX_UNIX_TIME):
        yield ("epoch",), f"epoch must be a Unix timestamp, got {epoch!r}"
    last_interval_by_component: dict[str, tuple[float, str]] = {}
    if not isinstance(data["intervals"], list):
        yield ("intervals",), "the timeline's intervals must be a list"
        return
    rows = [(i, row) for i, row in enumerate(data["intervals"]) if isinstance(row, dict)]
    for index, row in sorted(rows, key=lambda r: (str(r[1].get("component")), _get_start_s(r[1]))):
        json_path: JsonPath = ("intervals", index)
        start = row.get("start_s")
        end = row.get("end_s")
        name = str(row.get("component"))
        if not (_is_finite_number(start) and _is_finite_number(end)):
            yield json_path, f"an interval of {name} needs numeric start_s and end_s"
            continue
        if row.get("state") not in {str(state) for state in State}:
            yield (*json_path, "state"), f"unknown state {row.get('state')!r}"
        if end < start:
            yield (
                (*json_path, "end_s"),
                f"{name} has an interval ({row.get('state')}) of negative length ({end - start:.6g} s)",
            )
        # Logs may describe intervals that end before time 0. These are dropped later, not rejected.
        elif (start < -1e-9 and end > 0) or end > horizon + 1e-6:
            yield (
                json_path,
                f"{name}: the interval {start:g} to {end:g} s is outside the {horizon:g} s recording",
            )
        previous = last_interval_by_component.get(name)
        if previous is not None and start < previous[0] - 1e-9 and end >= start:
            yield (
                json_path,
                f"intervals overlap: {name} is {row.get('state')} from {start:g} s, but {previous[1]} until "
                f"{previous[0]:g} s",
            )
        last_interval_by_component[name] = (max(end, previous[0] if previous else end), str(row.get("state")))
    all_series = data.get("series", ())
    for index, series in enumerate(all_series if isinstance(all_series, list) else ()):
        times = series.get("times_s", ()) if isinstance(series, dict) else ()
        if not (isinstance(times, list) and all(_is_finite_number(time) for time in times)):
            continue  # Reported when the Timeline is built.
        reversal = next((i for i in range(1, len(times)) if times[i] < times[i - 1]), None)
        if reversal is not None:
            yield (
                ("series", index, "times_s", reversal),
                f"{series.get('component')}, {series.get('quantity')}: the clock went back from "
                f"{times[reversal - 1]:g} to {times[reversal]:g} s",
            )


def _get_start_s(row: dict[str, Any]) -> float:
    value = row.get("start_s")
    return float(value) if isinstance(value, (int, float)) else 0.0


def _is_finite_number(value: object) -> TypeGuard[float]:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value)
