"""Plain Monte Carlo sampling of a circuit, in which each component fails with its true probability."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from meshlab.availability.sampling.program import Program
from meshlab.availability.sampling.streams import scales, streams

CHUNK = 1 << 20


@dataclass(frozen=True, eq=False)
class Plain:
    """Counts failed samples. The last chunk is shortened so that the total does not exceed `max_samples`."""

    program: Program
    seed: int
    worlds: int | None = None

    def chunk(self, number: int) -> tuple[int, int]:
        """Return the chunk's failure count and sample count."""
        from meshlab.availability.sampling.kernels.worlds import count

        program = self.program
        samples = CHUNK if self.worlds is None else max(0, min(CHUNK, self.worlds - number * CHUNK))
        rng_states = streams(self.seed, "worlds", number, program.events)[None, :]
        next_failure = np.zeros((1, len(program.events)), np.int64)
        return count(
            *program.gates,
            rng_states,
            scales(program.q)[None, :],
            next_failure,
            program.rows(),
            program.planes(),
            samples,
        ), samples
