"""Find the last backups that can be restored: etcd's in Omni, the scheduled ones, or those that meshlab took."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from typing import Literal

from meshlab.base.units import humanize_duration
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.backup_bucket import BUCKET_ENTRY
from meshlab.provision.state.snapshot_store import parse_snapshot_time
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.backups import ENABLE_BACKUPS_HINT, read_backups
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store

_LOCATIONS = {"omni": "in Omni", "bucket": "in the bucket", "local": "only on this computer"}


@dataclass(frozen=True)
class Backup:
    """A backup, under the name that `--snapshot` accepts."""

    name: str
    age_s: float
    location: Literal["omni", "bucket", "local"]

    def __str__(self) -> str:
        return f"{humanize_duration(self.age_s)} ago, {_LOCATIONS[self.location]} ({self.name})"


@dataclass(frozen=True)
class BackupStatus:
    """The last backups. `interval_s` is the spec's interval for etcd (0: none), and `error` is Omni's.

    `vault_interval_s` is that of Vault's scheduled backups, and `bucket_error` says why their bucket was not read.
    """

    etcd: Backup | None
    vault: Backup | None
    interval_s: float
    through_omni: bool = False
    error: str = ""
    vault_interval_s: float = 0.0
    bucket_error: str = ""
    is_scheduled: bool = False
    """Whether the CronJobs of `backups` have been deployed."""
    has_etcd: bool = True
    """Whether meshlab manages etcd."""

    @property
    def is_failing(self) -> bool:
        """Whether the spec asks for etcd backups, and there is none, an error, or a gap of two intervals."""
        is_overdue = self.etcd is None or self.etcd.age_s > 2 * self.interval_s
        return bool(self.interval_s and (is_overdue or self.error))

    def describe(self, format_request: Callable[[PlanRequest], str]) -> str:
        """Describe etcd's last backup, with advice if it is missing or overdue."""
        text = (
            f"last etcd backup: {self.etcd or ('none in Omni' if self.through_omni else 'none by meshlab')}"
        )
        if self.is_failing:
            text += f"; the spec expects one every {humanize_duration(self.interval_s)}"
        elif self.etcd:
            return text
        if not self.through_omni:
            if self.is_scheduled:
                return f"{text}. Check the CronJob etcd-backup in the namespace kube-system"
            return f"{text}. Add `backups` to the spec, or take one with `{format_request(PlanRequest(save='etcd'))}`"
        if not self.interval_s:
            return f"{text}, so etcd cannot be restored: {ENABLE_BACKUPS_HINT}"
        return f"{text}. See the cluster's backups in Omni" + (f" ({self.error})" if self.error else "")

    def describe_schedule_problem(self) -> str:
        """Say that the bucket is unavailable, or that Vault has no backup from the last two intervals."""
        interval_s = self.vault_interval_s
        if self.bucket_error or not interval_s or (self.vault and self.vault.age_s <= 2 * interval_s):
            return self.bucket_error
        return (
            f"last Vault backup: {self.vault or 'none'}; the spec expects one every {humanize_duration(interval_s)}."
            " Check the CronJob vault-backup in the namespace vault"
        )

    def to_dict(self) -> dict[str, object]:
        return asdict(self) | {"failing": self.is_failing or bool(self.describe_schedule_problem())}


def read_backup_status(topology: Topology, target: Target) -> BackupStatus | None:
    """Return the last backups; None if meshlab neither manages etcd nor has scheduled Vault's backups."""
    omni_interval_s = topology.orchestrator.backup_every if topology.orchestrator else 0.0
    own_interval_s = max((group.backup_every for group in topology.raft_groups), default=0.0)
    with open_context(target, topology.name) as context:
        has_etcd = context.connections.talosconfig is not None
        scheduled_s = (
            topology.backups.every if topology.backups and BUCKET_ENTRY in context.secret_store else 0.0
        )
        if not (has_etcd or scheduled_s):
            return None
        scheduled: set[str] = set()
        bucket_error = ""
        try:
            scheduled = open_snapshot_store(context).list_scheduled()
        except LiveError as failure:
            bucket_error = str(failure)
        last = _find_last_snapshots(context, scheduled)
        has_vault = any(workload.role == "vault" for workload in topology.workloads)
        status = BackupStatus(
            last.get("etcd"),
            last.get("vault"),
            (scheduled_s or own_interval_s or omni_interval_s) if has_etcd else 0.0,
            vault_interval_s=scheduled_s if has_vault else 0.0,
            bucket_error=bucket_error,
            is_scheduled=bool(scheduled_s),
            has_etcd=has_etcd,
        )
        if not (has_etcd and context.connections.through_omni):
            return status
        with connect_to_omni(context, "listing the backups") as omni:
            backups, error = read_backups(omni, topology.name)
    etcd = Backup(backups[-1].snapshot, _compute_age_s(backups[-1].taken_at), "omni") if backups else None
    return replace(status, etcd=etcd, interval_s=omni_interval_s, through_omni=True, error=error)


def _find_last_snapshots(context: OperationContext, scheduled: set[str]) -> dict[str, Backup]:
    """Return the last snapshot by system, except those of a destroyed cluster of the same name."""
    assert context.journal is not None
    generation = context.journal.read_generation()
    destroyed_at = max((row.time for row in context.journal.records() if row.life < generation), default=0.0)
    uploaded = open_snapshot_store(context).list_uploaded() | scheduled
    latest = {}
    for name in sorted({*uploaded, *open_snapshot_store(context, local_only=True).names()}):
        taken_at = parse_snapshot_time(name)
        if taken_at and taken_at.timestamp() > destroyed_at:
            backup = Backup(name, _compute_age_s(taken_at), "bucket" if name in uploaded else "local")
            latest[name.partition("-")[0]] = backup
    return latest


def _compute_age_s(taken_at: datetime) -> float:
    return max(0, round((datetime.now(UTC) - taken_at).total_seconds()))
