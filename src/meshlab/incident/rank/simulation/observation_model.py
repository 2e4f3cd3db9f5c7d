"""The observation model: the states that the probes distinguish, and how they depart from the simulated ones."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from meshlab.base.parsing.table import read_table
from meshlab.model import Machine, State, Topology
from meshlab.model.spec import data_file
from meshlab.simulate.run.parts import index_parts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_S = State
SIGNS: dict[str, tuple[State, ...]] = {
    "machine": (_S.UP, _S.DEGRADED, _S.UNREACHABLE),
    "etcd-group": (_S.UP, _S.DEGRADED, _S.DOWN, _S.NO_LEADER),
    "vault-group": (_S.UP, _S.DEGRADED, _S.NO_LEADER),
    "writes": (_S.UP, _S.DEGRADED, _S.DOWN),
    "chain": (_S.UP, _S.DEGRADED, _S.SYNCING, _S.UNREACHABLE, _S.DOWN),
    "mesh": (_S.UP, _S.DEGRADED),
    "management": (_S.UP, _S.DOWN),
    "etcd": (_S.UP, _S.DEGRADED, _S.NO_LEADER, _S.UNREACHABLE, _S.DOWN),
    "member": (_S.UP, _S.SYNCING, _S.DOWN),
    "vault": (_S.UP, _S.SEALED, _S.UNREACHABLE, _S.DOWN),
    "api": (_S.UP, _S.DEGRADED, _S.DOWN),
    "kubelet": (_S.UP, _S.DOWN),
    "node": (_S.UP, _S.DOWN),
    "boot": (_S.UP, _S.BOOTING),
    "way": (_S.UP, _S.DEGRADED),
    "disk": (_S.UP, _S.DOWN),
    "width": (_S.UP, _S.DOWN),
    "tunnel": (_S.UP, _S.DOWN),
}
"""The distinguishable states of each kind of series. Any other state counts as the last one."""
MAX_SIGNS = max(map(len, SIGNS.values()))
ANSWERED = {
    ("vault", _S.DOWN),
    ("vault", _S.SEALED),
    ("boot", _S.BOOTING),
    ("chain", _S.DOWN),
    ("disk", _S.DOWN),
}
"""States that come from a response instead of a timeout. They count however briefly they were observed."""
SERVICE_KINDS = {
    "etcd": "etcd-group",
    "vault": "vault-group",
    "kubernetes-api": "writes",
    "mesh": "mesh",
    "management": "management",
}
"""The kinds of the series that a recording of any cluster can have."""


def get_series_kinds(topology: Topology) -> dict[str, str]:
    """Return the kind of each series that a recording of this cluster can have."""
    kinds = {name: str(part.kind) for name, part in index_parts(topology).items()}
    kinds |= {
        component.name: "machine" if isinstance(component, Machine) else "chain" for component in topology
    }
    return kinds | SERVICE_KINDS


def get_sign(kind: str, state: State) -> int:
    """Return the index of a state in the `SIGNS` of a kind of series; 0 is healthy."""
    signs = SIGNS[kind]
    return signs.index(state) if state in signs else len(signs) - 1


@dataclass(frozen=True)
class ObservationModel:
    """The model's parameters by name, as in ``data/observer.csv``. `scripts/observer.py` fits them.

    - ``KIND.EXPECTED.SEEN``: how often one state is observed where another is expected after a fault;
    - ``KIND.stray``: spurious state changes per second;
    - ``KIND.lag``: the observer's delay in seconds;
    - ``KIND.spread``: the spread of the logarithm of any delay, in addition to the simulator's own.
    """

    numbers: Mapping[str, float]

    def __getitem__(self, name: str) -> float:
        return self.numbers[name]

    def __hash__(self) -> int:
        return hash(tuple(self.numbers.items()))

    def confusion(self, kind: str) -> NDArray[np.float64]:
        """Return the confusion matrix [expected, observed], padded to `MAX_SIGNS`. Each state's row sums to one."""
        import numpy

        signs = SIGNS[kind]
        shares = numpy.array([[self[f"{kind}.{expected}.{seen}"] for seen in signs] for expected in signs])
        return numpy.pad(shares / shares.sum(axis=1, keepdims=True), (0, MAX_SIGNS - len(signs)))


@cache
def load_observation_model() -> ObservationModel:
    """Return the fitted model that ships with meshlab."""
    return ObservationModel(
        {row["name"]: float(row["value"]) for row in read_table(data_file("observer.csv")).rows}
    )
