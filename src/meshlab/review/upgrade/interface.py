"""The types of an upgrade review: vendor changes, their impact, upgrade steps and findings."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from meshlab.model.components import Component
from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, format_version
from meshlab.review.interface import FieldReference, Finding, Severity


@dataclass(frozen=True)
class ChangeImpact:
    """The components of a design that a vendor change affects, with evidence.

    `prerequisite` is a version of the same software that must be installed first, or () if there is none.
    """

    components: tuple[str, ...]
    evidence: str
    # If an import assumed any of these fields, the finding is downgraded to info.
    based_on: tuple[FieldReference, ...] = ()
    prerequisite: Version = ()


def build_impact(components: Iterable[Component], evidence: str) -> ChangeImpact:
    return ChangeImpact(tuple(component.name for component in components), evidence)


@dataclass(frozen=True)
class VendorChange:
    """A published change that takes effect in version `since`.

    `message` may refer to the affected components as ``{parts}``. `concerns` returns the impact on a design, or
    None if it is unaffected. A change without `concerns` cannot be checked from a spec and is listed under
    ``not-judged``.
    """

    software: str
    id: str
    since: Version
    severity: Severity
    message: str
    source: str
    why: str = ""
    fix: str = ""
    concerns: Callable[[Topology], ChangeImpact | None] | None = None


@dataclass(frozen=True)
class UpgradeStep:
    """An upgrade of one product. A two-part version stands for its latest patch.

    `bundled_upgrades` holds the upgrades of bundled software, such as the etcd in Talos.
    """

    software: str
    before: Version
    after: Version
    bundled_upgrades: tuple[UpgradeStep, ...] = ()

    def crosses(self, version: Version) -> bool:
        """Return whether this step starts below `version` and reaches it."""
        return version[: len(self.before)] > self.before and version[: len(self.after)] <= self.after

    def __str__(self) -> str:
        """Format the step as ``talos 1.13.9 to 1.14, with etcd 3.7.1``."""
        bundled = "".join(
            f", with {step.software} {format_version(step.after)}" for step in self.bundled_upgrades
        )
        return f"{self.software} {format_version(self.before)} to {format_version(self.after)}{bundled}"


@dataclass(frozen=True)
class UpgradeFinding(Finding):
    """A finding about an upgrade step. `step` counts from 1, and `source` links to the vendor's documentation."""

    source: str = ""
    step: int = 0
