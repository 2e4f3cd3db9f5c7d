"""The shortest delay between every two machines of a dense mesh, and the relays on that path."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model import Distribution
from meshlab.model.network.reachability import network_classes

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model.health.serving import BooleanConditions

    Matrix = NDArray[np.float64]

NEIGHBOUR = Distribution.lognormal(50e-6, 0.3, source="two machines on one switch [E]")
"""The one-way delay within a site where the spec has no link."""


def all_pairs(direct: Matrix) -> Matrix:
    """Return the shortest delay between every two machines.

    Parameters
    ----------
    direct : (n, n)
        Seconds from a to b on the direct path; infinite without one, and never negative. The diagonal is ignored.

    Returns
    -------
    (n, n)
        Seconds; infinite where there is no path. The argument is not modified.

    Examples
    --------
    >>> import numpy as np
    >>> cut = np.array([[0, np.inf, 1.0], [np.inf, 0, 2.0], [1.0, 2.0, 0]])
    >>> float(all_pairs(cut)[0, 1])
    3.0
    """
    import numpy as np
    from scipy.sparse.csgraph import csgraph_from_dense, floyd_warshall

    count = direct.shape[0]
    if direct.shape != (count, count) or count == 0:
        raise ValueError(f"delays must be a non-empty square matrix, got shape {direct.shape}")
    if not (direct >= 0).all():
        raise ValueError("network delays must be non-negative numbers")
    # In a dense matrix, SciPy would read a delay of zero as a missing link.
    shortest: Matrix = floyd_warshall(csgraph_from_dense(direct, null_value=np.inf))
    return shortest


def relays(direct: Matrix, shortest: Matrix, a: int, b: int) -> tuple[int, ...]:
    """Return the relays on the shortest path from a to b; none if that is the direct path.

    Raises
    ------
    ValueError
        There is no path from a to b.
    """
    import numpy as np

    if not np.isfinite(shortest[a, b]):
        raise ValueError(f"no network path from {a} to {b}")
    route: list[int] = []
    current = a
    while current != b and len(route) < direct.shape[0]:
        # The sum along the path may differ from the matrix in its last digits.
        if direct[current, b] <= shortest[current, b] * (1 + 1e-12):
            break
        legs = direct[current] + shortest[:, b]
        legs[[a, *route]] = np.inf  # prevents a cycle over links without delay
        current = int(legs.argmin())
        route.append(current)
    return tuple(route)


def find_relay_routes(conditions: BooleanConditions) -> dict[tuple[str, str], tuple[str, ...]]:
    """Return the relays between each two running machines that have an indirect path, but no direct one."""
    import numpy as np

    names, direct = compute_direct_delays(conditions)
    if np.isfinite(direct).all():
        return {}
    shortest = all_pairs(direct)
    relayed_pairs = np.argwhere(np.isinf(direct) & np.isfinite(shortest))
    return {
        (names[a], names[b]): tuple(names[k] for k in relays(direct, shortest, a, b))
        for a, b in relayed_pairs.tolist()
    }


def compute_direct_delays(conditions: BooleanConditions) -> tuple[tuple[str, ...], Matrix]:
    """Return the running machines, and the median one-way delay of the direct path between each two."""
    import numpy as np

    topology = conditions.topology
    running = [machine for machine in topology.machines if conditions.running(machine.name)]
    positions = {machine.name: position for position, machine in enumerate(running)}
    classes = network_classes(topology, running)
    rows = [[positions[machine.name] for machine in members] for members in classes]
    delay = np.full((len(running), len(running)), np.inf)
    for sources, source_rows in zip(classes, rows, strict=True):
        for targets, target_rows in zip(classes, rows, strict=True):
            # One pair stands for two classes of equivalent machines. Within a class, its first and last differ.
            a, b = sources[0].name, targets[-1].name
            if a != b and conditions.path(a, b):
                link = topology.link_between(a, b)
                delay[np.ix_(source_rows, target_rows)] = (link.latency if link else NEIGHBOUR).quantile(0.5)
    np.fill_diagonal(delay, 0.0)
    return tuple(positions), delay
