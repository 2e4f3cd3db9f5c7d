"""One plug-in of each kind."""

from collections.abc import Iterator, Mapping
from pathlib import Path

from meshlab.extend import (
    Finding,
    LogParser,
    LogRecord,
    Machine,
    PartialComponent,
    PartialSpec,
    Topology,
    parse_iso_timestamp,
    review_rule,
)

DIAGNOSES = Path(__file__).with_name("diagnoses.yaml")


@review_rule("rack-label", sources=[])
def check_racks(topology: Topology) -> Iterator[Finding]:
    for worker in topology.workers:
        if "rack" not in dict(worker.labels):
            message = f"{worker.name} has no rack label"
            yield Finding(
                "rack-label", "warning", (worker.name,), message, "Pods spread by rack.", "labels", "Add it."
            )


class Hosts:
    name = "a list of hosts (.hosts)"

    def recognises(self, file: str, text: str) -> bool:
        return file.endswith(".hosts")

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        rows = map(str.split, text.splitlines())
        return PartialSpec(tuple(PartialComponent(Machine, name, {"address": ip}, file) for name, ip in rows))


class SignerLog(LogParser):
    name = "signer"

    def parse_line(self, text: str) -> LogRecord | None:
        if not text.startswith("SIGNER~"):
            return None
        _, time, node, message = text.split("~", 3)
        return LogRecord(message, parse_iso_timestamp(time), "error", "signer", node)
