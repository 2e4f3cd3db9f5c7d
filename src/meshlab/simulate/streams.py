"""Reproducible random streams, keyed by seed, component and replicate (one random repetition of a simulation)."""

from __future__ import annotations

from functools import cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import numpy as np


class RandomStreams:
    """The random streams of one replicate.

    Each is a Philox generator keyed by a hash of (seed, replicate, component). A stream is therefore
    independent of the other streams and of the process that draws from it.
    """

    def __init__(self, seed: int, replicate: int) -> None:
        self.seed = seed
        self.replicate = replicate
        self._generators: dict[str, np.random.Generator] = {}

    def get(self, component: str) -> np.random.Generator:
        """Return the component's generator, creating it on first use."""
        generator = self._generators.get(component)
        if generator is None:
            from numpy.random import Generator, Philox

            key = blake2b(f"{self.seed}/{self.replicate}/{component}".encode(), digest_size=16).digest()
            generator = Generator(Philox(_create_seed_class()(key)))
            self._generators[component] = generator
        return generator


@cache
def _create_seed_class() -> Any:
    """Return a seed sequence class that passes a key to numpy unchanged.

    ``Philox(key=...)`` builds the same generator, but spends two thirds of its time gathering unused system entropy.
    """
    import numpy as np
    from numpy.random.bit_generator import ISeedSequence

    class FixedSeed(ISeedSequence):
        def __init__(self, key: bytes) -> None:
            self.words = np.frombuffer(key, dtype="<u8").astype(np.uint64)

        def generate_state(self, n_words: int, dtype: Any = np.uint32) -> Any:
            return self.words

    return FixedSeed
