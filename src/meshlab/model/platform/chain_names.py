"""The names of a chain's replicas and of their pods."""

import hashlib
import re
from collections.abc import Collection, Mapping
from dataclasses import replace

from meshlab.model.components.workload import Workload

MAX_NAME_LENGTH = 52
"""A StatefulSet with a longer name cannot create pods, because their revision label would exceed 63 characters."""


def get_pod_name(replica: str) -> str:
    """Return the name of the only pod of a replica's StatefulSet."""
    return f"{replica}-0"


def name_replicas(
    workload: Workload, deployed: Mapping[str, str] | None = None, taken: Collection[str] = ()
) -> dict[str, str]:
    """Return the name of each replica by machine.

    Parameters
    ----------
    deployed
        The names of the replicas that exist, by machine. They are kept, whatever the spec says.
    taken
        The names of all replicas that exist, of any chain. A new replica gets none of them.
    """
    deployed = deployed or {}
    stated = dict(workload.replica_names)
    machines = list(dict.fromkeys(workload.machines))
    if not stated:
        numbered = {machine: f"{workload.name}-{number}" for number, machine in enumerate(machines)}
        stated = numbered if len(machines) > 1 else dict.fromkeys(machines, workload.name)
    used = {*taken, *deployed.values()}
    names = {}
    for machine in machines:
        name = deployed.get(machine) or stated.get(machine)
        if name is None or (machine not in deployed and name in used):
            name = _name_after_machine(workload, machine, {*used, *stated.values()})
        names[machine] = name
        used.add(name)
    return names


def keep_replica_names(before: Workload, after: Workload) -> Workload:
    """Return an edited chain, with `replica-names` if its remaining replicas would otherwise be renumbered.

    An export to an empty folder has only the spec to name them by. A new replica must not take the name of one that
    leaves either, because both run until the new one has synced.
    """
    old_names = name_replicas(before)
    kept_names = {machine: name for machine, name in old_names.items() if machine in after.machines}
    if after.replica_names or not kept_names:
        return after
    affected = {
        machine: name
        for machine, name in name_replicas(after).items()
        if machine in kept_names or name in old_names.values()
    }
    return after if affected == kept_names else replace(after, replica_names=tuple(kept_names.items()))


def _name_after_machine(workload: Workload, machine: str, used: Collection[str]) -> str:
    name = f"{workload.name}-{machine}"
    if name not in used and len(name) <= MAX_NAME_LENGTH and re.fullmatch(r"[a-z0-9-]+", name):
        return name
    digest = hashlib.sha256(name.encode()).hexdigest()[:6]
    return f"{re.sub(r'[^a-z0-9]+', '-', name.lower())[: MAX_NAME_LENGTH - 7].strip('-')}-{digest}"
