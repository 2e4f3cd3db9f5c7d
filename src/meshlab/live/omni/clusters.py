"""Clusters in Omni: where one is not as a template says, making it so, and giving it up.

Settings are written first, then machines are allocated, and deletions come last.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, labelled, template
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.talos.resources import Resource, ResourceType

PARTS = (types.MACHINE_SET_NODE, types.MACHINE_SET, types.CONFIG_PATCH)
"""What belongs to a cluster beside itself, in the order in which it goes: its machines are let go first."""
ORDER = (
    types.CLUSTER,
    types.CONFIG_PATCH,
    types.INSTALL_DISK,
    types.EXTENSIONS,
    types.MACHINE_CLASS,
    types.MACHINE_SET,
    types.MACHINE_SET_NODE,
    types.MACHINE_LABELS,
)
"""In which parts are made: a machine that is named before its patches would be configured without them."""
Wait = Callable[[Callable[[], list[str]]], None]
"""Asks again and again, until nothing is left, for what is still there."""


@dataclass(frozen=True)
class Change:
    """One resource that is not as a template says: `there` is None where it is missing, `wanted` where it is to go."""

    kind: ResourceType
    id: str
    wanted: template.Wanted | None
    there: Resource | None

    @property
    def verb(self) -> Literal["create", "update", "delete"]:
        return "create" if self.there is None else "update" if self.wanted else "delete"

    def __str__(self) -> str:
        return f"{self.verb} {self.kind.plural} {self.id}"


def changes(client: OmniClient, text: str, beside: Sequence[template.Wanted] = ()) -> list[Change]:
    """Give where a cluster is not as its template says, and what is `beside` it (`labelled`); nothing where it is.

    Raises
    ------
    meshlab.live.omni.template.TemplateError
        The template is not valid.
    """
    wanted = [*template.read(text), *beside]
    if install_disks.uses_resources(client):
        wanted = list(install_disks.as_resources(wanted))
    name = wanted[0].id
    there = {(item.type, item.id): item for item in (*of_cluster(client, name), *labelled.ours(client, name))}
    found = []
    for item in wanted:
        present = there.pop((item.kind.name, item.id), None)
        # Extensions of which a template says nothing stay: without them Omni would install every machine anew.
        if present is None and item.kind in (types.EXTENSIONS, types.MACHINE_LABELS, types.INSTALL_DISK):
            present = client.find(item.kind, item.id)
        whole = (
            labelled.beside_others(item, present) if present and item.kind is types.MACHINE_LABELS else item
        )
        if present is None or not matches(whole, present):
            found.append(Change(item.kind, item.id, whole, present))
    found += [_going(item) for item in there.values()]
    if beside:  # Omni keeps who has lost the label of his class
        held = {item.id for item in beside if labelled.CLASS in item.labels}
        chosen = client.resources(
            types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: name, types.LABEL_BY_CLASS: ""}
        )
        found += [_going(node) for node in chosen if node.id not in held]
    return sorted(found, key=_turn)


def _going(item: Resource) -> Change:
    kind = types.OMNI_TYPES[item.type]
    return Change(kind, item.id, labelled.taken_off(item) if kind is types.MACHINE_LABELS else None, item)


def _turn(change: Change) -> tuple[bool, int]:
    """Order by kind, updates included: a machine allocated before its install disk is updated loses the wrong disk."""
    return change.verb == "delete", ORDER.index(change.kind)


def of_cluster(client: OmniClient, name: str) -> list[Resource]:
    """Give a cluster and what people made of it, in the order in which it goes; nothing where it is not there."""
    mine = {types.LABEL_CLUSTER: name}
    parts = [item for kind in PARTS for item in client.resources(kind, mine)]
    cluster = client.find(types.CLUSTER, name)
    kept = [item for item in parts if not item.owner and types.LABEL_BY_CLASS not in item.labels]
    return [*kept, *([cluster] if cluster else [])]


def matches(wanted: template.Wanted, there: Resource) -> bool:
    """Return whether a resource needs no update."""
    return (
        there.phase == "running"
        and (bool(there.spec == wanted.spec) or _means_the_same(wanted, there))
        and dict(there.labels) == dict(wanted.labels)
        and dict(there.annotations) == dict(wanted.annotations)
    )


def _means_the_same(wanted: template.Wanted, there: Resource) -> bool:
    """Whether two patches say the same in other words: omnictl orders and indents what it writes in its own way."""
    if wanted.kind is not types.CONFIG_PATCH:
        return False
    return bool(yaml_text.load_all(wanted.spec.data) == yaml_text.load_all(there.spec.data))


def sync(client: OmniClient, wanted: Sequence[Change], wait: Wait) -> None:
    """Make a cluster be as its template says.

    Raises
    ------
    meshlab.live.omni.client.OmniError
        Omni refuses one of the changes; those before it were made.
    """
    for change in wanted:
        if change.wanted is not None:
            _put(client, change.wanted, change.there)
    _remove(client, [change.there for change in wanted if change.wanted is None and change.there], wait)


def _put(client: OmniClient, item: template.Wanted, there: Resource | None) -> None:
    if there is None:
        client.create(item.kind, item.id, item.spec, item.labels, item.annotations)
        return
    try:
        if item.kind is types.MACHINE_LABELS and labelled.CLUSTER not in item.labels:
            install_disks.release(client, item.id)
        client.update(there, item.spec, item.labels, item.annotations)
    except OmniError as error:
        # Omni may forget a machine between our look and this call; our labels are off then, as they should be.
        if (
            error.code != "NOT_FOUND"
            or item.kind is not types.MACHINE_LABELS
            or item != labelled.taken_off(there)
        ):
            raise


def delete(client: OmniClient, name: str, wait: Wait) -> None:
    """Give up a cluster: Omni resets its machines, which are free again, and removes what belonged to it."""
    wait(lambda: [] if client.remove(types.CLUSTER, name) else [f"Clusters {name}"])
    sync(client, [_going(item) for item in labelled.ours(client, name)], wait)


def release(
    client: OmniClient, cluster: str, machine: str, owned: Callable[[Resource], bool] = lambda _: True
) -> list[str]:
    """Take a machine one step nearer to leaving its cluster; gives what Omni still cleans up, its patches last.

    Only the patches that `owned` accepts are deleted.
    """
    labels = client.find(types.MACHINE_LABELS, machine)
    if labels is not None and labels.labels.get(labelled.CLUSTER) == cluster:
        _put(client, labelled.taken_off(labels), labels)  # or its class would take it again
    node = client.find(types.MACHINE_SET_NODE, machine)
    member = node is not None and node.labels.get(types.LABEL_CLUSTER) == cluster
    if member and not client.remove(types.MACHINE_SET_NODE, machine):
        return [f"{types.MACHINE_SET_NODE.plural} {machine}"]
    patches = client.resources(
        types.CONFIG_PATCH, {types.LABEL_CLUSTER: cluster, types.LABEL_MACHINE: machine}
    )
    patches += client.resources(
        types.CONFIG_PATCH, {labelled.CLUSTER: cluster, types.LABEL_OWN_MACHINE: machine}
    )
    own = [patch.id for patch in patches if not patch.owner and owned(patch)]
    return [f"{types.CONFIG_PATCH.plural} {id}" for id in own if not client.remove(types.CONFIG_PATCH, id)]


def _remove(client: OmniClient, items: Iterable[Resource], wait: Wait) -> None:
    """Remove parts of a cluster: machines first, the rest once Omni let go of them. A set takes its machines along."""
    going = [(types.OMNI_TYPES[item.type], item) for item in items]
    sets = {item.id for kind, item in going if kind is types.MACHINE_SET}
    alone = [
        (k, i)
        for k, i in going
        if i.labels.get(types.LABEL_MACHINE_SET) not in sets or k is types.MACHINE_SET
    ]
    machines = [(k, i) for k, i in alone if k in (types.MACHINE_SET, types.MACHINE_SET_NODE)]
    for phase in (machines, [one for one in alone if one not in machines]):
        left = [(kind, item.id) for kind, item in phase]

        def still(left: list[tuple[ResourceType, str]] = left) -> list[str]:
            left[:] = [one for one in left if not client.remove(*one)]
            return [f"{kind.plural} {id}" for kind, id in left]

        if left:
            wait(still)
