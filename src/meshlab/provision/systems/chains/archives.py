"""Check a replica's `initial-data` archive when planning, and again before a step erases the data that it replaces.

A replica is one blockchain node. If its volume is empty, it downloads this archive instead of syncing from the start.

The request comes from the operator's computer, but the pods download the archive, and the two may reach different
hosts. So an error that can depend on the network leaves the archive unchecked, and only an approval can waive that.
"""

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from meshlab.base.environment.clock import today
from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.live.initial_data import RemoteArchive, inspect_archive, inspect_snapshot
from meshlab.model import Workload
from meshlab.model.chains.recovery import ArchiveRestore, estimate_restore
from meshlab.model.chains.settings import describe_other_mode
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.profiles.clients import find_snapshot_source
from meshlab.model.spec.logins import REFERENCE_PATTERN
from meshlab.provision.manifests.initial_data import read_archive_url
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.data_loss import format_consent
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.deployed import is_live_plan, read_chains
from meshlab.provision.systems.chains.running import DeployedReplica, Object
from meshlab.provision.systems.context import OperationContext

_DOWNLOAD_WAITS_KEY = "waits for downloads"
OFFLINE = RemoteArchive(error="this plan is offline")


@dataclass(frozen=True)
class ReplicaArchive:
    """The archive from which a replica would start, and the mode and volume size that it must suit."""

    url: str = field(repr=False)  # It can have a login or a signature.
    workload: str
    role: str
    mode: str
    volume_bytes: float

    @classmethod
    def find(cls, replica: DeployedReplica, volume_bytes: float) -> ReplicaArchive | None:
        """Return the archive in a replica's StatefulSet, if it has one."""
        url = read_archive_url(replica.stateful_set)
        return cls(url, replica.workload, replica.role, replica.data.mode, volume_bytes) if url else None

    @property
    def subject(self) -> str:
        """Its name in messages, with no more of the URL than the host."""
        return f"the `initial-data` of {self.workload} at {urlsplit(self.url).hostname}"

    def inspect(self) -> RemoteArchive:
        """Ask its server about it."""
        if REFERENCE_PATTERN.search(self.url):
            return RemoteArchive(error="only the pods have its login")
        if source := find_snapshot_source(self.url):
            return inspect_snapshot(source, self.url, self.mode)
        return inspect_archive(self.url)

    def find_mismatch(self, remote: RemoteArchive) -> str:
        """Return why the archive does not suit the replica, with the remedy; empty if it may."""
        if other_mode := describe_other_mode(self.role, self.mode, self.url, remote.file_name):
            return f"{self.subject} {other_mode}"
        if remote.is_other_format:
            return f"{self.subject} is not a tar file, plain or with gzip or zstd. Correct `initial-data`"
        if remote.mismatch:
            return f"{self.subject} {remote.mismatch}. Set `initial-data` to another snapshot"
        size = remote.unpacked_size or remote.size or 0
        if 0 < self.volume_bytes < size:
            stage = "after" if remote.unpacked_size else "before"
            return (
                f"{self.subject} has {humanize_bytes(size)} {stage} unpacking, but the volume has"
                f" {humanize_bytes(self.volume_bytes)}. Raise `storage` and apply, or use a smaller archive"
            )
        return ""

    def find_defect(self, remote: RemoteArchive) -> str:
        """Return why the replica cannot start from the archive, with the remedy; empty if it may."""
        if remote.is_missing:
            return f"{self.subject} does not exist ({remote.error}). Set `initial-data` to a current archive"
        return self.find_mismatch(remote)

    @property
    def waiver(self) -> str:
        """The name with which an approval lets a step erase data although the archive could not be checked."""
        return f"{self.workload}:unchecked-archive"

    def describe_unchecked(self, remote: RemoteArchive) -> str:
        """Say why no data is erased, and how to proceed."""
        return (
            f"{self.subject} could not be checked from this computer ({remote.error}), so no data is erased. If the"
            " URL has expired, correct `initial-data`. If only the pods can reach it, set `https_proxy` or"
            " `http_proxy`, or test it from their network and add to the approval phrase:"
            f" {format_consent([self.waiver])}"
        )


def inspect_for_plan(builder: PlanBuilder, archive: ReplicaArchive) -> RemoteArchive:
    """Request an archive once for each plan, unless the plan is offline or only reports differences."""
    if builder.report_only or not is_live_plan(builder):
        return OFFLINE
    key = ("archive", archive.url, archive.mode)
    if key not in builder.cache:
        builder.cache[key] = archive.inspect()
    remote: RemoteArchive = builder.cache[key]
    return remote


def estimate_download(
    builder: PlanBuilder, workload: Workload, machine: str, remote: RemoteArchive
) -> ArchiveRestore:
    """Return the times for this archive. Its age counts in whole days, so a plan keeps its hash during a day."""
    age_s = max((today() - remote.modified).days, 0) * 86_400.0 if remote.modified else None
    return estimate_restore(builder.topology, workload, machine, size=remote.size, age_s=age_s)


def describe_download(archive: ReplicaArchive, remote: RemoteArchive, restore: ArchiveRestore) -> str:
    """Say how long an empty replica takes, and which inputs of that estimate are assumed."""
    size = humanize_bytes(restore.size) + ("" if remote.size else " (assumed)")
    age = (
        f"since {remote.modified}" if remote.modified else f"of {humanize_duration(restore.age_s)} (assumed)"
    )
    return (
        f"An empty replica of {archive.workload} downloads {size} for about {humanize_duration(restore.download_s)},"
        f" and then replays the blocks {age} for about {humanize_duration(restore.replay_s)}"
    )


def mark_download_wait(builder: PlanBuilder, step: str) -> None:
    """Record that a step may wait for a download."""
    builder.cache.setdefault(_DOWNLOAD_WAITS_KEY, set()).add(step)


def list_leaves_before_downloads(builder: PlanBuilder) -> list[str]:
    """Return `PlanBuilder.leaf_steps` of the steps that wait for no download, not even through a prerequisite."""
    delayed = set(builder.cache.get(_DOWNLOAD_WAITS_KEY, ()))
    while dependents := {step.id for step in builder.steps if delayed.intersection(step.needs)} - delayed:
        delayed |= dependents
    steps = [step for step in builder.steps if step.id not in delayed]
    needed = {need for step in steps for need in step.needs}
    return [step.id for step in steps if step.id not in needed]


def find_deployed_archive(
    replica: DeployedReplica, stateful_set: Object | None = None
) -> ReplicaArchive | None:
    """Return the archive that a replica downloads once its volume is empty, and a new `stateful_set` is applied."""
    capacity = sum(volume.capacity for volume in replica.volumes if volume.name == DATA_VOLUME)
    return ReplicaArchive.find(DeployedReplica(stateful_set) if stateful_set else replica, capacity)


@dataclass(frozen=True)
class ArchiveCheck:
    """Makes a step check the archive of the StatefulSet that a later step applies, or else that of the deployed one."""

    stateful_set: dict[str, Any] | None


def require_planned_archive(step: Step, context: OperationContext, check: ArchiveCheck) -> None:
    """Call `require_archive` for a step that has an `ArchiveCheck`."""
    if replica := read_chains(context, with_files=True).get(step.declaration.replica.name):
        require_archive(step, context, find_deployed_archive(replica, check.stateful_set), is_resync=True)


def require_archive(
    step: Step, context: OperationContext, archive: ReplicaArchive | None, *, is_resync: bool = False
) -> None:
    """Raise `StepFailed` unless the archive is usable now, or it cannot be checked and the approval waives that."""
    if archive is None or not context.target.real:
        return
    remote = archive.inspect()
    if defect := archive.find_defect(remote):
        # Only a resync takes the archive from the spec. After a wipe, the replica has its deployed one.
        advice = "Then repeat the command" if is_resync else "Apply that change first"
        raise StepFailed(f"{step.title}: the data was not erased, because {defect}. {advice}", "needs-you")
    if remote.error and not (context.journal and archive.waiver in context.journal.approved_wipes()):
        raise StepFailed(f"{step.title}: {archive.describe_unchecked(remote)}", "needs-you")
