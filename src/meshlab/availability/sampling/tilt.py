"""Fit importance-sampling proposals for rare failures. A tilt is a vector of inflated failure probabilities."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.program import TILE, Program
from meshlab.availability.sampling.streams import scales, streams
from meshlab.availability.sampling.weights import CutSets, Weighted

if TYPE_CHECKING:
    from numpy.typing import NDArray

_LEARN = 4
_ROUNDS = 3
_BELIEVED = 1000.0  # a round with fewer does not update the tilt
_MOST = 0.98
_OFTEN = 0.25  # no stronger uniform tilt is added beyond this
_SEARCHES = 4  # tiles searched for cut sets per uniform tilt
_KEPT = 2000


def suited(program: Program, seed: int) -> Weighted | None:
    """Return a proposal mixture for a circuit, or None if no failure was observed.

    Uniform tilts fail 1, 2, 4, ... components on average, until a quarter of the samples fail. Cut sets are
    found by repairing components in those samples as long as the top event persists. No BDD is involved, so the
    result is an independent check on the exact solver.

    The fitted tilt starts from each component's probability-weighted frequency in the cut sets. The
    cross-entropy method then moves it to the component's failure probability given the top event.

    References
    ----------
    Rubinstein and Kroese, The cross-entropy method, 2004.
    """
    q = program.q
    event_count = len(program.events)
    uniform_tilts: list[NDArray[np.float64]] = []
    cut_log_probs: dict[bytes, float] = {}
    mean_failures = 1.0
    while event_count:
        bias = min(mean_failures / event_count, _MOST)
        uniform_tilts.append(_at_least(q, bias))
        failure_fraction = _search(program, uniform_tilts[-1], seed, len(uniform_tilts), cut_log_probs)
        if failure_fraction > _OFTEN or bias >= _MOST:
            break
        mean_failures *= 2
    if not cut_log_probs:
        return None
    cuts, shares = _kept(cut_log_probs, event_count)
    fitted_tilt = _at_least(q, np.minimum(shares, _MOST))
    for n in range(_ROUNDS):
        totals, shares = Weighted.of(program, cuts, fitted_tilt, uniform_tilts, seed, f"round-{n}").learned(
            _LEARN
        )
        if totals.worth < _BELIEVED:
            break
        fitted_tilt = _at_least(q, np.minimum(shares, _MOST))
    return Weighted.of(program, cuts, fitted_tilt, uniform_tilts, seed)


def _search(
    program: Program, tilt: NDArray[np.float64], seed: int, which: int, found: dict[bytes, float]
) -> float:
    """Add cut sets to `cut_log_probs`, keyed by member bitmask, and return the fraction of samples that failed.

    Components are repaired in a random order that tends to put unlikely failures first.
    """
    from meshlab.availability.sampling.kernels.worlds import reduced

    event_count = len(program.events)
    failures = 0
    label = f"search-{which}"
    rng = np.random.Generator(np.random.Philox(key=streams(seed, label, 0, ["order"])[0]))
    with np.errstate(divide="ignore"):
        log_q = np.log(program.q)
    for number in range(_SEARCHES):
        rng_states = streams(seed, label, number, program.events)[None, :]
        rows = np.concatenate([program.rows(), np.zeros((1, TILE), np.uint64)])
        order = np.argsort(log_q + rng.gumbel(size=event_count), kind="stable")
        failed = np.zeros(TILE, np.uint64)
        next_failure = np.zeros((1, event_count), np.int64)
        scratch = (next_failure, rows, program.planes())
        failures += reduced(*program.gates, rng_states, scales(tilt)[None, :], *scratch, order, failed)
        failed_mask = np.unpackbits(failed.view(np.uint8), bitorder="little").astype(bool)
        bits = np.unpackbits(rows[2 : 2 + event_count].view(np.uint8), axis=1, bitorder="little")[
            :, failed_mask
        ]
        for key in sorted({key.tobytes() for key in np.packbits(bits.T, axis=1)}):
            if key not in found:
                found[key] = float(log_q[_members(key, event_count)].sum())
    return failures / (_SEARCHES * TILE * 64)


def _members(key: bytes, count: int) -> NDArray[np.intp]:
    return np.flatnonzero(np.unpackbits(np.frombuffer(key, np.uint8), count=count))


def _kept(found: dict[bytes, float], count: int) -> tuple[CutSets, NDArray[np.float64]]:
    """Return the most probable cut sets, and each component's probability-weighted frequency in all of them."""
    keys = sorted(found, key=lambda key: (-found[key], key))
    log_probs = np.array([found[key] for key in keys])
    members = [_members(key, count) for key in keys]
    weights = np.exp(log_probs - log_probs[0])
    shares = np.zeros(count)
    for weight, cut in zip(weights / weights.sum(), members, strict=True):
        shares[cut] += weight
    members = members[:_KEPT]
    starts = np.concatenate([[0], np.cumsum([cut.size for cut in members])]).astype(np.int64)
    return CutSets(log_probs[:_KEPT], starts, np.concatenate(members).astype(np.int64)), shares


def _at_least(q: NDArray[np.float64], bias: float | NDArray[np.float64]) -> NDArray[np.float64]:
    return np.where(q > 0, np.maximum(q, bias), 0.0)
