"""What a published change is, whom it concerns, and what is foreseen of a step."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, Ground, Severity
from meshlab.review.versions.compatibility import Version, written


@dataclass(frozen=True)
class Concern:
    """What of a design a change is about: these components, by this evidence.

    `first` is the version of the same software that one must have been on before; () where any will do.
    """

    components: tuple[str, ...]
    evidence: str
    grounds: tuple[Ground, ...] = ()
    first: Version = ()


@dataclass(frozen=True)
class Change:
    """A change that its vendor has published, in force from the version `since` on.

    `message` may name the components that are concerned as ``{parts}``. `concerns` gives None where a design is none
    of those that it is about. A change without `concerns` is about what no spec says: it is said as not judged.
    """

    id: str
    software: str
    since: Version
    severity: Severity
    message: str
    source: str
    why: str = ""
    fix: str = ""
    concerns: Callable[[Topology], Concern | None] | None = None


@dataclass(frozen=True)
class Step:
    """One software from one version to the next; a version of two numbers is its newest patch.

    `brings` are the steps of what comes with it: Talos has an etcd of its own.
    """

    software: str
    before: Version
    after: Version
    brings: tuple[Step, ...] = ()

    def passes(self, version: Version) -> bool:
        """Whether what is in force from a version on comes into force with this step."""
        return version[: len(self.before)] > self.before and version[: len(self.after)] <= self.after

    def __str__(self) -> str:
        """Gives the step as people write it: ``talos 1.13.9 to 1.14, with etcd 3.7.1``."""
        brought = "".join(f", with {one.software} {written(one.after)}" for one in self.brings)
        return f"{self.software} {written(self.before)} to {written(self.after)}{brought}"


@dataclass(frozen=True)
class Foreseen(Finding):
    """A finding about a step of an upgrade, the first of which is 1; `source` is what the vendor says."""

    source: str = ""
    step: int = 0
