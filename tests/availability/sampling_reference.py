"""Plain Python reference implementations of the sampling kernels, which process one sample at a time."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from math import exp, log, log1p

import networkx as nx
import numpy as np

from meshlab.availability.sampling import mesh as meshes
from meshlab.availability.sampling.mesh import MeshModel
from meshlab.availability.sampling.streams import seed_streams
from meshlab.availability.sampling.weights import ImportanceSamplingTask
from meshlab.availability.trees.circuit import Circuit

GOLDEN = 0x9E3779B97F4A7C15
MASK_64 = (1 << 64) - 1


def mix64(z: int) -> int:
    """SplitMix64's finaliser."""
    z = ((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9) & MASK_64
    z = ((z ^ (z >> 27)) * 0x94D049BB133111EB) & MASK_64
    return z ^ (z >> 31)


class SplitMixStream:
    """A SplitMix64 random stream."""

    def __init__(self, state: int) -> None:
        self.state = int(state)

    def next_word(self) -> int:
        self.state = (self.state + GOLDEN) & MASK_64
        return mix64(self.state)

    def uniform(self) -> float:
        return (self.next_word() >> 11) * 2.0**-53

    def exponential(self) -> float:
        """Return -log(2^-(zeros + 1) (1 + f)), with the trailing zeros of the low 12 bits and f from the high 52."""
        word = self.next_word()
        low = word & 0xFFF
        zeros = 0
        while low == 0:
            zeros += 12
            low = self.next_word() & 0xFFF
        zeros += (low & -low).bit_length() - 1
        return (zeros + 1) * log(2) - log1p((word >> 12) / 2**52)


def draw_failures(stream: SplitMixStream, p: float, samples: int) -> set[int]:
    """Return the indices of the samples in which an event of probability `p` occurs, by geometric skips."""
    indices: set[int] = set()
    if p <= 0:
        return indices
    position = -1
    while True:
        position += 1 + (int(min(stream.exponential() / -log1p(-p), 1e18)) if p < 1 else 0)
        if position >= samples:
            return indices
        indices.add(position)


def draw_component_failures(
    names: tuple[str, ...], p: list[float], seed: int, label: str, chunk: int, samples: int
) -> list[set[int]]:
    states = seed_streams(seed, label, chunk, names)
    return [
        draw_failures(SplitMixStream(int(state)), probability, samples)
        for state, probability in zip(states, p, strict=True)
    ]


def count_failed_samples(
    circuit: Circuit, down: dict[str, float], seed: int, chunk: int, samples: int
) -> int:
    """Count a chunk's failures by evaluating the circuit on each sample."""
    names = circuit.used_events()
    lost = draw_component_failures(names, [down[n] for n in names], seed, "worlds", chunk, samples)
    return sum(
        circuit.evaluate(n for n, failed_in in zip(names, lost, strict=True) if sample in failed_in)
        for sample in range(samples)
    )


def count_failed_meshes(mesh: MeshModel, seed: int, chunk: int, samples: int) -> int:
    """Count a chunk's failures by building a networkx graph for each sample."""
    names = tuple(sorted(c for c in collect_causes(mesh) if mesh.down[c] > 0))
    tile = 64 * meshes.TILE_WORDS
    lost = []
    for name, state in zip(names, seed_streams(seed, "worlds", chunk, names), strict=True):
        indices: set[int] = set()
        for first in range(0, samples, tile):
            stream = SplitMixStream(int(state) + (first // tile << 32) * GOLDEN)
            indices.update(first + sample for sample in draw_failures(stream, mesh.down[name], tile))
        lost.append(indices)
    return sum(
        not is_serving(mesh, {n for n, failed_in in zip(names, lost, strict=True) if sample in failed_in})
        for sample in range(samples)
    )


def collect_causes(mesh: MeshModel) -> set[str]:
    return {cause for causes in (*mesh.machines.values(), *mesh.links.values()) for cause in causes}


def is_serving(mesh: MeshModel, lost: set[str]) -> bool:
    graph: nx.Graph = nx.Graph()
    graph.add_nodes_from(m for m, causes in mesh.machines.items() if not lost.intersection(causes))
    graph.add_edges_from(
        (a, b)
        for (a, b), causes in mesh.links.items()
        if a in graph and b in graph and not lost.intersection(causes)
    )
    return any(
        all(len(partition.intersection(need.members)) >= need.k for need in mesh.needs)
        for partition in nx.connected_components(graph)
    )


def iter_weights(
    circuit: Circuit, task: ImportanceSamplingTask, chunk: int, tiles: int, bounds: list[int]
) -> Iterator[float]:
    """Yield each failed sample's true probability divided by its mixture probability, using direct products."""
    program = task.program
    cuts = task.cuts
    names = program.events
    q = program.q
    cut_stream = SplitMixStream(int(seed_streams(task.seed, task.label, chunk, ["which cut set"])[0]))
    cut_sets = [cuts.events[a:b] for a, b in pairwise(cuts.starts)]
    cdf = cuts.compute_cdf()
    proposals = [*task.tilts, q]
    first = [*bounds[:-1], 0]
    width = [b - a for a, b in pairwise(bounds)] + [bounds[0]]
    lost = [
        draw_component_failures(
            names, list(proposal), task.seed, f"{task.label}/{j}", chunk, tiles * width[j] * 64
        )
        for j, proposal in enumerate(proposals)
    ]
    for tile in range(tiles):
        chosen = [
            cut_sets[int(np.searchsorted(cdf, cut_stream.uniform(), "right"))] for _ in range(64 * bounds[0])
        ]
        for word in range(bounds[-1]):
            j = next(j for j in range(len(proposals)) if first[j] <= word < first[j] + width[j])
            for bit in range(64):
                position = (tile * width[j] + word - first[j]) * 64 + bit
                x = np.array([position in indices for indices in lost[j]])
                if j == len(proposals) - 1:
                    x[chosen[64 * word + bit]] = True
                if circuit.evaluate(n for n, is_down in zip(names, x, strict=True) if is_down):
                    p = np.prod(np.where(x, q, 1 - q))
                    failed_cut_sets = sum(bool(x[indices].all()) for indices in cut_sets)
                    mixture = (
                        bounds[0] * failed_cut_sets * p / sum(exp(log_p) for log_p in cuts.log_probabilities)
                    )
                    for n, proposal in enumerate(task.tilts):
                        mixture += width[n] * np.prod(np.where(x, proposal, 1 - proposal))
                    yield float(p * bounds[-1] / mixture)
