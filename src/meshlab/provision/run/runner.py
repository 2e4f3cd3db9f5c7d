"""The detached process that executes one run: ``python -m meshlab.provision.run.runner RUN_DIR``.

Clients follow it by reading the journal, so the run survives if they exit.
"""

import os
import signal
import sys
import threading
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.live.target import Target
from meshlab.model import CheckFailed, InputError, MeshlabError, Topology
from meshlab.model.spec import load_stored
from meshlab.provision.compare import has_only_checks
from meshlab.provision.guard.live_membership import create_guard
from meshlab.provision.ownership import check_plan
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.protection.gate import ApplicationGate
from meshlab.provision.protection.observation import Observer
from meshlab.provision.run.attempt import BoundaryHook, StepAttempt
from meshlab.provision.run.checkpoints import Checkpoints
from meshlab.provision.run.distributed_lease import DistributedLease
from meshlab.provision.run.executor import Executor, ignore_boundary
from meshlab.provision.run.handover import NO_LEASE_WARNING, create_bucket_lease, open_shared_state
from meshlab.provision.run.lease_backends import (
    AwsLeaseBackend,
    KubernetesLeaseBackend,
    LeaseBackend,
    can_reach_aws,
    has_aws_steps,
    needs_aws_lease,
)
from meshlab.provision.run.lease_requirement import require_lease
from meshlab.provision.run.outage import wait_for_bucket
from meshlab.provision.run.status import format_lease_status
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.journal import Journal, JournalDamaged
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.revision import get_operator
from meshlab.provision.state.seal import seal
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.shared.sync import BucketOutage
from meshlab.provision.state.workspace import ClientsRequired, RunDirectory
from meshlab.provision.systems.aws.account import (
    PREFLIGHT_STEP_ID,
    AwsLocation,
    read_recorded_locations,
    require_same_account,
)
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AccountResult
from meshlab.provision.systems.talos.maintenance.etcd_recovery import RestoreEtcd

EXIT_CODES = {Outcome.DONE: 0, Outcome.CHECK_FAILED: CheckFailed.exit_code, Outcome.REFUSED: 2}
"""Every other outcome exits with 3: a live system failed, and the run can be resumed."""


def main(arguments: list[str], boundary: BoundaryHook = ignore_boundary) -> int:
    """Execute the run in the given directory and return the exit code."""
    if len(arguments) != 1:
        print("usage: python -m meshlab.provision.run.runner RUN_DIR", file=sys.stderr)
        return InputError.exit_code
    directory = RunDirectory(Path(arguments[0]))
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    try:
        return EXIT_CODES.get(execute_run(directory, stop, boundary), 3)
    except MeshlabError as error:
        print(error, file=sys.stderr)
        return error.exit_code


def execute_run(
    directory: RunDirectory,
    stop: threading.Event,
    boundary: BoundaryHook = ignore_boundary,
    *,
    target: Target | None = None,
) -> Outcome:
    """Execute a run while holding its leases, until it completes, fails or is taken over.

    Parameters
    ----------
    target
        The target with the user's clients, for an in-process run; by default the one saved with the run.

    Raises
    ------
    ClientsRequired
        The run is an in-process one, and no target was passed.
    Busy
        Another runner has this cluster.
    Fenced
        Another runner has taken over.
    """
    plan = Plan.load(directory.plan)
    plan.check_executable()
    if target is None:
        if directory.in_process.exists():
            raise ClientsRequired(plan.run)
        target = Target.load(directory.target)
    # If the stop file exists now, its later disappearance must not read as "no stop points".
    has_stops = directory.stops.exists()
    topology = load_stored(directory.topology)
    workspace = directory.workspace
    lease = Lease(workspace)
    with lease as journal:
        existing = journal.run(plan.run)
        if existing is not None and existing.outcome.closed:
            # While this process started, another plan was approved or another runner finished.
            return existing.outcome
        if target.clients is None:
            directory.pid.write_text(str(os.getpid()))
        store = SecretStore.for_workspace(workspace)
        with (
            Connections(target, plan.cluster, store) as connections,
            open_shared_state(target, plan.cluster) as shared,
        ):
            context = OperationContext(
                target,
                plan.cluster,
                store,
                connections,
                journal,
                stop=stop,
                key_recipients=plan.key_recipients,
                formattable_disks=plan.formattable_disks,
            )
            describe_progress = partial(format_lease_status, plan, journal)
            checkpoints = Checkpoints(plan, target, workspace, store, shared)
            cluster_leases = [
                checkpoints.create_lease(backend, describe_progress)
                for backend in _select_lease_backends(plan, topology, connections)
            ]
            bucket_leases = [create_bucket_lease(shared, describe_progress)] if shared else []
            distributed_leases = [*bucket_leases, *cluster_leases]

            def on_boundary(name: str, step: str) -> None:
                if name == "before-intent":
                    is_foreign = connections.is_foreign_cluster
                    require_lease(
                        plan, plan[step], journal, distributed_leases, is_foreign_cluster=is_foreign
                    )
                checkpoints.on_boundary(name, step)
                boundary(name, step)

            def ensure_leases_held() -> None:
                lease.ensure_held()
                checkpoints.ensure_uploaded()
                try:
                    for distributed_lease in distributed_leases:
                        distributed_lease.ensure_held()
                except BucketOutage as outage:
                    checkpoints.suspend(outage)
                    raise

            def reconnect() -> None:
                lease.ensure_held()
                for distributed_lease in distributed_leases:
                    distributed_lease.ensure_held()
                checkpoints.resume()

            def wait_out(outage: BucketOutage) -> None:
                report = partial(journal.add, plan.run, "", RecordKind.RUN)
                wait_for_bucket(outage, reconnect=reconnect, report=report, stop=stop)

            def seal_journal() -> None:
                # On failure the previous seal remains, and the next approval is verified against it.
                with suppress(SecretStoreError, JournalDamaged):
                    seal(journal, store)

            observer = Observer(plan, topology, context, directory.path, ensure_leases_held)
            executor = Executor(
                plan,
                context,
                journal,
                topology=topology,
                guard=create_guard(topology, connections),
                boundary=on_boundary,
                waits_on_hold=True,
                permit=ensure_leases_held,
                stops=lambda: StopPoints.load(directory, plan, required=has_stops),
                on_pause=seal_journal,
                on_paused=checkpoints.upload,
                application_gate=ApplicationGate(plan, topology, observer),
                on_outage=wait_out,
            )
            try:
                problem = _find_account_problem(plan, context, journal) or _find_destroy_problem(
                    plan, context
                )
                if problem:
                    journal.set_outcome(plan.run, Outcome.FAILED, problem)
                    seal_journal()
                    return Outcome.FAILED
                if shared is not None:
                    shared.prepare_uploads()
                with ExitStack() as stack:
                    for distributed_lease in distributed_leases:
                        stack.enter_context(distributed_lease)
                    _warn_without_lease(plan, journal, distributed_leases)
                    if target.state is not None:
                        operator = get_operator()
                        journal.add(
                            plan.run, "", RecordKind.RUN, f"running as {operator}", data={"run_by": operator}
                        )
                    stack.enter_context(checkpoints)
                    with observer:
                        outcome = executor.run()
                    try:
                        seal_journal()  # This also uploads shared state.
                    except BucketOutage as outage:
                        wait_out(outage)
                return outcome
            except BaseException as error:
                text = str(error) if isinstance(error, MeshlabError) else "the runner stopped; resume the run"
                if not lease.lost.is_set():  # Otherwise another local runner has the journal.
                    journal.set_outcome(plan.run, Outcome.FAILED, text)
                raise


def _find_account_problem(plan: Plan, context: OperationContext, journal: Journal) -> str:
    """Return why the run must not use these AWS credentials, or "".

    A run that has created nothing may continue in another account, after repeating its preflight there.
    """
    if not (has_aws_steps(plan) and can_reach_aws(context.target)):
        return ""
    preflight = journal.read_results(plan.run).get(PREFLIGHT_STEP_ID, Result()).read_as(AccountResult)
    account_changed = False
    try:
        require_same_account(context)
        if preflight.account and not read_recorded_locations(journal):
            account_changed = not AwsLocation.from_preflight(preflight).matches(
                AwsLocation.from_caller(context)
            )
        if account_changed:
            StepAttempt(plan.run, plan[PREFLIGHT_STEP_ID], context, journal, ignore_boundary).execute()
    except CannotPlan as error:
        return str(error)
    except StepFailed as error:
        # An AWS outage must not block repairs on premises, but a destroy wipes machines before it calls AWS.
        if account_changed or plan.purpose == "destroy":
            return str(error)
    return ""


def _find_destroy_problem(plan: Plan, context: OperationContext) -> str:
    """Return why a destroy must not start, or "". Its first steps would delete data before a later one refuses."""
    if plan.purpose == "destroy":
        try:
            check_plan(plan, context)
        except CannotPlan as error:
            return str(error)
        except StepFailed:  # the step that needs this read repeats and reports it
            return ""
    return ""


def _warn_without_lease(plan: Plan, journal: Journal, leases: list[DistributedLease]) -> None:
    """Journal that nothing excludes other operators. Clients show the warning as progress."""
    if any(lease.acquired for lease in leases):
        return
    if any(lease.is_unreachable for lease in leases) or plan.purpose == "recovery":
        journal.add(plan.run, "", RecordKind.RUN, NO_LEASE_WARNING)


def _select_lease_backends(plan: Plan, topology: Topology, connections: Connections) -> list[LeaseBackend]:
    if connections.is_foreign_cluster and has_only_checks(plan):
        return []  # taking the Lease would be this plan's only write
    # Without etcd quorum, every API server would time out and delay the recovery.
    no_api = any(step.runs(RestoreEtcd) for step in plan)
    no_api |= plan.aws_only and plan.mode == "omni"  # the Kubernetes API is behind Omni
    backends: list[LeaseBackend] = [] if no_api else [KubernetesLeaseBackend(lambda: connections.kubernetes)]
    if needs_aws_lease(plan, topology) and can_reach_aws(connections.target):
        required = has_aws_steps(plan)
        delete_on_release = plan.purpose == "destroy"
        backends.insert(
            0, AwsLeaseBackend(lambda: connections.aws, plan.cluster, required, delete_on_release)
        )
    return backends


if __name__ == "__main__":
    reduce_gc_frequency()
    os.umask(0o077)
    raise SystemExit(main(sys.argv[1:]))
