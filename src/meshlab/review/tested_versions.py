"""Whether meshlab knows a version of Talos, Kubernetes or Omni, and whether the spec accepts one that it does not.

`review`, `doctor` and `plan` all ask this module. A newer version is treated like the newest known one once the spec
accepts the risk. An older one lacks settings or calls that meshlab uses, so accepting it would not help.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.model.topology import Topology
from meshlab.review.compatibility import (
    CompatibilityRange,
    find_compatibility_range,
    format_version,
    parse_version,
)
from meshlab.review.interface import Finding, report, review_rule

UNTESTED_RISK = "untested-version"
PLATFORM_SOFTWARE = ("talos", "kubernetes", "omni")
_ACCEPT = (
    f"rehearse on disposable machines, and add `{{rule: {UNTESTED_RISK}, reason: ...}}` to `accepted-risks`"
)


@dataclass(frozen=True)
class UntestedVersion:
    """A version outside `known`, the ``meshlab`` row of its software in the version table."""

    software: str
    version: str
    known: CompatibilityRange

    @property
    def is_newer(self) -> bool:
        return parse_version(self.version) > self.known.lowest

    @property
    def message(self) -> str:
        name = f"{self.software.capitalize()} {self.version}"
        if self.is_newer:
            return f"{name} is untested: meshlab treats it like {format_version(self.known.highest)}"
        return f"{name} is older than {format_version(self.known.lowest)}, the oldest that meshlab manages"

    @property
    def fix(self) -> str:
        """What to do. It never advises a downgrade, which neither a running cluster nor a hosted Omni allows."""
        if self.is_newer:
            return f"update meshlab, or {_ACCEPT}"
        return f"use {self.software.capitalize()} {format_version(self.known.lowest)} or later"


def find_untested(software: str, version: str, topology: Topology | None = None) -> UntestedVersion | None:
    """Return None if the version table, with the topology's `facts`, has the version, or if it is no version."""
    known = find_compatibility_range("meshlab", software, topology)
    numbers = parse_version(version)
    if known is None or not numbers or known.includes(numbers):
        return None
    return UntestedVersion(software, version, known)


def list_untested(topology: Topology) -> list[UntestedVersion]:
    """Return the spec's untested versions.

    An old Omni is left out, because it stops no plan. The rule `omni-asks-through-masters` reports it.
    """
    versions = topology.versions
    untested = [
        find_untested("talos", versions.talos, topology),
        find_untested("kubernetes", versions.kubernetes, topology),
    ]
    omni = find_untested("omni", versions.omni, topology)
    if topology.orchestrator and omni and omni.is_newer:
        untested.append(omni)
    return [item for item in untested if item]


def accepts_untested(topology: Topology) -> bool:
    return any(risk.rule == UNTESTED_RISK for risk in topology.accepted_risks)


@review_rule(
    UNTESTED_RISK,
    sources=[
        "https://github.com/siderolabs/omni/discussions/3936",
        "https://docs.siderolabs.com/talos/v1.14/getting-started/what's-new-in-talos",
    ],
)
def check_untested_versions(topology: Topology) -> Iterator[Finding]:
    """Flag versions of Talos, Kubernetes and Omni that meshlab has not been compared with."""
    for item in list_untested(topology):
        if item.software == "omni" and topology.orchestrator:
            components: tuple[str, ...] = (topology.orchestrator.name,)
        else:
            components = tuple(machine.name for machine in topology.machines)
        # An old version is no fault of a design that is only analysed, and a warning could be accepted.
        yield report(
            "warning" if item.is_newer else "info",
            components,
            item.message,
            why="Minor releases add and remove settings and calls, so `plan` refuses a version that it does not know.",
            evidence=f"versions: {item.software} {item.version}; source: {item.known.source}",
            fix=f"To plan this cluster, {item.fix}.",
        )
