"""A mesh of 10,000 or more machines, stored as per-site and per-machine arrays instead of edges.

A packet crosses the sender's access link, the shortest backbone path between the two sites, and the receiver's
access link. A WireGuard tunnel needs both directions, and is impossible if both machines are behind NAT at
different sites. All n x n pairs therefore follow from sites x sites matrices and vectors of length n.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels.compiling import compiled

if TYPE_CHECKING:
    from collections.abc import Sequence

    from numpy.typing import NDArray


@compiled
def floyd_warshall(delay: NDArray[np.float64]) -> None:
    """Replace direct delays between sites with shortest-path delays, in place."""
    sites = delay.shape[0]
    for via in range(sites):
        for a in range(sites):
            first_leg = delay[a, via]
            if first_leg < np.inf:
                for b in range(sites):
                    via_delay = first_leg + delay[via, b]
                    if via_delay < delay[a, b]:
                        delay[a, b] = via_delay


@compiled
def fill_histogram(
    order: NDArray[np.int64],
    bounds: NDArray[np.int64],
    access: NDArray[np.float64],
    nat: NDArray[np.bool_],
    delay: NDArray[np.float64],
    width: float,
    counts: NDArray[np.int64],
) -> None:
    """Count the ordered pairs that have a tunnel in delay bins of `width`. The last bin is unbounded.

    `order` lists the running machines by site, and site s starts at ``bounds[s]``.
    """
    sites = delay.shape[0]
    last_bin = counts.shape[0] - 1
    for source_site in range(sites):
        for target_site in range(sites):
            site_delay = delay[source_site, target_site]
            if site_delay == np.inf or delay[target_site, source_site] == np.inf:
                continue
            for i in range(bounds[source_site], bounds[source_site + 1]):
                a = order[i]
                start = access[a] + site_delay
                for j in range(bounds[target_site], bounds[target_site + 1]):
                    b = order[j]
                    if a == b or (source_site != target_site and nat[a] and nat[b]):
                        continue
                    bin_index = int((start + access[b]) / width)
                    counts[min(bin_index, last_bin)] += 1


@dataclass(frozen=True)
class Mesh:
    """An immutable two-level mesh. Modified copies share their unchanged arrays.

    ``direct[s, t]`` is the delay in seconds of the link from site s to site t, or infinity if there is none.
    The diagonal holds each site's switching delay. `site`, `access` (seconds), `nat` and `up` are indexed by
    machine, and `alive` by site.
    """

    direct: NDArray[np.float64]
    site: NDArray[np.int64]
    access: NDArray[np.float64]
    nat: NDArray[np.bool_]
    up: NDArray[np.bool_]
    alive: NDArray[np.bool_]

    @classmethod
    def from_arrays(
        cls,
        direct: NDArray[np.float64],
        site: Sequence[int] | NDArray[np.int64],
        access: Sequence[float] | NDArray[np.float64],
        nat: Sequence[bool] | NDArray[np.bool_] | None = None,
    ) -> Mesh:
        """Return a mesh in which everything is up."""
        sites = np.asarray(site, np.int64)
        machines = len(site)
        delays = np.ascontiguousarray(direct, float)
        if (
            delays.ndim != 2
            or delays.shape[0] != delays.shape[1]
            or np.isnan(delays).any()
            or (delays < 0).any()
        ):
            raise ValueError(f"site delays must be a square, non-negative matrix, got shape {delays.shape}")
        if len(access) != machines or (nat is not None and len(nat) != machines):
            raise ValueError(f"{machines} machines have a site; access and NAT must have that length")
        if machines and not 0 <= sites.min() <= sites.max() < len(delays):
            raise ValueError(f"a machine's site is one of 0..{len(delays) - 1}")
        nat_flags = np.zeros(machines, bool) if nat is None else np.asarray(nat, bool)
        all_up = np.ones(machines, bool)
        return cls(delays, sites, np.asarray(access, float), nat_flags, all_up, np.ones(len(delays), bool))

    # --- what if

    def without_site(self, site: int) -> Mesh:
        """Return a copy in which a site, its machines and the paths through it are down."""
        alive = self.alive.copy()
        alive[site] = False
        return replace(self, alive=alive)

    def without_machines(self, machines: Sequence[int]) -> Mesh:
        up = self.up.copy()
        up[list(machines)] = False
        return replace(self, up=up)

    def cut(self, a: int, b: int, *, both: bool = False) -> Mesh:
        """Return a copy without the direct link from site a to site b."""
        direct = self.direct.copy()
        direct[a, b] = np.inf
        if both:
            direct[b, a] = np.inf
        return replace(self, direct=direct)

    def behind_nat(self, machine: int) -> Mesh:
        nat = self.nat.copy()
        nat[machine] = True
        return replace(self, nat=nat)

    # --- between sites

    @cached_property
    def site_delays(self) -> NDArray[np.float64]:
        """Shortest-path delays between sites in seconds, or infinity if there is no path."""
        delay = self.direct.copy()
        local = np.diag(delay).copy()
        np.fill_diagonal(delay, 0.0)
        delay[~self.alive, :] = np.inf
        delay[:, ~self.alive] = np.inf
        floyd_warshall(delay)
        np.fill_diagonal(delay, np.where(self.alive, local, np.inf))
        return delay

    @cached_property
    def _mutually_reachable(self) -> NDArray[np.bool_]:
        return np.isfinite(self.site_delays) & np.isfinite(self.site_delays.T)

    @cached_property
    def running(self) -> NDArray[np.bool_]:
        """A mask of the machines that are up and whose site is up."""
        return self.up & self.alive[self.site]

    # --- between machines

    def delay(self, a: int, b: int) -> float:
        """Return the one-way delay in seconds from machine a to machine b, or infinity if b is unreachable."""
        if not (self.running[a] and self.running[b]):
            return float("inf")
        if a == b:
            return 0.0
        return float(self.access[a] + self.site_delays[self.site[a], self.site[b]] + self.access[b])

    def has_tunnel(self, a: int, b: int) -> bool:
        """Return whether two machines are mutually reachable and not both behind NAT at different sites."""
        if not (self.running[a] and self.running[b]) or a == b:
            return False
        cross_site = self.site[a] != self.site[b]
        return bool(
            self._mutually_reachable[self.site[a], self.site[b]]
            and not (cross_site and self.nat[a] and self.nat[b])
        )

    def delays_from(self, a: int) -> NDArray[np.float64]:
        """Return the delay in seconds from machine a to every machine."""
        delays: NDArray[np.float64] = self.access[a] + self.site_delays[self.site[a]][self.site] + self.access
        delays[~self.running] = np.inf
        if not self.running[a]:
            delays[:] = np.inf
        else:
            delays[a] = 0.0
        return delays

    def tunnels(self) -> int:
        """Count the machine pairs that can form a tunnel, at most n (n-1) / 2."""
        sites = len(self.direct)
        running_counts = np.bincount(self.site[self.running], minlength=sites)
        nat_counts = np.bincount(self.site[self.running & self.nat], minlength=sites)
        pairs = np.outer(running_counts, running_counts) - np.outer(nat_counts, nat_counts)
        np.fill_diagonal(pairs, running_counts * (running_counts - 1))
        return int(pairs[self._mutually_reachable].sum()) // 2

    def label_partitions(self) -> NDArray[np.int64]:
        """Label each site with its partition of mutually reachable sites, or -1 if it is down."""
        reachable = self._mutually_reachable | np.eye(len(self.direct), dtype=bool)
        labels = np.where(self.alive, reachable.argmax(axis=1), -1)
        return labels.astype(np.int64)

    def histogram(self, width: float, steps: int = 1000) -> NDArray[np.int64]:
        """Return an exact delay histogram of the ordered pairs that have a tunnel, in bins of `width` seconds."""
        counts = np.zeros(steps, np.int64)
        machines = np.flatnonzero(self.running)
        order = machines[np.argsort(self.site[machines], kind="stable")]
        bounds = np.searchsorted(self.site[order], np.arange(len(self.direct) + 1))
        fill_histogram(order, bounds, self.access, self.nat, self.site_delays, width, counts)
        return counts
