"""Advice for each Raft group: its quorum status, actions to avoid and the safest recovery."""

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from typing import Any

from meshlab.capacity.advise.actions import RecoveryAction, list_recovery_actions
from meshlab.capacity.advise.prohibitions import Prohibition, list_prohibitions
from meshlab.capacity.advise.quorum_status import YEAR_S, GroupQuorumStatus, assess_quorum
from meshlab.model import State, Topology
from meshlab.simulate.parameters import Parameters


@dataclass(frozen=True)
class Advice:
    """Advice for one Raft group. `now` is its status. `actions` is sorted safest first, and empty if nothing is
    down.
    """

    now: GroupQuorumStatus
    prohibitions: tuple[Prohibition, ...]
    actions: tuple[RecoveryAction, ...]
    full: bool = False
    """Whether the group rejects writes because it is out of space, regardless of quorum."""

    @property
    def group(self) -> str:
        return self.now.group.name

    @property
    def verdict(self) -> str:
        """A one-sentence summary for the on-call engineer."""
        status = self.now
        voter_count = len(self.now.group.voters)
        prefix = f"{self.group} has {len(status.up)} of {voter_count} voters"
        if self.group in status.down:
            return f"{self.group} is unavailable, although {len(status.up)} of {voter_count} voter machines are up"
        if not status.serving and len(status.up) >= status.group.quorum:
            return f"{prefix}, but they cannot reach each other: unavailable"
        if not status.serving:
            return f"{prefix} and needs {status.group.quorum}: no quorum, no writes"
        tolerance = f"can lose {status.margin} more" if status.margin else "one more failure loses quorum"
        if self.full:
            return f"{prefix} and quorum, but rejects writes (NOSPACE); {tolerance}"
        if status.margin == 0:
            return f"{prefix} and needs {status.group.quorum}: available; {tolerance}"
        return f"{prefix}: available; {tolerance}"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data, with times in seconds and rates per year."""
        status = self.now
        critical_components = [
            {"component": critical.component, "failures_per_year": critical.reliability.rate * YEAR_S}
            for critical in status.critical_components
        ]
        actions = []
        for action in self.actions:
            exposure = action.exposure
            actions.append(
                {
                    "kind": action.kind,
                    "what": action.what,
                    "why": action.why,
                    "steps": list(action.steps),
                    "exposed_s": _estimate_to_dict(exposure.seconds) if exposure else None,
                    "quorum_loss_probability": (
                        _estimate_to_dict(exposure.risk) if status.serving and exposure else None
                    ),
                    "margin_after": action.after,
                    "keeps_data": action.keeps_data,
                    "source": action.source,
                }
            )
        return {
            "group": self.group,
            "state": str(State.DOWN if self.full and status.serving else status.state),
            "verdict": self.verdict,
            "voters": list(status.group.voters),
            "up": list(status.up),
            "lost": status.lost,
            "quorum": status.group.quorum,
            "margin": status.margin,
            "next_loss_ends_it": critical_components,
            "must_not": [asdict(prohibition) for prohibition in self.prohibitions],
            "actions": actions,
        }


def advise(
    topology: Topology, down: Iterable[str] = (), parameters: Parameters | None = None
) -> tuple[Advice, ...]:
    """Return separate advice for each Raft group, since etcd and Vault share machines but not state.

    Parameters
    ----------
    down
        Names of components that are down now: machines, zones, sites, links, groups.

    Raises
    ------
    UnknownComponent
        A name is not in the topology.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> etcd, vault = advise(reference(), {"master-2"})
    >>> etcd.verdict
    'etcd has 2 of 3 voters and needs 2: available; one more failure loses quorum'
    >>> etcd.actions[0].what
    'bring back master-2'
    """
    effective_parameters = parameters or Parameters.for_topology(topology)
    down_names = frozenset(down)
    for name in down_names:
        topology[name]  # raises UnknownComponent
    results = []
    for group in topology.raft_groups:
        status = assess_quorum(topology, group, down_names)
        results.append(
            Advice(
                status,
                list_prohibitions(topology, status),
                list_recovery_actions(topology, effective_parameters, status),
            )
        )
    return tuple(results)


def _estimate_to_dict(estimate: Any) -> dict[str, float | str]:
    return {"low": estimate.low, "mid": estimate.mid, "high": estimate.high, "method": estimate.method}
