"""Read the etcd backups in Omni's store, which are the only ones that Omni restores."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient

_STORE_HINT = "give Omni a backup store (Settings > Backups)"
_INTERVAL_HINT = "remove `orchestrator.backup-every: 0s`"
ENABLE_BACKUPS_HINT = f"{_STORE_HINT}, and {_INTERVAL_HINT}"


@dataclass(frozen=True, order=True)
class OmniBackup:
    """A backup's time, and the two values by which a ``bootstrapSpec`` names it."""

    taken_at: datetime
    snapshot: str
    cluster_uuid: str


def describe_store_problem(omni: OmniClient) -> str:
    """Say why Omni can neither store nor read backups; "" if it can."""
    store = omni.find(types.BACKUP_STORE, types.BACKUP_STORE_ID)
    if store is None or store.spec.configuration_name == "disabled":
        return "backup storage is disabled"
    error = store.spec.configuration_error
    return f"{store.spec.configuration_name}: {error}" if error else ""


def explain_missing_backups(omni: OmniClient, interval_s: float) -> str:
    """Say what Omni lacks to back up a cluster whose spec has this `backup-every`."""
    has_store = not describe_store_problem(omni)
    if not interval_s:
        return f"To get backups, {_INTERVAL_HINT if has_store else ENABLE_BACKUPS_HINT}"
    if not has_store:
        return f"To get backups, {_STORE_HINT}"
    return "The spec asks for backups. After the recovery, apply it and check with `meshlab status` that one is taken"


def read_backups(omni: OmniClient, cluster: str) -> tuple[list[OmniBackup], str]:
    """Return a cluster's backups, oldest first, and the error of the store or of the last attempt."""
    if problem := describe_store_problem(omni):
        return [], problem
    backups = sorted(
        OmniBackup(
            item.spec.created_at.ToDatetime(UTC), item.spec.snapshot, item.labels[types.LABEL_CLUSTER_UUID]
        )
        for item in omni.resources(types.BACKUP, {types.LABEL_CLUSTER: cluster})
    )
    status = omni.find(types.BACKUP_STATUS, cluster)
    return backups, status.spec.error if status else ""
