"""Plain Monte Carlo sampling of a fault tree, in which each component fails with its true probability.

Samples are drawn in independently seeded batches, called chunks.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from meshlab.availability.sampling.program import CircuitProgram
from meshlab.availability.sampling.streams import compute_skip_scales, seed_streams

CHUNK_SAMPLES = 1 << 20


@dataclass(frozen=True, eq=False)
class PlainSamplingTask:
    """Counts failed samples. The last chunk is shortened so that the total does not exceed `max_samples`."""

    program: CircuitProgram
    seed: int
    max_samples: int | None = None

    def run_chunk(self, number: int) -> tuple[int, int]:
        """Return the chunk's failure count and sample count."""
        from meshlab.availability.sampling.kernels.circuits import count_failures

        program = self.program
        samples = (
            CHUNK_SAMPLES
            if self.max_samples is None
            else max(0, min(CHUNK_SAMPLES, self.max_samples - number * CHUNK_SAMPLES))
        )
        # The label keeps these random streams separate from those of importance sampling.
        rng_states = seed_streams(self.seed, "worlds", number, program.events)[None, :]
        next_failure = np.zeros((1, len(program.events)), np.int64)
        return count_failures(
            *program.gates,
            rng_states,
            compute_skip_scales(program.q)[None, :],
            next_failure,
            program.allocate_rows(),
            program.allocate_planes(),
            samples,
        ), samples
