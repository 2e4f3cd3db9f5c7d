"""Random streams for Monte Carlo sampling: one per component, keyed by its name, the seed and the chunk (batch)
number.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray


def seed_streams(seed: int, label: str, chunk: int, names: Sequence[str]) -> NDArray[np.uint64]:
    """Return the initial stream state of each named component for one chunk.

    States are hashes, so a stream depends neither on the other components nor on the worker.
    """
    return np.array([_hash_key(f"{seed}/{label}/{chunk}/{name}") for name in names], np.uint64)


def _hash_key(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "little")


def compute_skip_scales(probabilities: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return -1 / log(1 - p), the scale of the geometric gap between failures. It is 0 for p = 0 and tiny for p = 1."""
    with np.errstate(divide="ignore"):
        result = -1.0 / np.log1p(-probabilities)
    result = np.where(probabilities >= 1.0, 1e-300, result)
    return np.where(probabilities <= 0.0, 0.0, result)
