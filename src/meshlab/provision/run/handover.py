"""Pass a cluster's state between operators: catch up before reading it, and take its lease before changing it."""

import secrets
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime

from meshlab.base.parsing import read_json
from meshlab.live.target import Target
from meshlab.model import InputError, LiveError, MeshlabError, Topology
from meshlab.provision.run.distributed_lease import LEASE_S, DistributedLease, get_other_holder
from meshlab.provision.run.lease_backends import BucketLeaseBackend
from meshlab.provision.run.staleness import iter_recorded_revisions, require_current
from meshlab.provision.state.lease import exclude_runners
from meshlab.provision.state.revision import ForeignState, Revision, StaleState
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.sync import (
    OWN_DIRECTORY_HINT,
    SharedState,
    SyncRecord,
    require_own_directory,
)
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore, rotate_keys
from meshlab.provision.state.workspace import Workspace

NO_LEASE_WARNING = (
    "warning: the cluster's lease is unreachable, so a newer copy of the state, or a run from such a copy, would go"
    " unnoticed. Only a recovery changes the cluster without it: make sure that nobody else runs one"
)


@contextmanager
def open_shared_state(target: Target, cluster: str) -> Iterator[SharedState | None]:
    """Yield the shared state, or None if the state is local or is used offline. Makes no call.

    Raises
    ------
    StaleState
        The local state has moved to a bucket that the target does not name, or there is no copy to use offline.
    ForeignState
        The target's directory is the copy of another location.
    """
    if target.state is not None and not target.state.offline:
        with closing(SharedState(target, cluster)) as shared:
            yield shared
        return
    require_own_directory(target, cluster)
    url = SyncRecord.read(Workspace.locate(target, cluster)).url
    if url and target.state is None:
        raise StaleState(
            f"the state of {cluster} has moved to {url}: use a target file with that `state` (Python: state=)."
            f" For another cluster of that name, {OWN_DIRECTORY_HINT}"
        )
    if target.state is not None and not url:
        raise StaleState(
            f"--offline needs a copy of the shared state of {cluster}, and this computer has none"
        )
    yield None


def create_bucket_lease(shared: SharedState, describe_progress: Callable[[], str]) -> DistributedLease:
    """Return the lease of the shared state. Unlike the cluster's own leases, nothing proceeds without it."""
    return DistributedLease(BucketLeaseBackend(shared), shared.workspace, describe_progress, required=True)


def download_state(target: Target, cluster: str) -> str:
    """Update the local copy of shared state. Return the operator whose runner seems active elsewhere, if any."""
    with open_shared_state(target, cluster) as shared:
        if shared is None:
            return ""
        lease = BucketLeaseBackend(shared).read()
        shared.download()
        if not (holder := get_other_holder(lease, shared.workspace)):
            return ""
    # This compares two computers' clocks, so it decides only what is displayed.
    age = datetime.now(UTC) - datetime.fromisoformat(lease["spec"]["renewTime"])
    return holder if age.total_seconds() < LEASE_S else ""


def try_download_state(target: Target, cluster: str) -> str:
    """Update the local copy for a command that only reads. Return why that failed, or "".

    Raises
    ------
    ForeignState
        The local copy is not this target's.
    """
    try:
        download_state(target, cluster)
    except ForeignState:
        raise
    except MeshlabError as error:
        return str(error)
    return ""


def catch_up(topology: Topology, target: Target) -> bool:
    """Download shared state, and then `require_current`."""
    is_running_elsewhere = download_state(target, topology.name)
    # An active runner has passed the same check, and is ahead of any download.
    return bool(is_running_elsewhere) or require_current(topology, target)


def take_over(target: Target, cluster: str) -> None:
    """Prepare to change shared state from here: wait until a dead runner's lease expires, then download.

    Raises
    ------
    Busy
        Another operator's runner is active.
    """
    with open_shared_state(target, cluster) as shared:
        if shared is None:
            return
        if get_other_holder(BucketLeaseBackend(shared).read(), shared.workspace):
            with create_bucket_lease(shared, lambda: "taking over"):
                shared.download()
        else:
            shared.download()


@contextmanager
def editing_state(target: Target, cluster: str) -> Iterator[None]:
    """Change the local copy outside a run. Shared state is downloaded first and uploaded afterwards."""
    with open_shared_state(target, cluster) as shared:
        if shared is None:
            yield
            return
        with _holding_lease(shared):
            shared.download()
            yield
            shared.upload()


@contextmanager
def _holding_lease(shared: SharedState, *, new_key: bool = False) -> Iterator[None]:
    shared.workspace.create()
    with exclude_runners(shared.workspace):  # A local runner would hold the lease under the same name.
        shared.prepare_uploads(new_key=new_key)
    with create_bucket_lease(shared, lambda: "updating the shared state"):
        yield


def share_state(
    topology: Topology,
    target: Target,
    *,
    discard_local: bool = False,
    new_key: bool = False,
    from_other_target: bool = False,
) -> Revision:
    """Make the bucket and the local copy equal, and return their revision.

    Parameters
    ----------
    discard_local
        Continue from the bucket's version, although this copy has changes that it lacks.
    new_key
        Encrypt with a new data key, under the target's present KMS key and passphrase. Also replace the keys for
        new snapshots, which is all that happens without a bucket.
    from_other_target
        The user has named the directory, so its runs may have used another target.
    """
    with open_shared_state(target, topology.name) as shared:
        if shared is None and new_key:
            return _rotate_local_keys(topology, target)
        if shared is None:
            raise InputError.single(
                "share", "the target names no bucket", 'add "state": "s3://BUCKET/PREFIX" to the target file'
            )
        workspace = shared.workspace
        if not workspace.secret_store.exists():
            raise InputError.single(
                workspace.directory,
                f"there is no state of {topology.name} to share",
                "name its directory with --from. A new cluster or a second operator does not need this command",
            )
        is_location_known = SyncRecord.read(workspace).endpoint is not None
        if not (from_other_target or is_location_known):
            _require_same_target(workspace, target)
        with _holding_lease(shared, new_key=new_key):
            store = SecretStore.for_workspace(workspace)
            local = Revision.read(store)
            shared.download(sharing=True, discard_local=discard_local)
            if discard_local:
                Revision.read(store).superseding(local).save(store)
            require_current(topology, target)
            revision = shared.upload()
            # Only now that the bucket has the new data key can no later upload give these keys to the old one.
            if new_key and rotate_keys(store):
                revision = shared.upload()
            EncryptedSnapshotStore(workspace, store, target).upload_missing()
            return revision


def _rotate_local_keys(topology: Topology, target: Target) -> Revision:
    workspace = Workspace.locate(target, topology.name)
    if not workspace.secret_store.exists():
        hint = "pass the cluster's target with --target"
        raise InputError.single(workspace.directory, f"there is no state of {topology.name}", hint)
    require_current(topology, target)
    store = SecretStore.for_workspace(workspace)
    with exclude_runners(workspace):
        rotate_keys(store)
        return Revision.read(store).advance(secrets.token_hex(6), workspace, store)


def _require_same_target(workspace: Workspace, target: Target) -> None:
    """Refuse local state that only other targets have used. An empty prefix cannot show whose it is."""
    saved_targets = (read_json(path, "delete it") for path in workspace.directory.glob("runs/*/target.json"))
    names = {str(saved.get("name")) for saved in saved_targets if isinstance(saved, dict)}
    if names and target.name not in names:
        raise ForeignState(
            f"the state in {workspace.directory} was made with the target {', '.join(sorted(names))}, not"
            f" {target.name}. If these are different clusters, {OWN_DIRECTORY_HINT}. If they are one cluster, add"
            f" --from {target.directory}"
        )


def accept_loss(topology: Topology, target: Target) -> Revision:
    """Declare this copy the latest, and return the newest revision that is given up."""
    workspace = Workspace.locate(target, topology.name)
    store = SecretStore.for_workspace(workspace)
    recorded = list(filter(None, iter_recorded_revisions(topology, target)))
    if not recorded:
        raise LiveError("cannot read the cluster's revision: restore a backup, and check `meshlab status`")
    with exclude_runners(workspace):
        revision = Revision.read(store)
        for lost in recorded:
            revision = revision.superseding(lost)
        revision.advance(secrets.token_hex(6), workspace, store)
    return max(recorded, key=lambda lost: lost.serial)
