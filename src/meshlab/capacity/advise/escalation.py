"""Select the responders to page. A spec names no people, so responders are identified by role."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.advise.advice import Advice
from meshlab.model import State, Topology
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.outcome import settle_outcome

KEY_HOLDERS = "the holders of Vault's unseal keys"
OPERATOR = "the control-plane operator (with an admin talosconfig)"
DATA_OWNER = "someone authorised to accept the loss of committed data"


@dataclass(frozen=True)
class Escalation:
    """A responder to page (`who`), the reason (`why`) and the affected components.

    `at_once` is false if every Raft group is available and can lose another voter, and the failures cost no requests.
    """

    who: str
    why: str
    at_once: bool
    components: tuple[str, ...]


class _Page(NamedTuple):
    """One reason to page a role."""

    role: str
    reason: str
    components: list[str]


def list_escalations(
    topology: Topology,
    groups: Iterable[Advice],
    *,
    down: Collection[str] = (),
    sealed: Collection[str] = (),
    unhealthy: Collection[str] = (),
) -> tuple[Escalation, ...]:
    """Return one escalation per responder that is needed.

    Parameters
    ----------
    groups
        The advice for each Raft group.
    sealed
        Machines whose Vault pod is sealed.
    unhealthy
        Components that are running but unhealthy for another reason.
    """
    groups = tuple(groups)
    pages = [_Page(_find_responsible_role(topology, name), f"{name} is down", [name]) for name in down]
    pages += [_Page(OPERATOR, f"{name} is unhealthy", [name]) for name in unhealthy]
    for advice in groups:
        pages += _iter_group_pages(topology, advice, sealed)
    reasons_by_role: dict[str, dict[str, None]] = {}
    components_by_role: dict[str, dict[str, None]] = {}
    for role, reason, names in pages:
        reasons_by_role.setdefault(role, {})[reason] = None
        components_by_role.setdefault(role, {}).update(dict.fromkeys(names))
    is_group_at_risk = any(group.full or group.now.margin <= 0 for group in groups)
    outcome = settle_outcome(resolve(topology), down)
    is_urgent = is_group_at_risk or any(
        row.state is not State.UP and not outcome.is_standing(row) for row in outcome.rows.values()
    )
    return tuple(
        Escalation(role, "; ".join(reasons), is_urgent, tuple(components_by_role[role]))
        for role, reasons in reasons_by_role.items()
    )


def _find_responsible_role(topology: Topology, name: str) -> str:
    component = topology[name]
    if component.kind in ("site", "zone", "machine", "group") and (machines := topology.machines_in(name)):
        site = machines[0].site
        if machines[0].instance_type:  # only cloud machines have one
            return f"the cloud account owner for {site}"
        return f"on-site staff at {site}"
    if component.kind in ("link", "uplink", "overlay"):
        return "the network operator"
    return f"the operator of {name}" if component.kind == "workload" else OPERATOR


def _iter_group_pages(topology: Topology, advice: Advice, sealed: Collection[str]) -> Iterator[_Page]:
    status = advice.now
    name = advice.group
    seals = {
        workload.seal or "shamir"
        for workload in topology.workloads
        if workload.group == name and workload.role == "vault"
    }
    sealed_voters = [voter for voter in status.group.voters if voter in sealed] if seals else []
    if "shamir" in seals:
        if sealed_voters:
            reason = f"the unseal keys are needed to unseal {join_names(sealed_voters)}"
            yield _Page(KEY_HOLDERS, reason, sealed_voters)
        if down_voters := [voter for voter in status.lost if voter not in sealed_voters]:
            reason = f"Vault on {join_names(down_voters)} will be sealed after a restart"
            yield _Page(KEY_HOLDERS, reason, down_voters)
        if name in status.down:
            yield _Page(KEY_HOLDERS, f"the {name} pods are probably sealed", [name])
    elif sealed_voters:
        reason = f"auto-unseal has not unsealed {join_names(sealed_voters)}"
        yield _Page("the operator of Vault's auto-unseal KMS", reason, sealed_voters)
    if advice.actions and not any(action.keeps_data for action in advice.actions):
        yield _Page(DATA_OWNER, f"{name} must be rebuilt to regain quorum", [name])
