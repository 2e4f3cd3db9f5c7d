"""Estimate rare outages by drawing from a mixture of biased distributions ("proposals") and reweighting the samples.

A proposal either forces a known cut set (failures that cause an outage), or uses a tilt (inflated failure
probabilities). Samples are packed 64 to a word, and a tile is a batch of `TILE_WORDS` words.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.program import TILE_WORDS, CircuitProgram
from meshlab.availability.sampling.streams import compute_skip_scales, seed_streams

if TYPE_CHECKING:
    from numpy.typing import NDArray

TILES_PER_CHUNK = 16
CHUNK_SAMPLES = TILES_PER_CHUNK * TILE_WORDS * 64
_CUT_SET_WORDS = 24  # words per tile in which a known cut set is forced to fail
_FITTED_TILT_WORDS = 24  # the uniform tilts share the remaining words


@dataclass(frozen=True)
class WeightTotals:
    """Sample and failure counts, with the sum, sum of squares and maximum of the weights.

    `variance` is the stratified variance of the sum, since each proposal supplies a fixed number of samples.
    """

    samples: int = 0
    failure_count: int = 0
    total: float = 0.0
    sum_of_squares: float = 0.0
    variance: float = 0.0
    max_weight: float = 0.0

    def __add__(self, other: WeightTotals) -> WeightTotals:
        return WeightTotals(
            self.samples + other.samples,
            self.failure_count + other.failure_count,
            self.total + other.total,
            self.sum_of_squares + other.sum_of_squares,
            self.variance + other.variance,
            max(self.max_weight, other.max_weight),
        )

    @property
    def effective_size(self) -> float:
        """Kish's effective sample size."""
        return self.total**2 / self.sum_of_squares if self.sum_of_squares else 0.0


@dataclass(frozen=True, eq=False)
class SampledCutSets:
    """Minimal cut sets found by sampling. The events of set k are ``events[starts[k]:starts[k + 1]]``."""

    log_probabilities: NDArray[np.float64]
    starts: NDArray[np.int64]
    events: NDArray[np.int64]

    @property
    def total(self) -> float:
        """The sum of the cut set probabilities."""
        return float(np.exp(self.log_probabilities).sum())

    def compute_cdf(self) -> NDArray[np.float64]:
        """Return the cumulative distribution for drawing a cut set in proportion to its probability."""
        weights = np.exp(self.log_probabilities - self.log_probabilities.max())
        cdf: NDArray[np.float64] = np.cumsum(weights / weights.sum())
        return cdf


@dataclass(frozen=True, eq=False)
class ImportanceSamplingTask:
    """Samples a mixture of three kinds of proposal: forced cut sets, a fitted tilt and uniform tilts.

    ``tilts[j]`` holds each component's failure probability under tilt j, with the fitted tilt first. A tilt
    never lowers a probability, and leaves 0 and 1 unchanged.

    Notes
    -----
    A failed sample x has weight p(x) / sum_j a_j g_j(x), the balance heuristic. The estimate is unbiased for
    any cut sets and tilts, and no weight exceeds p / (a_j g_j) for any j. The uniform tilts cover failure modes
    that the other proposals miss.

    References
    ----------
    Veach and Guibas, Optimally combining sampling techniques, SIGGRAPH 1995. Owen and Zhou, Safe and effective
    importance sampling, JASA 95, 2000. Karp and Luby, Monte-Carlo algorithms for enumeration and reliability
    problems, FOCS 1983 (forced cut sets).
    """

    program: CircuitProgram
    cuts: SampledCutSets
    tilts: NDArray[np.float64]
    seed: int
    label: str = "weighted"
    """Seeds the random streams, so that fitting rounds and the final run use different samples."""

    @classmethod
    def from_tilts(
        cls,
        program: CircuitProgram,
        cuts: SampledCutSets,
        fitted_tilt: NDArray[np.float64],
        uniform_tilts: Sequence[NDArray[np.float64]],
        seed: int,
        label: str = "weighted",
    ) -> ImportanceSamplingTask:
        return cls(program, cuts, np.stack([fitted_tilt, *uniform_tilts]), seed, label)

    def run_chunk(self, number: int) -> WeightTotals:
        return self._sample_chunk(number, np.zeros(0))

    def estimate_posteriors(self, chunk_count: int) -> tuple[WeightTotals, NDArray[np.float64]]:
        """Return the weight totals, and each component's failure probability given the top event."""
        component_weights = np.zeros(len(self.program.events))
        totals = sum(
            (self._sample_chunk(number, component_weights) for number in range(chunk_count)), WeightTotals()
        )
        return totals, component_weights / totals.total if totals.total else component_weights

    def _sample_chunk(self, number: int, component_weights: NDArray[np.float64]) -> WeightTotals:
        from meshlab.availability.sampling.kernels.circuits import accumulate_weights

        program = self.program
        cuts = self.cuts
        proposal_count = len(self.tilts) + 1
        names = [f"{self.label}/{j}" for j in range(proposal_count)]
        rng_states = np.stack([seed_streams(self.seed, name, number, program.events) for name in names])
        proposal_p_down = np.concatenate([self.tilts, program.q[None, :]])
        uniform_bounds = (
            np.linspace(_CUT_SET_WORDS + _FITTED_TILT_WORDS, TILE_WORDS, len(self.tilts))
            .round()
            .astype(np.int64)
        )
        bounds = np.concatenate([[_CUT_SET_WORDS], uniform_bounds])
        # Failure count, weight sum, sum of squares and largest weight, then one scratch slot per tilt.
        sums = np.zeros(4 + len(self.tilts))
        totals = np.zeros(proposal_count)
        accumulate_weights(
            *program.gates,
            rng_states,
            compute_skip_scales(proposal_p_down),
            np.zeros(rng_states.shape, np.int64),
            program.allocate_rows(),
            program.allocate_planes(),
            bounds,
            *_compute_log_ratios(program.q, self.tilts),
            seed_streams(self.seed, self.label, number, ["which cut set"]),
            cuts.compute_cdf(),
            cuts.starts,
            cuts.events,
            cuts.total,
            np.zeros(TILE_WORDS * 64, np.int64),
            TILES_PER_CHUNK,
            sums,
            totals,
            component_weights,
        )
        stratum_sizes = np.diff(bounds, prepend=0) * 64 * TILES_PER_CHUNK
        variance = float(sums[2] - (totals**2 / stratum_sizes).sum())
        return WeightTotals(
            CHUNK_SAMPLES, int(sums[0]), float(sums[1]), float(sums[2]), variance, float(sums[3])
        )


def _compute_log_ratios(
    p_down: NDArray[np.float64], tilts: NDArray[np.float64]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return log(g/p) of the all-up sample per tilt, and the increment for each failure (components x tilts)."""
    with np.errstate(divide="ignore", invalid="ignore"):
        log_ratio_up = np.log1p(-tilts) - np.log1p(-p_down)
        log_ratio_down = np.log(tilts) - np.log(p_down)
    is_deterministic = (p_down <= 0) | (p_down >= 1)
    log_ratio_up = np.where(is_deterministic, 0.0, log_ratio_up)
    log_ratio_down = np.where(is_deterministic, 0.0, log_ratio_down)
    return log_ratio_up.sum(axis=1), np.ascontiguousarray((log_ratio_down - log_ratio_up).T)
