"""Common random numbers: sample i of a quantity is the same in every variant of a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.simulate.streams import RandomStreams

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Distribution

    Samples = NDArray[np.float64]
    Indices = NDArray[np.intp]


class CommonDraws:
    """Random numbers that depend only on a key and on the name of the quantity, never on the order of the calls.

    A change to one link or machine therefore affects only the samples that use it.
    """

    def __init__(self, key: str, count: int) -> None:
        self.key = key
        self.count = count
        self._uniforms: dict[str, Samples] = {}
        self._normals: dict[str, Samples] = {}
        self._samples: dict[tuple[str, Distribution], Samples] = {}

    def branch(self, name: str, count: int | None = None) -> CommonDraws:
        """Return independent draws for one part of a request."""
        return CommonDraws(f"{self.key}/{name}", self.count if count is None else count)

    def create_generator(self, name: str) -> np.random.Generator:
        """Return a generator at the start of a quantity's stream."""
        return RandomStreams(0, 0).get(f"{self.key}/{name}")

    def uniform(self, name: str) -> Samples:
        """Return numbers in (0, 1]. The array is shared and must not be modified."""
        if name not in self._uniforms:
            self._uniforms[name] = 1.0 - self.create_generator(name).random(self.count)
        return self._uniforms[name]

    def stratified(self, name: str) -> Samples:
        """Return one number from each equal part of (0, 1), in random order. Shares are then exact to one sample."""
        return (self.create_generator(name).permutation(self.count) + 0.5) / self.count

    def sample(self, name: str, distribution: Distribution, samples: Indices | None = None) -> Samples:
        """Return the given samples of a distribution, or all."""
        import numpy as np

        wanted = slice(None) if samples is None else samples
        if distribution.kind == "lognormal":
            # Links differ in their parameters, and can share the numbers that take long to draw.
            if name not in self._normals:
                self._normals[name] = self.create_generator(name).standard_normal(self.count)
            return np.asarray(distribution.a * np.exp(distribution.b * self._normals[name][wanted]))
        key = (name, distribution)
        if key not in self._samples:
            drawn = distribution.sample(self.create_generator(name), self.count)
            self._samples[key] = np.asarray(drawn, dtype=np.float64)
        return self._samples[key][wanted].copy()
