"""Advance the state's revision during a run, and upload shared state before anything relies on it."""

import secrets
from collections.abc import Callable
from dataclasses import replace

from meshlab.live.target import Target
from meshlab.model import MeshlabError
from meshlab.provision.compare import is_read_only
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.distributed_lease import DistributedLease
from meshlab.provision.run.lease_backends import LeaseBackend
from meshlab.provision.run.staleness import LocalCopy
from meshlab.provision.state.revision import Revision, digest_keys, make_identity
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.sync import BucketOutage, SharedState, SyncRecord
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.vault.operations import UnsealVault


def describe_offline_refusal(plan: Plan, step: Step) -> str:
    """Say why a step must not run without the bucket; "" if it may."""
    if plan.purpose == "recovery" or step.runs(UnsealVault) or is_read_only(step):
        return ""
    return f"--offline allows only unsealing and --recover, not the step {step.id} ({step.title})"


class Checkpoints:
    """Keeps the revision current during a `with` block, which the run's leases must enclose.

    Shared state gets a revision with each upload. Local state gets one when a key changes, or when another copy
    than the last one changes the cluster. So a backup stays current for as long as a new one would be no better.
    """

    def __init__(
        self, plan: Plan, target: Target, workspace: Workspace, store: SecretStore, shared: SharedState | None
    ) -> None:
        self._plan = plan
        self._target = target
        self._workspace = workspace
        self._store = store
        self._shared = shared
        self._writer = secrets.token_hex(6)
        self._failure: MeshlabError | None = None
        self.copy = replace(LocalCopy.read(store, target), is_saved=shared is None)
        self._leases: list[DistributedLease] = []

    def create_lease(self, backend: LeaseBackend, describe_progress: Callable[[], str]) -> DistributedLease:
        """Return a lease that checks and records this state's revision."""
        lease = DistributedLease(backend, self._workspace, describe_progress, get_copy=lambda: self.copy)
        self._leases.append(lease)
        return lease

    def __enter__(self) -> Checkpoints:
        # This upload fences the previous runner, and delivers any key whose upload failed.
        self.upload()
        self._store.on_write = self._save
        return self

    def __exit__(self, *_: object) -> None:
        self._store.on_write = None

    def ensure_uploaded(self) -> None:
        """Raise the error of a failed upload. No request may follow it, from any step."""
        if self._failure is not None:
            raise self._failure

    def suspend(self, outage: BucketOutage) -> None:
        """Fail every request and upload until `resume`, so that no step acts on what it saw before the outage."""
        self._failure = self._failure or outage

    def resume(self) -> None:
        """Upload what an outage held back. No step may be in flight."""
        with self._store.lock:
            if isinstance(self._failure, BucketOutage):
                self._failure = None
            self.upload()

    def upload(self) -> None:
        """Upload the state if it is shared."""
        if self._shared is not None:
            self._save()

    def on_boundary(self, boundary: str, step_id: str) -> None:
        """Save the state around a step's side effect. This is a `BoundaryHook`."""
        step = self._plan[step_id]
        if boundary in ("after-intent", "after-result"):
            self.upload()
        elif boundary == "before-intent" and self._shared is None and not is_read_only(step):
            is_offline = self._target.state is not None
            if is_offline and (refusal := describe_offline_refusal(self._plan, step)):
                raise StepFailed(refusal)
            self._save(advance=is_offline or self.copy.revision.author != make_identity(self._workspace))

    def _save(self, *, advance: bool = False) -> None:
        with self._store.lock:  # No other step reads a new secret until it is uploaded.
            self.ensure_uploaded()
            previous = self.copy
            # Another instance, so that saving the revision does not call this again.
            store = SecretStore.for_workspace(self._workspace)
            if self._shared is not None:
                try:
                    self._shared.upload()
                except MeshlabError as error:
                    self._failure = error
                    raise
            elif store.names() and (advance or digest_keys(store) != previous.keys):
                if self._target.state is not None:
                    replace(SyncRecord.read(self._workspace), diverged=True).save(self._workspace)
                Revision.read(store).advance(self._writer, self._workspace, store)
            self.copy = LocalCopy.read(store, self._target)
            if self.copy.keys != previous.keys or self.copy.revision.writer != previous.revision.writer:
                for lease in self._leases:
                    lease.renew_soon()
