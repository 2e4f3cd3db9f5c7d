"""Say what was read from each column of the user's measurements, and how the requests compare with the spec."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_size
from meshlab.capacity.usage.request_units import names_requests
from meshlab.capacity.usage.series import UNUSED
from meshlab.model import Topology
from meshlab.model.inputs import Measurement

if TYPE_CHECKING:
    from meshlab.capacity.usage.batches import UsageBatch

_MAX_LISTED = 12


def list_unused_columns(batch: UsageBatch) -> list[str]:
    """Return the notes on unused table columns, which cite a line. Those on query results would be too many."""
    return [note for note in batch.inputs.notes if re.search(rf":\d+{UNUSED}", note) and "://" not in note]


def list_request_notes(topology: Topology) -> list[str]:
    """Return what was not used or was assumed about the measured requests."""
    notes = list(filter(names_requests, topology.inputs.notes))
    return [*describe_lower_peaks(topology), *notes[:_MAX_LISTED]]


def describe_readings(topology: Topology) -> list[str]:
    """Return a line for what each column gave, and then the unused ones. A file of many series gets one line."""
    inputs = topology.inputs
    readings = (*inputs.rates, *inputs.measurements)
    counts = Counter(map(_get_file, readings))
    lines = [
        f"{_get_file(item)}: {join_truncated(map(repr, item.columns), 3)} is {_describe(item)}"
        for item in readings
        if counts[_get_file(item)] <= _MAX_LISTED and not item.is_synthetic
    ]
    lines += [
        f"{file}: {count:,} measurements (see .capacity().usage())"
        for file, count in counts.items()
        if count > _MAX_LISTED
    ]
    lines += [f"the measured {item.quantity} of {item.subject} (see .chains())" for item in inputs.outcomes]
    unused = [note for batch in inputs.batches for note in list_unused_columns(batch)]
    return [*lines, *dict.fromkeys([*unused[:_MAX_LISTED], *list_request_notes(topology)])]


def _get_file(measurement: Measurement) -> str:
    """Return the source without its quality tag, such as ``[M]``."""
    return measurement.source.partition(" [")[0]


def _describe(measurement: Measurement) -> str:
    level, subject = measurement.trend.level, measurement.subject
    match measurement.resource:
        case "requests":
            return f"the requests to {subject}, peak {format_rate(level)} per second"
        case "cores":
            return f"the CPU use of {subject}, peak {level:.3g} cores"
        case "writes" | "traffic":
            return f"the {measurement.resource} of {subject}, peak {humanize_size(level)} per second"
    return f"the {measurement.resource} use of {subject}, peak {humanize_size(level)}"


def format_rate(rate: float) -> str:
    return f"{rate:,.0f}" if rate >= 100 else f"{rate:.3g}"


def list_measured_requests(topology: Topology) -> list[Measurement]:
    """Return the measured requests to the chains that the design still has."""
    chains = {workload.name for workload in topology.workloads if workload.is_blockchain}
    return [item for item in topology.inputs.rates if item.resource == "requests" and item.subject in chains]


def describe_lower_peaks(topology: Topology) -> Iterator[str]:
    """Yield a note for each Service whose measured peak is below the stated one, which then counts."""
    peaks = {item.subject: item.trend.level for item in list_measured_requests(topology)}
    for service in topology.platform.chain_services if peaks else ():
        measured = sum(peaks.get(name, 0.0) for name in service.workload_names)
        stated = sum(workload.requests_per_second for workload in service.workloads)
        if peaks.keys() & set(service.workload_names) and measured < 0.99 * stated:
            yield (
                f"The measured peak of {service.main.name}, {format_rate(measured)} requests per second, is below "
                f"the stated {format_rate(stated)}, which counts. To use the measured one, lower `requests-per-second`"
            )
