"""Whom to wake: a spec names no persons, so each is named by what only they can do."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.planning.advise.advice import Advice
from meshlab.planning.advise.words import joined

KEY_HOLDERS = "the holders of Vault's unseal keys"
OPERATOR = "whoever runs the control plane (an admin's talosconfig)"
DATA_OWNER = "whoever may decide that committed data are given up"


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
    needed += [(OPERATOR, f"{name} is not well", [name]) for name in unwell]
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
            return f"whoever has the cloud account of {site}"
        return f"whoever can get at the machines in {site}"
    if part.kind in ("link", "overlay"):
        return "whoever runs the network"
    return f"whoever runs {name}" if part.kind == "workload" else OPERATOR


def _for_group(
    topology: Topology, advice: Advice, sealed: Collection[str]
) -> Iterator[tuple[str, str, list[str]]]:
    now, name = advice.now, advice.group
    seals = {one.seal for one in topology.workloads if one.group == name and one.role == "vault"}
    closed = [voter for voter in now.group.voters if voter in sealed] if seals else []
    if "shamir" in seals:
        if closed:
            yield KEY_HOLDERS, f"only they can unseal {joined(closed)}", closed
        if away := [voter for voter in now.lost if voter not in closed]:
            yield KEY_HOLDERS, f"a pod that starts anew on {joined(away)} is sealed", away
        if name in now.down:
            yield KEY_HOLDERS, f"the pods of {name} are most likely sealed", [name]
    elif closed:
        yield (
            "whoever has the key service that unseals Vault",
            f"it has not unsealed {joined(closed)}",
            closed,
        )
    if advice.actions and not any(action.keeps_data for action in advice.actions):
        yield DATA_OWNER, f"{name} gets a quorum only by a rebuild", [name]
