"""Primitives for Monte Carlo kernels that store one sample in each bit of a 64-bit word.

Failures are rare, so the kernels do not draw a number per sample. They draw a geometric skip: the number of
samples until a component next fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.simulate.kernels.compiling import inlined, subroutine
from meshlab.simulate.kernels.draws import GOLDEN_GAMMA, mix64

if TYPE_CHECKING:
    from numpy.typing import NDArray

Int = Any  # a Python int at the call site, int64 in compiled code
NO_BITS = np.uint64(0)
ONE = np.uint64(1)
ALL_BITS = np.uint64(0xFFFFFFFFFFFFFFFF)
NEVER = 1 << 62
"""A skip longer than any run, for a component that does not fail again."""
_MAX_SKIP = 4.0e18
_WORD_SHIFT = np.int64(6)
_BIT_INDEX_MASK = np.int64(63)
_ALTERNATE_BITS = np.uint64(0x5555555555555555)
_ALTERNATE_PAIRS = np.uint64(0x3333333333333333)
_ALTERNATE_NIBBLES = np.uint64(0x0F0F0F0F0F0F0F0F)
_ONE_PER_BYTE = np.uint64(0x0101010101010101)
_SHIFT_1 = ONE
_SHIFT_2 = np.uint64(2)
_SHIFT_4 = np.uint64(4)
_SHIFT_56 = np.uint64(56)

_EXPONENT_MASK = np.uint64(0xFFF)
_SHIFT_12 = np.uint64(12)
_OFFSET_MASK = np.uint64((1 << 44) - 1)
_OFFSET_MIDPOINT = 2.0**43
_OFFSET_SCALE = 2.0**-52
LN2 = 0.6931471805599453
LOG_TABLE = np.log1p((np.arange(256) + 0.5) / 256)
RECIPROCAL_TABLE = 1.0 / (1.0 + (np.arange(256) + 0.5) / 256)


@inlined
def popcount(word: np.uint64) -> Int:
    """Count the set bits. LLVM compiles this to one instruction."""
    word = word - ((word >> _SHIFT_1) & _ALTERNATE_BITS)
    word = (word & _ALTERNATE_PAIRS) + ((word >> _SHIFT_2) & _ALTERNATE_PAIRS)
    word = (word + (word >> _SHIFT_4)) & _ALTERNATE_NIBBLES
    return np.int64((word * _ONE_PER_BYTE) >> _SHIFT_56)


@inlined
def next_exponential(state: np.uint64) -> tuple[float, np.uint64]:
    """Return -log(U) for a uniform U, accurate to 1e-13, and the next stream state.

    U is 2^-e (1 + f) / 2, where e is geometric (trailing zeros of the low bits) and f is uniform (the high
    bits). log(1 + f) comes from a lookup table and a short series. Avoiding the math library makes this fast
    and bit-identical on every machine.
    """
    state = state + GOLDEN_GAMMA
    word = mix64(state)
    exponent = 1
    low_bits = word & _EXPONENT_MASK
    while low_bits == NO_BITS:
        exponent += 12
        state += GOLDEN_GAMMA
        low_bits = mix64(state) & _EXPONENT_MASK
    exponent += popcount((low_bits & (~low_bits + ONE)) - ONE)
    cell = np.int64(word >> _SHIFT_56)
    offset = (
        (np.float64(np.int64((word >> _SHIFT_12) & _OFFSET_MASK)) - _OFFSET_MIDPOINT)
        * _OFFSET_SCALE
        * RECIPROCAL_TABLE[cell]
    )
    log = LOG_TABLE[cell] + offset * (1.0 - offset * (0.5 - offset * (1.0 / 3.0 - offset * 0.25)))
    return np.float64(exponent) * LN2 - log, state


@inlined
def draw_exponential(streams: NDArray[np.uint64], index: int) -> float:
    """Draw from an exponential distribution with mean 1, advancing the stream in place."""
    value, streams[index] = next_exponential(streams[index])
    return value


@inlined
def to_geometric_skip(value: float, scale: float) -> Int:
    """Convert an exponential draw into the number of samples before the next failure.

    `scale` is -1 / log(1 - p), or a tiny number for p = 1. Do not call this for p = 0.
    """
    skip = value * scale
    return np.int64(skip) if skip < _MAX_SKIP else np.int64(NEVER)


@subroutine
def place_failures(
    streams: NDArray[np.uint64],
    next_failure: NDArray[np.int64],
    scales: NDArray[np.float64],
    proposal: int,
    failure_bits: NDArray[np.uint64],
    row: int,
    begin: int,
    end: int,
) -> None:
    """Set each component's failure bits in words `begin` to `end`, in the rows starting at `row`.

    ``next_failure[proposal, c]`` counts the samples until component c next fails. It carries over between
    calls, so the cost is proportional to the number of failures rather than samples.
    """
    span = (end - begin) << _WORD_SHIFT
    for component in range(next_failure.shape[1]):
        position = next_failure[proposal, component]
        if position < span:
            scale = scales[proposal, component]
            state = streams[proposal, component]
            while position < span:
                failure_bits[row + component, begin + (position >> _WORD_SHIFT)] |= ONE << np.uint64(
                    position & _BIT_INDEX_MASK
                )
                value, state = next_exponential(state)
                position += 1 + to_geometric_skip(value, scale)
            streams[proposal, component] = state
        next_failure[proposal, component] = min(position, NEVER) - span


@subroutine
def draw_first_failures(
    streams: NDArray[np.uint64], next_failure: NDArray[np.int64], scales: NDArray[np.float64], proposal: int
) -> None:
    """Draw the position of each component's first failure. A component with scale 0 never fails."""
    for component in range(next_failure.shape[1]):
        scale = scales[proposal, component]
        if scale > 0.0:
            value, streams[proposal, component] = next_exponential(streams[proposal, component])
            next_failure[proposal, component] = to_geometric_skip(value, scale)
        else:
            next_failure[proposal, component] = NEVER
