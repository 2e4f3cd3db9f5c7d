"""The outcome of a design search, whatever generated its candidates."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from meshlab.capacity.explore.limits import Limits
from meshlab.capacity.explore.scoring.choice import MATERIAL, Certainty
from meshlab.capacity.explore.scoring.frontier import FRONTIER_TOLERANCE
from meshlab.capacity.explore.scoring.scores import ScoredDesign, Scorer
from meshlab.capacity.explore.sizing import Sizing
from meshlab.capacity.explore.voters import VoterMetrics


@dataclass(frozen=True)
class Variants:
    """What only a search of dimensions has.

    Attributes
    ----------
    designs
        Every combination of the values, after the current design.
    choices
        By design, its value of each dimension.
    sizing
        When N+1 capacity ends, and the fixes.
    voters
        By design, what its placement means for etcd; empty unless that is varied.
    omitted_dimensions
        The default dimensions that were not varied, because the cluster is large.
    ignored_limits
        The limits of capacity that reject no design: only the voters vary, and the current design misses them too.
    refinement
        The detail that the designs model, but the spec does not.
    """

    designs: tuple[ScoredDesign, ...]
    choices: Mapping[str, Mapping[str, str]]
    sizing: Sizing
    voters: Mapping[str, VoterMetrics]
    omitted_dimensions: tuple[str, ...]
    ignored_limits: tuple[str, ...]
    refinement: str


@dataclass(frozen=True)
class Exploration:
    """The result of `search_chains` or `search_variants`.

    Attributes
    ----------
    frontier
        The designs that no other beats, cheapest first. If some keep the promise, it has only those.
        One that is not eligible beats none that is, and the recommended one is always among them.
    steps
        The best changes of one step, the best first.
    alternatives
        Further designs with which the recommended one was compared.
    tolerance
        A design is left out if a cheaper one is within this share of its failed requests and its p99.
    unfinished
        The chains whose search reached its limit.
    unusable_sites
        By chain, the hosted and candidate sites that have no server for it, each with the reason.
    """

    today: ScoredDesign
    frontier: tuple[ScoredDesign, ...]
    recommended: ScoredDesign | None
    certainty: Certainty | None
    steps: tuple[ScoredDesign, ...]
    scorer: Scorer
    limits: Limits
    alternatives: tuple[ScoredDesign, ...] = ()
    layout_count: int = 0
    tolerance: float = FRONTIER_TOLERANCE
    unfinished: tuple[str, ...] = ()
    unusable_sites: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    variants: Variants | None = None

    @property
    def compared(self) -> list[ScoredDesign]:
        """The current design, and then every variant, or else the frontier."""
        designs = self.variants.designs if self.variants else (self.today, *self.frontier)
        return list({design.name: design for design in designs}.values())

    @property
    def designs(self) -> dict[str, ScoredDesign]:
        """Every design by its name, starting with the current one."""
        return {design.name: design for design in (*self.compared, *self.steps, *self.alternatives)}

    @property
    def featured(self) -> ScoredDesign:
        """The recommended design, or else one that misses the fewest limits, and by the least or nearly so.

        That is the current design if it can be, and otherwise the cheapest.
        """
        if self.recommended:
            return self.recommended
        designs = self.variants.designs if self.variants else self.frontier or (self.today,)
        fewest = min(len(design.violations) for design in designs)
        misses = {d.name: sum(v.by for v in d.violations) for d in designs if len(d.violations) == fewest}
        limit = min(misses.values()) * (1 + MATERIAL)
        closest = (design for design in designs if design.name in misses and misses[design.name] <= limit)
        return min(closest, key=lambda design: (bool(design.changes), design.usd_per_month))
