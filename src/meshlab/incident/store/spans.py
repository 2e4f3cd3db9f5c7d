"""The period that each log covers, and when the evidence was captured."""

import math
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

import orjson

from meshlab.incident.clocks.zones import MAX_UTC_OFFSET_S, QUARTER_HOUR_S
from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.parse.located import OBJECT, UNPARSED
from meshlab.incident.store.store import (
    compute_midpoints,
    is_in,
    iter_file_ranges,
    iter_values,
    read_joined_batches,
)

RING_BUFFER_BYTES = 950_000
"""Size in bytes from which a Talos service log is assumed to have filled its ring buffer of about 1 MiB."""


class LogSpan(NamedTuple):
    """The first and last timestamp of a log in Unix seconds, and whether its beginning was overwritten."""

    first: float
    last: float
    wrapped: bool


def read_log_spans(folder: Path) -> dict[str, LogSpan]:
    """Return the span of each file that has log lines with timestamps.

    A log counts as wrapped if it begins in the middle of a line, fills the ring buffer of a Talos service, or is a
    ``dmesg`` without the kernel's first line.
    """
    import numpy as np

    spans: dict[str, LogSpan] = {}
    truncated_files = set[str]()
    files_with_boot = set[str]()
    for batch in read_joined_batches(folder, ("file", "line", "offset", "form", "kind", "took", "text")):
        is_dated = np.isfinite(batch["latest"])
        first_lines = batch.filter(
            (batch["line"].to_numpy() == 1) & ~is_dated & is_in(batch["form"], UNPARSED)
        )
        truncated_files.update(
            file for file, text in iter_values(first_lines, ("file", "text")) if text[:1] not in "{["
        )
        files_with_boot.update(batch["file"].filter(is_in(batch["kind"], "booted")).to_pylist())
        lines = batch.filter(is_dated & ~is_in(batch["form"], OBJECT))
        times = compute_midpoints(lines) + lines["took"].to_numpy()
        for file, file_rows in iter_file_ranges(lines):
            first_time, last_time, _ = spans.get(file, (math.inf, -math.inf, False))
            buffer_full = (
                lines["offset"][file_rows.stop - 1].as_py() > RING_BUFFER_BYTES
                and "program" in infer_origin(file)[0]
            )
            spans[file] = LogSpan(
                min(first_time, float(times[file_rows].min())),
                max(last_time, float(times[file_rows].max())),
                buffer_full,
            )
    truncated_files.update(
        file for file in spans.keys() - files_with_boot if "dmesg" in file.rpartition("/")[2]
    )
    return {
        file: span._replace(wrapped=span.wrapped or file in truncated_files) for file, span in spans.items()
    }


def estimate_capture_time(folder: Path, assumed_zones: Collection[str] = ()) -> float | None:
    """Return the latest reliable timestamp or node heartbeat in Unix seconds, or None if there is no timestamp.

    Bundles and dumps do not record when they were made, so this is a lower bound. A timestamp is unreliable if its
    clock is uncertain, or its stream is among `assumed_zones`. Such a timestamp counts only if no time zone can explain
    its lead over the reliable ones.
    """
    import numpy as np

    reliable_times = [-math.inf]
    unreliable_times = [-math.inf]
    for batch in read_joined_batches(folder, ("kind", "fields", "stream", "took")):
        is_dated = np.isfinite(batch["latest"])
        end_times = compute_midpoints(batch) + batch["took"].to_numpy()
        is_precise = batch["latest"].to_numpy() < batch["earliest"].to_numpy() + QUARTER_HOUR_S
        is_reliable = is_dated & is_precise & ~is_in(batch["stream"], *assumed_zones)
        reliable_times.append(float(end_times[is_reliable].max(initial=-math.inf)))
        unreliable_times.append(float(end_times[is_dated & ~is_reliable].max(initial=-math.inf)))
        for fields in batch["fields"].filter(is_in(batch["kind"], "state")).to_pylist():
            if '"capture":"node"' in fields and isinstance(
                heartbeat_time := orjson.loads(fields).get("seen"), float
            ):
                reliable_times.append(heartbeat_time)
    reliable = max(reliable_times)
    latest = max(reliable, *unreliable_times)
    if not math.isfinite(latest):
        return None
    may_be_local_time = QUARTER_HOUR_S <= latest - reliable <= MAX_UTC_OFFSET_S + QUARTER_HOUR_S
    return reliable if may_be_local_time else latest
