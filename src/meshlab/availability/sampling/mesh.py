"""Estimate by Monte Carlo how often a mesh network has no connected partition that holds the required quorums.

Machines and links fail independently, which gives too many combinations to solve exactly.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.sampling.estimate import (
    MonteCarloOptions,
    Progress,
    UnavailabilityEstimate,
    run_plain_sampling,
    validate_stop_rule,
)
from meshlab.availability.sampling.intervals import HalfWidth
from meshlab.availability.sampling.streams import compute_skip_scales, seed_streams
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Topology

CHUNK_SAMPLES = 1 << 20
TILE_WORDS = 128  # A tile is a batch of samples drawn together, 64 per machine word.


@dataclass(frozen=True)
class QuorumRequirement:
    """At least `k` of these machines must be in the serving partition."""

    k: int
    members: tuple[str, ...]


@dataclass(frozen=True)
class MeshModel:
    """Machines and links, their failure causes, and the quorums that one connected partition must contain.

    Traffic may be routed through any running machine. For a mesh that never relays traffic, see
    `structure.structure`.

    Attributes
    ----------
    down
        The probability of each independent failure cause, such as a machine, link or site.
    machines
        The failure causes of each machine. It is up if none of them occurs.
    links
        The failure causes of the link between each pair of machines.
    needs
        Requirements that a single partition must all meet.
    """

    down: Mapping[str, float]
    machines: Mapping[str, tuple[str, ...]]
    links: Mapping[tuple[str, str], tuple[str, ...]]
    needs: tuple[QuorumRequirement, ...] = field(default=())

    def __post_init__(self) -> None:
        for cause, p in self.down.items():
            if not 0.0 <= p <= 1.0:
                raise InputError.single(cause, f"{p} is not a probability", "use a value from 0 to 1")
        referenced = {cause for causes in (*self.machines.values(), *self.links.values()) for cause in causes}
        if missing := sorted(referenced - set(self.down)):
            raise InputError.single(missing[0], "missing failure probability", "add it to `down`")
        endpoints = {endpoint for link in self.links for endpoint in link}
        groups = {member for requirement in self.needs for member in requirement.members}
        if unknown := sorted((endpoints | groups) - set(self.machines)):
            raise InputError.single(unknown[0], "unknown machine in the mesh", "add it to `machines`")
        if loops := sorted(a for a, b in self.links if a == b):
            raise InputError.single(loops[0], "a link must join two different machines")
        if not self.needs or any(
            not 1 <= requirement.k <= len(set(requirement.members)) for requirement in self.needs
        ):
            raise InputError.single(
                "needs", "specify the groups of machines that must stay connected", "give 1 <= k <= members"
            )

    @classmethod
    def full(
        cls,
        machines: Mapping[str, str],
        *,
        machine_down: float,
        link_down: float,
        needs: tuple[QuorumRequirement, ...],
        across_down: float | None = None,
        site_down: float = 0.0,
    ) -> MeshModel:
        """Build a full mesh from a machine-to-site mapping. `across_down` applies to links between sites."""
        cross_site_p_down = link_down if across_down is None else across_down
        names = list(machines)
        down = dict.fromkeys(names, machine_down) | {f"site {site}": site_down for site in machines.values()}
        links = {}
        for i, a in enumerate(names):
            for b in names[i + 1 :]:
                links[a, b] = (f"{a} - {b}",)
                down[f"{a} - {b}"] = link_down if machines[a] == machines[b] else cross_site_p_down
        return cls(
            down, {machine: (machine, f"site {site}") for machine, site in machines.items()}, links, needs
        )

    @cached_property
    def arrays(self) -> MeshArrays:
        """The model in the kernel's array layout."""
        return MeshArrays.from_model(self)


def build_mesh_model(
    topology: Topology, needs: tuple[QuorumRequirement, ...], *, tunnel_down: float
) -> MeshModel:
    """Model a topology as a full mesh in which each tunnel can also fail independently.

    A machine fails with its zone, site and groups. A tunnel fails with its underlying link, with the overlay,
    and independently with probability `tunnel_down`. Pairs with no network path get no tunnel: both are behind
    NAT at different sites, or their sites are not linked.
    """
    from itertools import combinations

    from meshlab.availability.exact.structure import machine_formula, path_formula
    from meshlab.availability.trees.formula import AllOf, AnyOf, list_events
    from meshlab.availability.trees.rates import collect_rates, to_unavailabilities

    unavailability = to_unavailabilities(collect_rates(topology))
    down: dict[str, float] = {}
    machines = {}
    links = {}
    for machine in topology.machines:
        machines[machine.name] = list_events(machine_formula(topology, machine.name))
    for a, b in combinations(machines, 2):
        path = path_formula(topology, a, b)
        # An empty `AnyOf` is always false: the pair has no network path.
        if path == AnyOf(()):
            continue
        tunnel = f"{a} - {b}"
        causes = []
        for part in path.parts if isinstance(path, AllOf) else (path,):
            # Redundant uplinks are one cause, which occurs when all of them are down.
            cause = " and ".join(list_events(part))
            unavailability[cause] = math.prod(unavailability.get(name, 0.0) for name in list_events(part))
            causes.append(cause)
        links[a, b] = (tunnel, *filter(unavailability.get, causes))
        down[tunnel] = tunnel_down
    for cause in {cause for causes in (*machines.values(), *links.values()) for cause in causes}:
        down.setdefault(cause, unavailability.get(cause, 0.0))
    return MeshModel(down, machines, links, needs)


@dataclass(frozen=True, eq=False)
class MeshArrays:
    """A mesh as flat arrays. Nested lists are stored as (concatenated values, start offsets).

    A serving partition has at least k of a requirement's n members, so it includes one of any n - k + 1 of
    them. The smallest such set provides the `roots` of the search.
    """

    causes: tuple[str, ...]
    cause_probabilities: NDArray[np.float64]
    machine_causes: tuple[NDArray[np.int64], NDArray[np.int64]]
    adjacency: tuple[NDArray[np.int64], NDArray[np.int64]]
    adjacent_links: NDArray[np.int64]
    """The link index of each entry in `adjacency`."""
    link_causes: tuple[NDArray[np.int64], NDArray[np.int64]]
    roots: NDArray[np.int64]
    spanning_trees: NDArray[np.int64]
    quorum_sizes: NDArray[np.int64]
    members: tuple[NDArray[np.int64], NDArray[np.int64]]
    """The machine indices of each quorum requirement."""

    @classmethod
    def from_model(cls, mesh: MeshModel) -> MeshArrays:
        """Flatten a mesh, omitting causes with zero probability."""
        cause_lists = (*mesh.machines.values(), *mesh.links.values())
        causes = sorted({cause for entries in cause_lists for cause in entries if mesh.down[cause] > 0})
        cause_index = {name: i for i, name in enumerate(causes)}
        machine_index = {name: i for i, name in enumerate(mesh.machines)}
        neighbours: list[list[tuple[int, int]]] = [[] for _ in machine_index]
        for i, (a, b) in enumerate(mesh.links):
            neighbours[machine_index[a]].append((machine_index[b], i))
            neighbours[machine_index[b]].append((machine_index[a], i))
        groups = [
            [machine_index[name] for name in dict.fromkeys(requirement.members)] for requirement in mesh.needs
        ]
        thresholds = [requirement.k for requirement in mesh.needs]
        _, tightest_index = min(
            (len(g) - k, i) for i, (g, k) in enumerate(zip(groups, thresholds, strict=True))
        )
        roots = groups[tightest_index][: len(groups[tightest_index]) - thresholds[tightest_index] + 1]

        def flatten_causes(lists: Sequence[Sequence[str]]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
            return _flatten(
                [
                    [cause_index[cause] for cause in dict.fromkeys(entries) if cause in cause_index]
                    for entries in lists
                ]
            )

        return cls(
            causes=tuple(causes),
            cause_probabilities=np.array([mesh.down[cause] for cause in causes], float),
            machine_causes=flatten_causes(list(mesh.machines.values())),
            adjacency=_flatten([[machine for machine, _ in entries] for entries in neighbours]),
            adjacent_links=np.array([link for entries in neighbours for _, link in entries], np.int64),
            link_causes=flatten_causes(list(mesh.links.values())),
            roots=np.array(roots, np.int64),
            spanning_trees=np.array([_build_bfs_tree(neighbours, root) for root in roots], np.int64).reshape(
                len(roots), len(machine_index) - 1, 3
            ),
            quorum_sizes=np.array(thresholds, np.int64),
            members=_flatten(groups),
        )


def _flatten(lists: Sequence[Sequence[int]]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    starts = np.concatenate([[0], np.cumsum([len(entries) for entries in lists])]).astype(np.int64)
    return np.array([x for entries in lists for x in entries], np.int64), starts


def _build_bfs_tree(neighbours: list[list[tuple[int, int]]], root: int) -> list[tuple[int, int, int]]:
    """Return (machine, parent, link) in breadth-first order, without the root. Unreachable machines get -1, -1."""
    parents = {root: (-1, -1)}
    queue = deque([root])
    while queue:
        parent = queue.popleft()
        for machine, link in neighbours[parent]:
            if machine not in parents:
                parents[machine] = (parent, link)
                queue.append(machine)
    parents |= {machine: (-1, -1) for machine in range(len(neighbours)) if machine not in parents}
    return [(machine, *parent_edge) for machine, parent_edge in parents.items() if machine != root]


@dataclass(frozen=True, eq=False)
class MeshTask:
    """Plain Monte Carlo sampling of a mesh. `max_samples` limits the total over all chunks."""

    arrays: MeshArrays
    seed: int
    max_samples: int | None = None

    def run_chunk(self, number: int) -> tuple[int, int]:
        """Return the failure count and sample count of one chunk (an independently seeded batch)."""
        from meshlab.availability.sampling.kernels.mesh import count_mesh_failures

        arrays = self.arrays
        samples = (
            CHUNK_SAMPLES
            if self.max_samples is None
            else max(0, min(CHUNK_SAMPLES, self.max_samples - number * CHUNK_SAMPLES))
        )
        causes = len(arrays.causes)
        machines = arrays.machine_causes[1].size - 1
        counter_bits = int(np.diff(arrays.members[1]).max()).bit_length()
        cause_bits, up_bits, reached_bits, counter_planes, scratch = (
            np.zeros((rows, TILE_WORDS), np.uint64) for rows in (causes, machines, machines, counter_bits, 3)
        )
        failure_count = count_mesh_failures(
            (
                seed_streams(self.seed, "worlds", number, arrays.causes),
                compute_skip_scales(arrays.cause_probabilities),
                cause_bits,
                np.full(causes, -1),
            ),
            arrays.machine_causes,
            arrays.adjacency,
            arrays.adjacent_links,
            arrays.link_causes,
            arrays.roots,
            arrays.spanning_trees,
            arrays.quorum_sizes,
            arrays.members,
            up_bits,
            reached_bits,
            counter_planes,
            scratch,
            samples,
        )
        return failure_count, samples


def sample_mesh(
    mesh: MeshModel,
    *,
    samples: int | None = None,
    half_width: HalfWidth | None = None,
    seed: int = 0,
    workers: int = 1,
    scheduler: str = "",
    progress: Progress | None = None,
) -> UnavailabilityEstimate:
    """Estimate the probability that no partition meets the requirements, with a 95 % Wilson interval.

    The stopping rule, `workers` and `scheduler` are as for `sample`.

    Examples
    --------
    >>> three = {"a": "here", "b": "here", "c": "there"}
    >>> needs = (QuorumRequirement(2, ("a", "b", "c")),)
    >>> mesh = MeshModel.full(three, machine_down=0.1, link_down=0.0, needs=needs)
    >>> sample_mesh(mesh, samples=1_000_000).unavailability  # two or three of three down: 0.028
    0.028044
    """
    validate_stop_rule(samples, half_width)
    options = MonteCarloOptions(seed, workers, scheduler, progress)
    return run_plain_sampling(MeshTask(mesh.arrays, seed, samples), options, samples, half_width)
