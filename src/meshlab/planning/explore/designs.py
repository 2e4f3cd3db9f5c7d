"""Generate the cluster variants (designs) that the explorer compares.

A dimension is one design choice, such as the number of workers. There is one design for every combination of
the chosen dimension values.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import product

from meshlab.model import InputError, Topology
from meshlab.planning.explore.dimensions import DIMENSIONS
from meshlab.planning.explore.sizing import WorkerChange
from meshlab.planning.explore.workers import rebalance, with_worker_count, with_worker_size

CURRENT_DESIGN_NAME = "today"
MAX_DESIGNS = 1_000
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
    refinement: str = ""

    @property
    def is_today(self) -> bool:
        return self.name == CURRENT_DESIGN_NAME


def generate_designs(
    topology: Topology,
    values_by_dimension: Mapping[str, tuple[str, ...]],
    *,
    explicit: bool = True,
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
    combination_count = 1
    for values in values_by_dimension.values():
        combination_count *= len(values)
    if combination_count > MAX_DESIGNS:
        raise InputError.single(
            "--vary",
            f"{combination_count:,} combinations exceed the limit of {MAX_DESIGNS:,} designs per search",
            "pass fewer dimensions or values to --vary",
        )
    current_choices = {
        name: DIMENSIONS[name].today(topology) or DIMENSIONS[name].values[0] for name in values_by_dimension
    }
    refining_dimensions = [
        name for name in values_by_dimension if _refines_spec(name, current_choices[name], topology)
    ]
    fix = fix or WorkerChange()
    changes = {name: dimension.change for name, dimension in DIMENSIONS.items()}
    changes["workers"] = partial(with_worker_count, like=fix.added)
    changes["worker-size"] = partial(with_worker_size, only=() if explicit else fix.resized)
    designs_by_name = {CURRENT_DESIGN_NAME: Design(CURRENT_DESIGN_NAME, current_choices, topology)}
    if refining_dimensions:
        name = ", ".join(f"{key}={current_choices[key]}" for key in refining_dimensions)
        refinement = "; ".join(DIMENSIONS[key].note for key in refining_dimensions)
        designs_by_name[name] = Design(
            name, current_choices, _apply_choices(topology, current_choices, changes), refinement
        )
    for combination in product(*values_by_dimension.values()):
        choices = dict(zip(values_by_dimension, combination, strict=True))
        changed_dimensions = [key for key, value in choices.items() if value != current_choices[key]]
        name = ", ".join(
            f"{key}={value}"
            for key, value in choices.items()
            if key in changed_dimensions or key in refining_dimensions
        )
        if not changed_dimensions or name in designs_by_name:
            continue
        try:
            designs_by_name[name] = Design(name, choices, _apply_choices(topology, choices, changes))
        except InputError:
            if explicit:
                raise
    return tuple(designs_by_name.values())


def _refines_spec(name: str, value: str, topology: Topology) -> bool:
    dimension = DIMENSIONS[name]
    return bool(dimension.note) and dimension.change(topology, value) != topology


def _apply_choices(
    topology: Topology, choices: Mapping[str, str], changes: Mapping[str, Callable[[Topology, str], Topology]]
) -> Topology:
    for name in DIMENSIONS:
        if name in choices:
            topology = changes[name](topology, choices[name])
    return rebalance(topology) if choices.keys() & {"workers", "worker-size"} else topology
