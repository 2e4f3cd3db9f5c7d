"""List the secrets that restoring a Vault snapshot would revert or delete."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import islice
from typing import Any

from meshlab.live.vault import VaultClient, VaultError, VaultForbidden
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.permissions import allow_vault

MAX_CHECKED_SECRETS = 1000
"""Each secret takes one request."""
LIST_CHANGES_PERMISSIONS = frozenset(
    allow_vault("read", "sys/mounts") | allow_vault("read list", "kv/metadata/*")
)
"""These show the names and times of the secrets in meshlab's engine, but not their values."""
_UNREADABLE = "not checked (the token cannot read its metadata)"
_BUILTIN_ENGINES = ("system", "identity", "cubbyhole", "agent_registry")
"""Engines that are always mounted. ``agent_registry`` is specific to HashiCorp Vault 2.0."""


def find_changes_since(client: VaultClient, taken_at: datetime) -> tuple[FieldDiff, ...]:
    """Return the secrets written after `taken_at` with their current versions, and anything that was not checked.

    Only KV version 2 records modification times, so any other engine is listed as a whole.
    """
    snapshot_contents = f"contents as of {taken_at:%Y-%m-%d %H:%M:%S} UTC"
    mounts = {
        path: mount
        for path, mount in sorted(client.read("sys/mounts").items())
        if isinstance(mount, dict) and mount.get("type") not in (None, *_BUILTIN_ENGINES)
    }
    versioned_mounts = [
        path for path, mount in mounts.items() if (mount.get("options") or {}).get("version") == "2"
    ]
    edits = [
        FieldDiff(path, f"{mount['type']} secrets engine (modification times unknown)", snapshot_contents)
        for path, mount in mounts.items()
        if path not in versioned_mounts
    ]
    denied: list[str] = []
    paths = (
        name for mount in versioned_mounts for name in _walk_secrets(client, f"{mount}metadata/", denied)
    )
    for path in islice(paths, MAX_CHECKED_SECRETS):
        try:
            metadata = client.read(path)
        except VaultForbidden:
            denied.append(path)
            continue
        written_at = datetime.fromisoformat(str(metadata["updated_time"]))
        if written_at > taken_at:
            is_new = datetime.fromisoformat(str(metadata["created_time"])) > taken_at
            current = f"version {metadata['current_version']}, written {written_at:%Y-%m-%d %H:%M:%S} UTC"
            restored = "deleted (created after the snapshot)" if is_new else snapshot_contents
            edits.append(FieldDiff(path.replace("metadata/", "", 1), current, restored))
    if next(paths, None) is not None:
        edits.append(
            FieldDiff(
                "other secrets", f"not checked beyond the first {MAX_CHECKED_SECRETS}", "as in the snapshot"
            )
        )
    edits += [FieldDiff(path.replace("metadata/", "", 1), _UNREADABLE, snapshot_contents) for path in denied]
    return tuple(edits)


def _walk_secrets(client: VaultClient, folder: str, denied: list[str]) -> Iterator[str]:
    """Yield the paths of all secrets below a folder. Folders that the token cannot list are added to `denied`."""
    try:
        listing: dict[str, Any] = client.read(f"{folder}?list=true")
    except VaultForbidden:
        denied.append(folder)
        return
    except VaultError as error:
        if error.kind == "not-found":  # Vault reports an empty folder as missing
            return
        raise
    for name in listing["keys"]:
        if name.endswith("/"):
            yield from _walk_secrets(client, folder + name, denied)
        else:
            yield folder + name
