"""Plain Python reference implementations of the sampling kernels, which process one sample at a time."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from math import exp, log, log1p

import networkx as nx
import numpy as np

from meshlab.availability.sampling import mesh as meshes
from meshlab.availability.sampling.mesh import MeshModel
from meshlab.availability.sampling.streams import streams
from meshlab.availability.sampling.weights import Weighted
from meshlab.availability.trees.circuit import Circuit

GOLDEN = 0x9E3779B97F4A7C15
FULL = (1 << 64) - 1


def mixed(z: int) -> int:
    """SplitMix64's finaliser."""
    z = ((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9) & FULL
    z = ((z ^ (z >> 27)) * 0x94D049BB133111EB) & FULL
    return z ^ (z >> 31)


class Stream:
    """A SplitMix64 random stream."""

    def __init__(self, state: int) -> None:
        self.state = int(state)

    def word(self) -> int:
        self.state = (self.state + GOLDEN) & FULL
        return mixed(self.state)

    def uniform(self) -> float:
        return (self.word() >> 11) * 2.0**-53

    def exponential(self) -> float:
        """Return -log(2^-(zeros + 1) (1 + f)), with the trailing zeros of the low 12 bits and f from the high 52."""
        word = self.word()
        low = word & 0xFFF
        zeros = 0
        while low == 0:
            zeros += 12
            low = self.word() & 0xFFF
        zeros += (low & -low).bit_length() - 1
        return (zeros + 1) * log(2) - log1p((word >> 12) / 2**52)


def losses(stream: Stream, p: float, worlds: int) -> set[int]:
    """Return the indices of the samples in which an event of probability `p` occurs, by geometric skips."""
    indices: set[int] = set()
    if p <= 0:
        return indices
    position = -1
    while True:
        position += 1 + (int(min(stream.exponential() / -log1p(-p), 1e18)) if p < 1 else 0)
        if position >= worlds:
            return indices
        indices.add(position)


def lost_worlds(
    names: tuple[str, ...], p: list[float], seed: int, label: str, chunk: int, worlds: int
) -> list[set[int]]:
    states = streams(seed, label, chunk, names)
    return [
        losses(Stream(int(state)), probability, worlds) for state, probability in zip(states, p, strict=True)
    ]


def failed_worlds(circuit: Circuit, down: dict[str, float], seed: int, chunk: int, worlds: int) -> int:
    """Count a chunk's failures by evaluating the circuit on each sample."""
    names = circuit.used_events()
    lost = lost_worlds(names, [down[n] for n in names], seed, "worlds", chunk, worlds)
    return sum(
        circuit.holds(n for n, failed_in in zip(names, lost, strict=True) if sample in failed_in)
        for sample in range(worlds)
    )


def failed_meshes(mesh: MeshModel, seed: int, chunk: int, worlds: int) -> int:
    """Count a chunk's failures by building a networkx graph for each sample."""
    names = tuple(sorted(c for c in used_causes(mesh) if mesh.down[c] > 0))
    tile = 64 * meshes.TILE
    lost = []
    for name, state in zip(names, streams(seed, "worlds", chunk, names), strict=True):
        indices: set[int] = set()
        for first in range(0, worlds, tile):
            stream = Stream(int(state) + (first // tile << 32) * GOLDEN)
            indices.update(first + sample for sample in losses(stream, mesh.down[name], tile))
        lost.append(indices)
    return sum(
        not serves(mesh, {n for n, failed_in in zip(names, lost, strict=True) if sample in failed_in})
        for sample in range(worlds)
    )


def used_causes(mesh: MeshModel) -> set[str]:
    return {cause for causes in (*mesh.machines.values(), *mesh.links.values()) for cause in causes}


def serves(mesh: MeshModel, lost: set[str]) -> bool:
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


def weights_of(
    circuit: Circuit, task: Weighted, chunk: int, tiles: int, bounds: list[int]
) -> Iterator[float]:
    """Yield each failed sample's true probability divided by its mixture probability, using direct products."""
    program = task.program
    cuts = task.cuts
    names = program.events
    q = program.q
    cut_stream = Stream(int(streams(task.seed, task.label, chunk, ["which cut set"])[0]))
    cut_sets = [cuts.events[a:b] for a, b in pairwise(cuts.starts)]
    cdf = cuts.running()
    proposals = [*task.tilts, q]
    first = [*bounds[:-1], 0]
    width = [b - a for a, b in pairwise(bounds)] + [bounds[0]]
    lost = [
        lost_worlds(names, list(proposal), task.seed, f"{task.label}/{j}", chunk, tiles * width[j] * 64)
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
                if circuit.holds(n for n, is_down in zip(names, x, strict=True) if is_down):
                    p = np.prod(np.where(x, q, 1 - q))
                    failed_cut_sets = sum(bool(x[indices].all()) for indices in cut_sets)
                    mixture = bounds[0] * failed_cut_sets * p / sum(exp(log_p) for log_p in cuts.logs)
                    for n, proposal in enumerate(task.tilts):
                        mixture += width[n] * np.prod(np.where(x, proposal, 1 - proposal))
                    yield float(p * bounds[-1] / mixture)
