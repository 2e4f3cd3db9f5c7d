"""The component states shared by predicted, planned, executed and observed timelines."""

from enum import StrEnum

from meshlab.model.profiles import PROFILES


class State(StrEnum):
    """The state of a component during an interval.

    A Raft group is ``no-leader`` if a majority is connected but has no leader yet, and ``no-quorum`` if no majority is
    connected. ``sealed`` applies to Vault, ``booting`` to machines and ``syncing`` to blockchain nodes.
    ``not-built`` is what a bring-up has yet to create; no simulation or incident has it.
    """

    UP = "up"
    DEGRADED = "degraded"
    DOWN = "down"
    UNREACHABLE = "unreachable"
    NO_LEADER = "no-leader"
    NO_QUORUM = "no-quorum"
    SEALED = "sealed"
    BOOTING = "booting"
    SYNCING = "syncing"
    NOT_BUILT = "not-built"

    @property
    def serving(self) -> bool:
        """Whether clients are served in this state. Other states count as downtime."""
        return self in _SERVING_STATES

    @property
    def severity(self) -> int:
        """A rank from 0 (up) to 8 (down), and 9 for what is not built."""
        return _STATES_BY_SEVERITY.index(self)


_SERVING_STATES = frozenset({State.UP, State.DEGRADED})
_STATES_BY_SEVERITY = (
    State.UP,
    State.DEGRADED,
    State.SYNCING,
    State.BOOTING,
    State.NO_LEADER,
    State.UNREACHABLE,
    State.SEALED,
    State.NO_QUORUM,
    State.DOWN,
    State.NOT_BUILT,
)

SERVICES = ("etcd", "kubernetes-api", *PROFILES, "mesh", "management")
"""The service names of the reference cluster; `Topology.service_names` gives those of any other."""


DEGRADED_SHARE = 0.01
"""A service is degraded while at least this share of its requests fails."""
DOWN_SHARE = 0.95
"""A service is down while at least this share of its requests fails."""


def classify_failed_share(share: float) -> State:
    """Return the state that users see while a share of their requests fails."""
    if share >= DOWN_SHARE:
        return State.DOWN
    return State.DEGRADED if share >= DEGRADED_SHARE else State.UP


def pick_worse_state(a: State, b: State) -> State:
    """Return the more severe of two states."""
    return a if a.severity >= b.severity else b
