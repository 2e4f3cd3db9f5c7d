"""The period that each log covers, and when the evidence was captured."""

from __future__ import annotations

import math
from pathlib import Path
from typing import NamedTuple

import orjson

from meshlab.incident.collect.files.places import about
from meshlab.incident.parse.records import OBJECT, UNPARSED
from meshlab.incident.store.store import joined

RING_BUFFER = 950_000
"""Size in bytes from which a Talos service log is assumed to have filled its ring buffer of about 1 MiB."""


class LogSpan(NamedTuple):
    """The first and last timestamp of a log in Unix seconds, and whether its beginning was overwritten."""

    first: float
    last: float
    wrapped: bool


def log_spans(folder: Path) -> dict[str, LogSpan]:
    """Return the span of each file that has log lines with timestamps.

    A log counts as wrapped if it begins in the middle of a line, fills the ring buffer of a Talos service, or is a
    ``dmesg`` without the kernel's first line.
    """
    import pyarrow.compute as compute

    spans: dict[str, LogSpan] = {}
    partial, booted = set[str](), set[str]()
    for batch in joined(folder, ("file", "line", "offset", "form", "kind", "took", "text")):
        dated = compute.is_finite(batch["latest"])
        heads = batch.filter(compute.and_not(compute.equal(batch["line"], 1), dated)).to_pylist()
        partial.update(
            row["file"] for row in heads if row["form"] == UNPARSED and row["text"][:1] not in "{["
        )
        booted.update(batch["file"].filter(compute.equal(batch["kind"], "booted")).to_pylist())
        lines = batch.filter(compute.and_(dated, compute.not_equal(batch["form"], OBJECT)))
        times = (lines["earliest"].to_numpy() + lines["latest"].to_numpy()) / 2 + lines["took"].to_numpy()
        files, begin = compute.run_end_encode(lines["file"]), 0
        for file, end in zip(files.values.to_pylist(), files.run_ends.to_pylist(), strict=True):
            first, last, _ = spans.get(file, (math.inf, -math.inf, False))
            full = lines["offset"][end - 1].as_py() > RING_BUFFER and "program" in about(file)[0]
            own, begin = times[begin:end], end
            spans[file] = LogSpan(min(first, float(own.min())), max(last, float(own.max())), full)
    partial.update(file for file in spans.keys() - booted if "dmesg" in file.rpartition("/")[2])
    return {file: span._replace(wrapped=span.wrapped or file in partial) for file, span in spans.items()}


def capture_time(folder: Path) -> float | None:
    """Return the latest timestamp or node heartbeat in Unix seconds, or None if there is none.

    Bundles and dumps do not record when they were made, so this is a lower bound.
    """
    import pyarrow.compute as compute

    times: list[float] = []
    for batch in joined(folder, ("kind", "fields")):
        dated = batch.filter(compute.is_finite(batch["latest"]))
        if dated.num_rows:
            times.append(compute.max(compute.add(dated["earliest"], dated["latest"])).as_py() / 2)
        states = batch["fields"].filter(compute.equal(batch["kind"], "state"))
        for fields in states.filter(compute.match_substring(states, '"capture":"node"')).to_pylist():
            if isinstance(seen := orjson.loads(fields).get("seen"), float):
                times.append(seen)
    return max(times, default=None)
