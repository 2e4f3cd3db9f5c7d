"""Stop a run that holds none of its leases before it changes the cluster.

The cluster's Lease needs the Kubernetes API, so the steps that create or restore that API run without it. For any
other repair, the operator waives the lease with ``--skip-check lease``.
"""

import secrets
import time
from collections.abc import Sequence

from meshlab.provision.compare import is_read_only, read_completed_steps
from meshlab.provision.plan.outcome import Reaction, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.distributed_lease import DistributedLease
from meshlab.provision.run.lease_backends import KubernetesLeaseBackend
from meshlab.provision.state.approval import LIFETIME_S
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.revision import get_operator
from meshlab.provision.systems.omni.credentials import FetchOmniTalosconfig, IssueOmniKubeconfig
from meshlab.provision.systems.talos.maintenance.etcd_recovery import SaveEtcdSnapshot
from meshlab.provision.systems.talos.maintenance.etcd_space import DefragmentEtcd, DisarmEtcdAlarm
from meshlab.provision.systems.vault.operations import UnsealVault
from meshlab.provision.systems.vault.snapshots import SaveVaultSnapshot

LEASE_CHECK = "lease"
_WAIVER = "run without the lease"
_RECOVERY_OPERATIONS = (
    UnsealVault,
    SaveEtcdSnapshot,
    SaveVaultSnapshot,
    DefragmentEtcd,  # A full etcd refuses to write the lease.
    DisarmEtcdAlarm,
    FetchOmniTalosconfig,  # Expired credentials cannot read it.
    IssueOmniKubeconfig,
)
_NODES_STEP = "kubernetes/nodes"


def record_waiver(plan: Plan, journal: Journal) -> None:
    """Record the operator's waiver of the lease in the journal."""
    nonce = secrets.token_hex(8)
    journal.add_approval(nonce, plan.hash, _WAIVER, get_operator(), time.time() + LIFETIME_S)
    journal.use_approval(nonce, plan.hash, _WAIVER, plan.run)


def require_lease(
    plan: Plan, step: Step, journal: Journal, leases: Sequence[DistributedLease], *, is_foreign_cluster: bool
) -> None:
    """Raise `StepFailed` if a step needs a lease, and the run holds none of those that can exist.

    A cluster that this state did not create has a Kubernetes API, even if the run has no client for it.
    """
    if not _needs_lease(plan, step) or any(lease.is_held() for lease in leases):
        return
    expected = [lease for lease in leases if lease.is_configured or is_foreign_cluster]
    if not _has_kubernetes_api(plan, journal):
        expected = [lease for lease in expected if not isinstance(lease.backend, KubernetesLeaseBackend)]
    if not expected or any(purpose == _WAIVER for purpose, _, _ in journal.list_approvals(plan.run)):
        return
    # The run's own steps can restart the API servers, so a lease that it has held may return.
    reaction: Reaction = "retry" if any(lease.acquired for lease in expected) else "needs-you"
    raise StepFailed(
        f"{step.title}: not started, because the cluster's lease is unreachable ({expected[0].error}), so another"
        " operator may be changing the cluster. Repeat the command once it answers. If this run is the repair, make"
        f" sure that nobody else runs one, and add --skip-check {LEASE_CHECK} (Python: skip_checks=['{LEASE_CHECK}'])",
        reaction,
    )


def _needs_lease(plan: Plan, step: Step) -> bool:
    is_recovery = plan.purpose == "recovery" or step.runs(*_RECOVERY_OPERATIONS)
    is_local = step.system == "strongbox"
    return not (is_recovery or is_local or is_read_only(step))


def _has_kubernetes_api(plan: Plan, journal: Journal) -> bool:
    """Return whether the API should exist. A first bring-up creates it, and a destroy removes it."""
    if plan.purpose not in ("bring-up", "destroy"):
        return True
    removals = {step.id for step in plan if plan.purpose == "destroy" and _needs_lease(plan, step)}
    if any(row.kind is RecordKind.INTENT and row.step in removals for row in journal.records(plan.run)):
        return False
    is_new_cluster = any(step.id == _NODES_STEP for step in plan) or plan.purpose == "destroy"
    return not is_new_cluster or _NODES_STEP in read_completed_steps(journal)
