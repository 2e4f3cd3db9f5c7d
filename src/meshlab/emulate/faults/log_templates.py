"""Render the log lines that the fault catalogue gives for faults the emulator cannot cause."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from string import Template

from meshlab.emulate.pods.chain.table import EMULATED_CHAINS
from meshlab.incident.catalogue.interface import InjectedLog
from meshlab.incident.catalogue.table import FAULTS


def render(log: InjectedLog, now: datetime, **names: str) -> list[str]:
    """Return the lines as logged at a UTC time, a millisecond apart so that they do not count as copies."""
    return [
        Template(line).substitute(_format_timestamps(now + timedelta(milliseconds=number)), **names)
        for number, line in enumerate(log.lines.splitlines() * log.times)
    ]


def list_injectable_logs() -> Mapping[str, InjectedLog]:
    """Return the injectable log lines by fault id."""
    return {name: fault.injection.log for name, fault in FAULTS.items() if fault.injection.log}


def _format_timestamps(now: datetime) -> dict[str, str]:
    clock = f"{now:%H:%M:%S}.{now.microsecond // 1000:03}"
    return {
        "iso": f"{now:%Y-%m-%d}T{clock}Z",
        "nanos": f"{now:%Y-%m-%dT%H:%M:%S.%f}000Z",
        "klog": f"{now:%m%d %H:%M:%S.%f}       1",
        **{
            name: now.strftime(date) + clock
            for chain in EMULATED_CHAINS.values()
            for name, date in chain.log_dates.items()
        },
    }
