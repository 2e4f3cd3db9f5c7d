"""What a rule of the review is, and what it finds."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any, Literal, Protocol, Self

from meshlab.model.components import Component, Machine
from meshlab.model.components import stated as stated
from meshlab.model.topology import Topology

Severity = Literal["error", "warning", "info"]
Ground = tuple[Component, str]
"""A field that a finding argues from."""
ORDER: tuple[Severity, ...] = ("error", "warning", "info")


class Rule(Protocol):
    """A rule is a file: its name is the rule's fixed id, its first words are the reason.

    `SOURCES` are the public documents or issues that it rests on; `look` gives what it finds in a design.
    """

    __name__: str

    @property
    def SOURCES(self) -> tuple[str, ...]: ...

    def look(self, topology: Topology, /) -> Iterator[Finding]: ...


@dataclass(frozen=True)
class Finding:
    """A design review finding.

    ``error``: the design fails or loses data. ``warning``: a foreseeable event breaks it, or a value is unspecified.
    ``info``: a check passed, or the finding is advisory or based on assumed values.
    """

    rule: str
    severity: Severity
    components: tuple[str, ...]
    message: str
    why: str
    evidence: str
    fix: str

    def on(self, *grounds: Ground) -> Self:
        """Return the finding, downgraded to ``info`` with a note if any of these fields is assumed."""
        assumed = dict.fromkeys(
            f"{field} of {part.name}" for part, field in grounds if not stated(part, field)
        )
        if not assumed:
            return self
        said = f"{self.message}; based on assumed values: {names(list(assumed))}"
        return replace(self, severity="info", message=said)

    def as_json(self) -> dict[str, Any]:
        """Return the finding as ``meshlab review --json`` prints it."""
        return asdict(self) | {"components": list(self.components)}


def whereabouts(topology: Topology, machine: Machine) -> tuple[Ground, ...]:
    """Gives what says where a machine stands: its zone, its site, and that this site is one place."""
    sites = [site for site in topology.sites if site.name == machine.site]
    return (machine, "zone"), (machine, "site"), *((site, "site") for site in sites)


def names(given: tuple[str, ...] | list[str]) -> str:
    """Gives names as a person lists them: ``a, b and c``."""
    return " and ".join(filter(None, [", ".join(given[:-1]), *given[-1:]]))
