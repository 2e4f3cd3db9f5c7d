"""Estimated step durations on real and emulated clusters."""

from dataclasses import dataclass

from meshlab.live.target import Target
from meshlab.model import Distribution


@dataclass(frozen=True)
class StepDuration:
    """The estimated duration of a step, as a log-normal distribution in seconds.

    `median` and `sigma` apply to real systems; `embedded` is the median on the emulated cluster. The tag [E]
    marks the values as estimates. The Talos docs guarantee no durations; AWS figures draw on the SDK's waiters.
    """

    median: float
    sigma: float
    embedded: float

    def for_target(self, target: Target) -> Distribution:
        """Return the duration's distribution on a target."""
        if target.real:
            return Distribution.lognormal(self.median, self.sigma, "meshlab estimate [E]")
        return Distribution.lognormal(self.embedded, 0.3, "meshlab estimate for the embedded cluster [E]")
