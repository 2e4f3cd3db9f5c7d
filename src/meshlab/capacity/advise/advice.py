"""Advice for each Raft group: its quorum status, actions to avoid and the safest recovery."""

from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from typing import Any

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.advise.actions import RecoveryAction, list_recovery_actions
from meshlab.capacity.advise.quorum_status import YEAR_S, GroupQuorumStatus, assess_quorum
from meshlab.model import State, Topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.steady_state import compute_raft_state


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
        actions = list_recovery_actions(topology, effective_parameters, status)
        results.append(Advice(status, list_prohibitions(topology, status), actions))
    return tuple(results)


def _estimate_to_dict(estimate: Any) -> dict[str, float | str]:
    return {"low": estimate.low, "mid": estimate.mid, "high": estimate.high, "method": estimate.method}


@dataclass(frozen=True)
class Prohibition:
    """An action to avoid (`what`) and its consequence (`why`)."""

    what: str
    why: str


def list_prohibitions(topology: Topology, status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    """Derive the unsafe actions from a group's current status."""
    prohibitions = list(_prohibit_restarts(topology, status)) if status.serving else []
    if status.lost:
        prohibitions.append(_prohibit_addition(status))
    if status.lost and status.serving:
        prohibitions.append(_prohibit_removal(status))
    if status.up and not status.serving:
        reason = f"this destroys the only remaining {status.group.name} data; back it up first"
        prohibitions.append(Prohibition(f"reset or wipe {join_names(status.up, 'or')}", reason))
    if status.lost:
        prohibitions.append(_prohibit_second_bootstrap(status))
    return tuple(prohibitions)


def _prohibit_restarts(topology: Topology, status: GroupQuorumStatus) -> Iterator[Prohibition]:
    critical_voters = [
        voter
        for voter in status.up
        if not compute_raft_state(topology, status.group, status.down | {voter}).serving
    ]
    if critical_voters:
        yield Prohibition(
            f"reboot, upgrade, drain or reset {', '.join(critical_voters)}",
            f"{status.group.name} would have {len(status.up) - 1} of {len(status.group.voters)} voters "
            f"and needs {status.group.quorum}; talosctl upgrade does not check this",
        )
    elif status.margin < len(status.up):
        yield Prohibition(
            f"take {status.margin + 1} of {', '.join(status.up)} down at once",
            f"{status.group.name} can lose only {status.margin} more; "
            "talosctl upgrade runs on all given nodes at once",
        )


def _prohibit_addition(status: GroupQuorumStatus) -> Prohibition:
    """Prohibit adding a voter while one is down: quorum rises to (n + 1) // 2 + 1 before the new voter can vote."""
    voter_count = len(status.group.voters) + 1
    quorum = voter_count // 2 + 1
    if status.serving and len(status.up) < quorum:
        reason = (
            f"{voter_count} voters need a quorum of {quorum} and {len(status.up)} are up, "
            f"so {status.group.name} is unavailable "
            "until the new voter catches up (permanently if it never does)"
        )
    elif status.serving:
        reason = (
            f"quorum would rise to {quorum} of {voter_count} with {len(status.lost)} down; "
            "remove failed voters first"
        )
    else:
        reason = "a membership change hangs without quorum"
    return Prohibition("add a voter before removing the failed one", reason)


def _prohibit_removal(status: GroupQuorumStatus) -> Prohibition:
    voter_count = len(status.group.voters) - 1
    return Prohibition(
        f"remove {join_names(status.up, 'or')} from {status.group.name}",
        f"removing a healthy voter leaves {len(status.up) - 1} of {voter_count} up, "
        f"and quorum needs {voter_count // 2 + 1}",
    )


def _prohibit_second_bootstrap(status: GroupQuorumStatus) -> Prohibition:
    if status.group.engine == "etcd":
        action = "run talosctl bootstrap, or recover from a snapshot"
        reason = "this can create a second etcd cluster with the same ID; the API does not prevent it"
    else:
        action = "initialise a new Vault, or write peers.json"
        reason = (
            "the existing pods hold the only data; this would create a second Vault cluster with new keys"
        )
    if not status.serving:
        action += f", unless the loss of {join_names(status.lost)} is permanent"
    return Prohibition(action, reason)
