"""Find the data that a running blockchain node would lose if it restarted with the spec's settings.

A replica is one node of a chain. It runs one or more client programs, such as Ethereum's execution and consensus
clients. `deployed` is the replica as it runs now, and `desired` is the same replica as the spec describes it. The
`data` of each has the node's mode (such as full or archive) and, for each program, its history limits, folders and
database formats.

New settings can lose data in two ways:

- The client *prunes* it, because the new mode or a new limit keeps less history.
- The client *abandons* it, because a folder or a database format changes (a `LayoutChange`). The files stay on the
  volume, but the client no longer uses them.
"""

from pathlib import PurePosixPath
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_names
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.platform.chain_data import ChainData
from meshlab.model.profiles.deployment import DATA_PATH, EXTRA_VOLUMES_PATH, ChainClient
from meshlab.model.profiles.storage import ClientStorage
from meshlab.provision.systems.chains.running import DeployedReplica, DeployedVolume

_DEFAULT_FOLDER = "its default folder"


class LayoutChange(NamedTuple):
    """A part of a client's data that it would no longer find, or could no longer open.

    Parameters
    ----------
    old, new
        That part before and after the change, as noun phrases for messages.
    folder
        The folder that the part is in now. It is empty if a format changes, which can concern any folder.
    needs_resync
        Whether the client cannot start with the rest of its data.
    """

    client: ChainClient
    old: str
    new: str
    folder: str = ""
    needs_resync: bool = True


def list_layout_changes(deployed: DeployedReplica, desired: ChainReplica) -> list[LayoutChange]:
    """Return the changed folders and formats of the clients that run both before and after the restart."""
    changes = []
    for client in desired.deployment.containers:
        old = deployed.data.storage.get(client.program)
        new = desired.data.storage.get(client.program)
        if old and new:
            changes += _list_moved_folders(client, old, new)
            changes += _list_changed_formats(client, old, new)
    return changes


def _list_moved_folders(client: ChainClient, old: ClientStorage, new: ClientStorage) -> list[LayoutChange]:
    changes = []
    for part in dict.fromkeys((*old.folders, *new.folders)):
        before = old.folders.get(part, _DEFAULT_FOLDER)
        after = new.folders.get(part, _DEFAULT_FOLDER)
        if before != after:
            change = LayoutChange(
                client,
                old=f"{client.program}'s {part} in {before}",
                new=f"{client.program}'s {part} in {after}",
                folder=before,
                needs_resync=not client.refills_folders,
            )
            changes.append(change)
    return changes


def _list_changed_formats(client: ChainClient, old: ClientStorage, new: ClientStorage) -> list[LayoutChange]:
    changes = []
    for setting in dict.fromkeys((*old.formats, *new.formats)):
        before = old.formats.get(setting, "unset")
        after = new.formats.get(setting, "unset")
        if before != after:
            part = f"{client.program}'s data with {setting}"
            changes.append(LayoutChange(client, old=f"{part} {before}", new=f"{part} {after}"))
    return changes


def describe_losses(deployed: DeployedReplica, desired: ChainReplica) -> list[str]:
    """Say which data a replica prunes or abandons if it restarts with the spec's settings; nothing if it keeps all."""
    if not deployed.has_data:
        return []
    old, new = deployed.data, desired.data
    losses = []
    if subjects := _list_pruned(old, new):
        modes = "" if new.mode == old.mode else f", from mode {old.mode} to {new.mode}"
        losses.append(f"{deployed.name} prunes its {join_names(subjects)}{modes}")
    if changes := list_layout_changes(deployed, desired):
        losses.append(f"{deployed.name} abandons {join_names([change.old for change in changes])}")
    return losses


def _list_pruned(old: ChainData, new: ChainData) -> list[str]:
    """Return the names of the kinds of history that shrink; just "history" if the mode itself keeps less."""
    if not new.covers_mode(old):
        return ["history"]
    return list(dict.fromkeys(kind.subject for kind in new.list_missing_history(old)))


def list_affected_volumes(deployed: DeployedReplica, desired: ChainReplica) -> list[DeployedVolume]:
    """Return the bound volumes that hold data which the replica would prune or abandon."""
    changes = list_layout_changes(deployed, desired)
    folders = [change.folder for change in changes if change.folder]
    changes_format = any(not change.folder for change in changes)
    if _list_pruned(deployed.data, desired.data) or changes_format:
        # Pruning and a new format can affect any of the replica's folders.
        folders.append(DATA_PATH)
        for storage in deployed.data.storage.values():
            folders += storage.folders.values()
    names = {_find_volume_name(folder) for folder in folders}
    bound_claims = [claim for claim in deployed.volumes if claim.volume]
    return [claim for claim in bound_claims if claim.name in names]


def _find_volume_name(folder: str) -> str:
    """Return the volume that holds a folder: NAME for one in ``/volumes/NAME``, otherwise the main data volume."""
    path, mounts = PurePosixPath(folder), PurePosixPath(EXTRA_VOLUMES_PATH)
    if mounts not in path.parents:
        return DATA_VOLUME
    name, *_ = path.relative_to(mounts).parts
    return name


def changes_client_data(deployed: DeployedReplica, desired: ChainReplica, client: ChainClient) -> bool:
    """Return whether this client would prune or abandon data. The replica's other clients are ignored."""
    old, new = deployed.data.select(client.program), desired.data.select(client.program)
    abandons_data = any(change.client is client for change in list_layout_changes(deployed, desired))
    return abandons_data or bool(new.list_missing_history(old))
