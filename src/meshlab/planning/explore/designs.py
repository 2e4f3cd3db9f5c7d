"""Generate a topology for every combination of the chosen dimension values."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import product

from meshlab.model import InputError, Topology
from meshlab.planning.explore.dimensions import DIMENSIONS
from meshlab.planning.explore.sizing import WorkerChange
from meshlab.planning.explore.workers import rebalanced, with_count, with_size

TODAY = "today"
MOST = 1_000
"""The limit for one exploration; a larger result would be unreadable."""


@dataclass(frozen=True)
class Design:
    """One variant of the cluster: the chosen values and the resulting topology.

    ``refinement`` is set only on the refined baseline, which is the current design modelled in more detail than
    its spec. It describes that detail.
    """

    name: str
    choices: dict[str, str]
    topology: Topology
    told: str = ""

    @property
    def is_today(self) -> bool:
        return self.name == TODAY


def designs(
    topology: Topology,
    varied: Mapping[str, tuple[str, ...]],
    *,
    asked: bool = True,
    fix: WorkerChange | None = None,
) -> tuple[Design, ...]:
    """Return the current design and every distinct combination of the values, in a fixed order.

    The current design is the unchanged spec, so its results match those of other commands. If a varied
    dimension adds detail that the spec lacks (``tor`` turns a link into a failure domain), a refined baseline
    such as ``tor=shared`` comes second, and the other designs are compared with it.

    An infeasible combination, such as regions without known latencies, is an error if the values are `explicit`
    and is skipped otherwise. New workers are placed as in `fix`. A worker size that is not `explicit` applies
    only to the machines that `fix` resizes.
    """
    count = 1
    for values in varied.values():
        count *= len(values)
    if count > MOST:
        raise InputError.single(
            "--vary",
            f"{count:,} combinations exceed the limit of {MOST:,} designs per search",
            "pass fewer dimensions or values to --vary",
        )
    current = {name: DIMENSIONS[name].today(topology) or DIMENSIONS[name].values[0] for name in varied}
    refining = [name for name in varied if _says_more(name, current[name], topology)]
    fix = fix or WorkerChange()
    changes = {name: dimension.change for name, dimension in DIMENSIONS.items()}
    changes["workers"] = partial(with_count, like=fix.added)
    changes["worker-size"] = partial(with_size, only=() if asked else fix.resized)
    by_name = {TODAY: Design(TODAY, current, topology)}
    if refining:
        name = ", ".join(f"{key}={current[key]}" for key in refining)
        refinement = "; ".join(DIMENSIONS[key].says for key in refining)
        by_name[name] = Design(name, current, _built(topology, current, changes), refinement)
    for combination in product(*varied.values()):
        choices = dict(zip(varied, combination, strict=True))
        changed = [key for key, value in choices.items() if value != current[key]]
        name = ", ".join(
            f"{key}={value}" for key, value in choices.items() if key in changed or key in refining
        )
        if not changed or name in by_name:
            continue
        try:
            by_name[name] = Design(name, choices, _built(topology, choices, changes))
        except InputError:
            if asked:
                raise
    return tuple(by_name.values())


def _says_more(name: str, value: str, topology: Topology) -> bool:
    dimension = DIMENSIONS[name]
    return bool(dimension.says) and dimension.change(topology, value) != topology


def _built(
    topology: Topology, choices: Mapping[str, str], changes: Mapping[str, Callable[[Topology, str], Topology]]
) -> Topology:
    for name in DIMENSIONS:
        if name in choices:
            topology = changes[name](topology, choices[name])
    return rebalanced(topology) if choices.keys() & {"workers", "worker-size"} else topology
