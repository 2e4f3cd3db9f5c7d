"""Compare the compiled sampling kernels with their Python reference implementations, draw for draw."""

from __future__ import annotations

from math import exp
from unittest.mock import patch

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numba import njit
from sampling_reference import SplitMixStream, count_failed_meshes, count_failed_samples, iter_weights
from small_circuits import circuits

from meshlab.availability.sampling import CircuitProgram, MeshModel, QuorumRequirement
from meshlab.availability.sampling import weights as weighing
from meshlab.availability.sampling.kernels.bits import draw_exponential, popcount
from meshlab.availability.sampling.mesh import MeshTask
from meshlab.availability.sampling.plain import PlainSamplingTask
from meshlab.availability.sampling.tilt import fit_mixture
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, at_least, to_failure_circuit


@njit
def fill_exponentials(state: np.ndarray, out: np.ndarray) -> None:
    for i in range(out.size):
        out[i] = draw_exponential(state, 0)


@njit
def fill_popcounts(words: np.ndarray, out: np.ndarray) -> None:
    for i in range(out.size):
        out[i] = popcount(words[i])


def test_table_logarithm_matches_math_library() -> None:
    state = np.array([12345], np.uint64)
    reference = SplitMixStream(12345)
    actual = np.zeros(20_000)
    fill_exponentials(state, actual)
    assert actual == pytest.approx([reference.exponential() for _ in actual], rel=0, abs=2e-13)
    assert int(state[0]) == reference.state
    assert actual.min() > 0


def test_draws_are_exponential() -> None:
    """Mean 1 and second moment 2 within five standard errors; a false alarm has probability 1e-6."""
    actual = np.zeros(1_000_000)
    fill_exponentials(np.array([7], np.uint64), actual)
    assert abs(actual.mean() - 1) < 5 / 1e3
    assert abs((actual**2).mean() - 2) < 5 * 20**0.5 / 1e3
    assert abs((actual > 3).mean() - exp(-3)) < 5 * (exp(-3) / 1e6) ** 0.5


def test_popcount() -> None:
    words = np.random.default_rng(1).integers(0, 1 << 63, 1000, dtype=np.uint64)
    words[:2] = (0, (1 << 64) - 1)
    actual = np.zeros(1000, np.int64)
    fill_popcounts(words, actual)
    assert actual.tolist() == [int(word).bit_count() for word in words]


@given(circuits(coherent=False), st.integers(0, 5), st.integers(1, 700), st.data())
@settings(max_examples=60)
def test_circuit_kernel_matches_reference(
    circuit: Circuit, seed: int, samples: int, data: st.DataObject
) -> None:
    down = {name: data.draw(st.sampled_from((0.0, 0.01, 0.3, 0.9, 1.0))) for name in circuit.events}
    actual, sample_count = PlainSamplingTask(
        CircuitProgram.from_circuit(circuit, down), seed, samples
    ).run_chunk(0)
    assert sample_count == samples
    assert actual == count_failed_samples(circuit, down, seed, 0, samples)


def test_wide_gate_across_several_tiles() -> None:
    """At least 33 of 70 failures, over more than the 4,096 samples of one tile."""
    names = [f"x{i}" for i in range(70)]
    circuit = to_failure_circuit(at_least(38, map(Works, names)))
    down = dict.fromkeys(names, 0.45)
    assert PlainSamplingTask(CircuitProgram.from_circuit(circuit, down), 1, 9000).run_chunk(0)[
        0
    ] == count_failed_samples(circuit, down, 1, 0, 9000)


MESH_SIZES = st.sampled_from(((2, 3), (3, 4), (2, 6)))


@given(MESH_SIZES, st.integers(0, 9), st.sampled_from((0.02, 0.3)), st.sampled_from((0.05, 0.6)), st.data())
@settings(max_examples=25)
def test_mesh_kernel_matches_networkx(
    size: tuple[int, int], seed: int, machine: float, link: float, data: st.DataObject
) -> None:
    """Covers full and sparse meshes, with one or several search roots."""
    sites, count = size
    site_by_machine = {f"m{i}": f"s{i % sites}" for i in range(count)}
    members = st.lists(st.sampled_from(sorted(site_by_machine)), min_size=1, max_size=count, unique=True)
    groups = [tuple(data.draw(members)) for _ in range(data.draw(st.integers(1, 3)))]
    needs = tuple(QuorumRequirement(data.draw(st.integers(1, len(group))), group) for group in groups)
    full = MeshModel.full(site_by_machine, machine_down=machine, link_down=link, site_down=0.1, needs=needs)
    links = {pair: causes for i, (pair, causes) in enumerate(full.links.items()) if i % 3 != seed % 4}
    mesh = MeshModel(full.down, full.machines, links, needs)
    with patch("meshlab.availability.sampling.mesh.TILE_WORDS", 3):  # two full tiles and a partial one
        assert MeshTask(mesh.arrays, seed, 500).run_chunk(0) == (count_failed_meshes(mesh, seed, 0, 500), 500)


def test_importance_weights_match_reference(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(weighing, "TILES_PER_CHUNK", 1)
    names = ["a", "b", "c", "d", "e"]
    down = {"a": 1e-3, "b": 2e-2, "c": 5e-3, "d": 0.3, "e": 0.0}
    circuit = to_failure_circuit(at_least(3, map(Works, names)))
    task = fit_mixture(CircuitProgram.from_circuit(circuit, down), seed=3)
    assert task is not None
    actual = task.run_chunk(2)
    bounds = [24, *np.linspace(48, 64, len(task.tilts)).round().astype(int)]
    weights = list(iter_weights(circuit, task, 2, 1, bounds))
    assert actual.failure_count == len(weights) > 1000
    assert actual.total == pytest.approx(sum(weights), rel=1e-12)
    assert actual.sum_of_squares == pytest.approx(sum(w * w for w in weights), rel=1e-12)
    assert actual.max_weight == pytest.approx(max(weights), rel=1e-12)
