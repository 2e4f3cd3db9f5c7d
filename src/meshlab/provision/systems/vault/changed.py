"""What a Vault holds that a copy of it does not: secrets that were written since."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import islice
from typing import TYPE_CHECKING, Any

from meshlab.provision.plan.field_diff import Edit

if TYPE_CHECKING:
    from meshlab.live.vault import VaultClient

MOST = 1000
"""So many secrets are looked at: each is a question of its own."""
_VAULTS_OWN = ("system", "identity", "cubbyhole", "agent_registry")
"""Engines that every Vault has; the last one HashiCorp's 2.0."""


def changed_since(client: VaultClient, made: datetime) -> tuple[Edit, ...]:
    """Gives each secret that was written after a moment, with its version now; and what could not be looked at.

    Only key-value engines of version 2 say when a secret was written; any other engine is named as a whole.
    """
    mounts = {
        path: mount
        for path, mount in sorted(client.read("sys/mounts").items())
        if isinstance(mount, dict) and mount.get("type") not in (None, *_VAULTS_OWN)
    }
    versioned = [path for path, mount in mounts.items() if (mount.get("options") or {}).get("version") == "2"]
    as_then = f"contents as of {made:%Y-%m-%d %H:%M:%S} UTC"
    edits = [
        Edit(path, f"{mount['type']} secrets engine (modification times unknown)", as_then)
        for path, mount in mounts.items()
        if path not in versioned
    ]
    paths = (name for mount in versioned for name in _secrets(client, f"{mount}metadata/"))
    for path in islice(paths, MOST):
        told = client.read(path)
        written = datetime.fromisoformat(str(told["updated_time"]))
        if written > made:
            first = datetime.fromisoformat(str(told["created_time"])) > made
            there = f"version {told['current_version']}, written {written:%Y-%m-%d %H:%M:%S} UTC"
            then = "deleted (created after the snapshot)" if first else as_then
            edits.append(Edit(path.replace("metadata/", "", 1), there, then))
    if next(paths, None) is not None:
        edits.append(Edit("other secrets", f"not checked beyond the first {MOST}", "as in the snapshot"))
    return tuple(edits)


def _secrets(client: VaultClient, folder: str) -> Iterator[str]:
    """Gives the paths of all secrets below a folder."""
    from meshlab.live.vault import VaultError

    try:
        found: dict[str, Any] = client.read(f"{folder}?list=true")
    except VaultError as error:
        if error.kind == "not-found":  # an empty folder is none
            return
        raise
    for name in found["keys"]:
        if name.endswith("/"):
            yield from _secrets(client, folder + name)
        else:
            yield folder + name
