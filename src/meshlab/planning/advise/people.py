"""Whom to wake: a spec names no persons, so each is named by what only they can do."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.planning.advise.advice import Advice
from meshlab.planning.advise.words import joined

KEY_HOLDERS = "the holders of Vault's unseal keys"
OPERATOR = "the control-plane operator (with an admin talosconfig)"
DATA_OWNER = "someone authorised to accept the loss of committed data"


@dataclass(frozen=True)
class Wake:
    """Somebody who is needed, for what, and for which parts.

    `at_once` is false where every raft group serves with a voter to spare.
    """

    who: str
    why: str
    at_once: bool
    components: tuple[str, ...]


def whom_to_wake(
    topology: Topology,
    groups: Iterable[Advice],
    *,
    down: Collection[str] = (),
    sealed: Collection[str] = (),
    unwell: Collection[str] = (),
) -> tuple[Wake, ...]:
    """Gives who is needed, each once; nobody where all is well.

    Parameters
    ----------
    sealed, unwell
        The machines whose pod of Vault is sealed, and the parts that run and have something else.
    """
    groups = tuple(groups)
    needed = [(_looks_after(topology, name), f"{name} is down", [name]) for name in down]
    needed += [(OPERATOR, f"{name} is unhealthy", [name]) for name in unwell]
    for advice in groups:
        needed += _for_group(topology, advice, sealed)
    why: dict[str, dict[str, None]] = {}
    parts: dict[str, dict[str, None]] = {}
    for who, reason, names in needed:
        why.setdefault(who, {})[reason] = None
        parts.setdefault(who, {}).update(dict.fromkeys(names))
    at_once = any(one.full or one.now.margin <= 0 for one in groups)
    return tuple(Wake(who, "; ".join(reasons), at_once, tuple(parts[who])) for who, reasons in why.items())


def _looks_after(topology: Topology, name: str) -> str:
    part = topology[name]
    if part.kind in ("site", "zone", "machine", "group") and (machines := topology.machines_in(name)):
        site = machines[0].site
        if machines[0].instance_type:
            return f"the cloud account owner for {site}"
        return f"on-site staff at {site}"
    if part.kind in ("link", "overlay"):
        return "the network operator"
    return f"the operator of {name}" if part.kind == "workload" else OPERATOR


def _for_group(
    topology: Topology, advice: Advice, sealed: Collection[str]
) -> Iterator[tuple[str, str, list[str]]]:
    now = advice.now
    name = advice.group
    seals = {one.seal for one in topology.workloads if one.group == name and one.role == "vault"}
    closed = [voter for voter in now.group.voters if voter in sealed] if seals else []
    if "shamir" in seals:
        if closed:
            yield KEY_HOLDERS, f"the unseal keys are needed to unseal {joined(closed)}", closed
        if away := [voter for voter in now.lost if voter not in closed]:
            yield KEY_HOLDERS, f"Vault on {joined(away)} will be sealed after a restart", away
        if name in now.down:
            yield KEY_HOLDERS, f"the {name} pods are probably sealed", [name]
    elif closed:
        yield (
            "the operator of Vault's auto-unseal KMS",
            f"auto-unseal has not unsealed {joined(closed)}",
            closed,
        )
    if advice.actions and not any(action.keeps_data for action in advice.actions):
        yield DATA_OWNER, f"{name} must be rebuilt to regain quorum", [name]
