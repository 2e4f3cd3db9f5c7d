"""Common random numbers: sample i of a quantity is the same in every variant of a cluster."""

from __future__ import annotations

from hashlib import blake2b
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Distribution

    Samples = NDArray[np.float64]


class CommonDraws:
    """Random numbers that depend only on a key and on the name of the quantity, never on the order of the calls.

    A change to one link or machine therefore affects only the samples that use it.
    """

    def __init__(self, key: str, count: int) -> None:
        self.key = key
        self.count = count
        self._uniforms: dict[str, Samples] = {}
        self._samples: dict[tuple[str, Distribution], Samples] = {}

    def branch(self, name: str, count: int | None = None) -> CommonDraws:
        """Return independent draws for one part of a request."""
        return CommonDraws(f"{self.key}/{name}", self.count if count is None else count)

    def create_generator(self, name: str) -> np.random.Generator:
        """Return a generator at the start of a quantity's stream."""
        import numpy as np

        digest = blake2b(f"{self.key}/{name}".encode(), digest_size=16).digest()
        return np.random.default_rng(int.from_bytes(digest))

    def uniform(self, name: str) -> Samples:
        """Return numbers in (0, 1]. The array is shared and must not be modified."""
        if name not in self._uniforms:
            self._uniforms[name] = 1.0 - self.create_generator(name).random(self.count)
        return self._uniforms[name]

    def sample(self, name: str, distribution: Distribution) -> Samples:
        """Return samples of a distribution. The array is shared and must not be modified."""
        import numpy as np

        key = (name, distribution)
        if key not in self._samples:
            drawn = distribution.sample(self.create_generator(name), self.count)
            self._samples[key] = np.asarray(drawn, dtype=np.float64)
        return self._samples[key]
