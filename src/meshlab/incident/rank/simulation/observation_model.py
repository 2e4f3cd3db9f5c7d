"""The observer's model: what it can tell apart in each lane, and how what it sees departs from what is expected."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from meshlab.model import Machine, State, Topology
from meshlab.model.parsing.table import read_table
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
"""By the sort of a lane, the states that are told apart in it; any other counts as the last."""
MOST_SIGNS = max(map(len, SIGNS.values()))
ANSWERED = {
    ("vault", _S.DOWN),
    ("vault", _S.SEALED),
    ("boot", _S.BOOTING),
    ("chain", _S.DOWN),
    ("disk", _S.DOWN),
}
"""Signs that are answers, and no silences: they count however briefly they were seen."""
SERVICES = {
    "etcd": "etcd-group",
    "vault": "vault-group",
    "kubernetes-api": "writes",
    "mesh": "mesh",
    "management": "management",
}
"""What an observer calls the services of any cluster, with the sorts of their lanes."""


def sorts_of(topology: Topology) -> dict[str, str]:
    """Gives the sort of each lane that a watch of a cluster can have."""
    found = {name: str(part.kind) for name, part in index_parts(topology).items()}
    found |= {one.name: "machine" if isinstance(one, Machine) else "chain" for one in topology}
    return found | SERVICES


def sign(sort: str, state: State) -> int:
    """Gives the place of a state among the `SIGNS` of a lane; 0 is up."""
    signs = SIGNS[sort]
    return signs.index(state) if state in signs else len(signs) - 1


@dataclass(frozen=True)
class ObservationModel:
    """The numbers of the model by name, as in ``data/observer.csv``; `scripts/observer.py` fits them.

    - ``SORT.EXPECTED.SEEN``: how often a lane shows one sign where another is expected after a fault;
    - ``SORT.stray``: how often a lane changes, per second, though nothing happened;
    - ``SORT.lag``: by how many seconds the observer is behind;
    - ``SORT.spread``: of the logarithm of how long anything takes, beside the simulator's own.
    """

    numbers: Mapping[str, float]

    def __getitem__(self, name: str) -> float:
        return self.numbers[name]

    def __hash__(self) -> int:
        return hash(tuple(self.numbers.items()))

    def confusion(self, sort: str) -> NDArray[np.float64]:
        """Gives the shares [expected, seen], filled up to `MOST_SIGNS`; each row of a sign adds up to one."""
        import numpy

        signs = SIGNS[sort]
        shares = numpy.array([[self[f"{sort}.{expected}.{seen}"] for seen in signs] for expected in signs])
        return numpy.pad(shares / shares.sum(axis=1, keepdims=True), (0, MOST_SIGNS - len(signs)))


@cache
def fitted() -> ObservationModel:
    """Gives the model that comes with meshlab."""
    return ObservationModel(
        {row["name"]: float(row["value"]) for row in read_table(data_file("observer.csv")).rows}
    )
