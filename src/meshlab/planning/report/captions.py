"""Find a table of a capacity plan by its caption."""

from __future__ import annotations

import re

from meshlab.model.topology import UnknownComponent
from meshlab.planning.report.document import Report, Table, to_plain_text

# Current wording: released wording, by which users' notebooks select tables.
_RELEASED = {
    "Key results; each number links": "Question by question; each number leads",
    "Each single loss today": "Each single loss at today's requests",
    "Highest priority first": "In this order",
    "per year, with p05 to p95 intervals": "in a year, with what is not known of the rates",
    "Minimal cut sets": "The smallest sets of failures that take each service, the likeliest first",
    "End-to-end request latency": "Each kind of request, from its client to its answer",
    "Commit latency of": "Commit of",
    "Time until each resource runs out,": "When each resource is used up, the",
    "Current demand and capacity per machine": "What each machine's workloads take today, of what it has",
    "Required and available disk performance": "What is written on each disk, at the least, of what it does",
    "Minimum workload requirements, and data size": "What each workload needs at the least, and what it stores",
    "Time to catch up": "From the outage's end, or the disk's loss, until the node has caught up, or the voter "
    "has everything",
    "Monthly cost in USD": "The bill of a month in US dollars, cloud and rack alike, the biggest item first",
    "Raft groups": "Each raft group",
    "most severe first": "the gravest first",
    "Results by design": "The same questions of each design, answered with the same worlds",
    "Limits applied to every design": "What every design was asked to keep to, and which of it bound",
}


def find_table(plan: Report, prefix: str) -> Table:
    """Return the first table whose current or released caption starts with `prefix`."""
    blocks = (block for section in plan.sections for block in section.blocks)
    tables = {to_plain_text(block.caption): block for block in blocks if isinstance(block, Table)}
    for caption, table in tables.items():
        released = re.sub("|".join(_RELEASED), lambda match: _RELEASED[match[0]], caption)
        if caption.startswith(prefix) or released.startswith(
            prefix.replace("workloads ask for", "workloads take")
        ):
            return table
    # The error lists at most 20 names, so drop the qualifiers that make similar captions differ.
    short_captions = dict.fromkeys(re.split(r"[,;:]| of | that ", caption)[0] for caption in tables)
    raise UnknownComponent(prefix, list(short_captions)[:20], "table")
