"""The detached process that executes one run: ``python -m meshlab.provision.run.runner RUN_DIR``.

Clients follow it by reading the journal, so the run survives if they exit.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from types import FrameType

from meshlab.gc_tuning import look_seldom
from meshlab.live.target import Target
from meshlab.model import CheckFailed, InputError, MeshlabError, Topology
from meshlab.provision.compare import only_checks
from meshlab.provision.guard.observed import guard_of
from meshlab.provision.ownership import check_plan
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attempt import Attempt, Boundary
from meshlab.provision.run.executor import Executor, nowhere
from meshlab.provision.run.lease_backends import (
    InAccount,
    InCluster,
    Keeper,
    asks_the_account,
    reaches_a_cloud,
    works_on_aws,
)
from meshlab.provision.run.status import for_others
from meshlab.provision.run.stops import Stops
from meshlab.provision.run.turn import Turn
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.journal import Fenced, Journal, JournalDamaged
from meshlab.provision.state.lease import Busy, Lease
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.seal import seal
from meshlab.provision.state.secret_store import Strongbox, StrongboxError
from meshlab.provision.state.workspace import ClientsRequired, RunDirectory, Workspace
from meshlab.provision.systems.aws.account import (
    PREFLIGHT,
    Location,
    recorded_locations,
    require_same_account,
)
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import StepFailed

EXIT = {Outcome.DONE: 0, Outcome.CHECK_FAILED: CheckFailed.exit_code, Outcome.REFUSED: 2}
"""Every other outcome exits with 3: a live system failed, and the run can be resumed."""


def main(arguments: list[str], boundary: Boundary = nowhere) -> int:
    """Execute the run in the given directory and return the exit code."""
    if len(arguments) != 1:
        print("usage: python -m meshlab.provision.run.runner RUN_DIR", file=sys.stderr)
        return InputError.exit_code
    directory = RunDirectory(Path(arguments[0]))
    stop = threading.Event()

    def request_stop(number: int, frame: FrameType | None) -> None:
        stop.set()

    signal.signal(signal.SIGTERM, request_stop)
    try:
        return EXIT.get(carry(directory, stop, boundary), 3)
    except MeshlabError as error:
        print(error, file=sys.stderr)
        return error.exit_code


def carry(
    directory: RunDirectory,
    stop: threading.Event,
    boundary: Boundary = nowhere,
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
    has_stops = directory.stops.exists()
    topology = _topology(directory)
    workspace = directory.workspace
    lease = Lease(workspace)
    with lease as journal:
        existing = journal.run(plan.run)
        if existing is not None and existing.outcome in (Outcome.SUPERSEDED, Outcome.DONE):
            # While this process started, another plan was approved or another runner finished.
            return existing.outcome
        if target.clients is None:
            directory.pid.write_text(str(os.getpid()))
        store = Strongbox.of(workspace)
        with Connections(target, plan.cluster, store) as connections:
            context = Context(target, plan.cluster, store, connections, journal, stop=stop)
            distributed_leases = _turns(plan, topology, connections, workspace, journal)

            def ensure_leases_held() -> None:
                lease.insist()
                for distributed_lease in distributed_leases:
                    distributed_lease.insist()

            def seal_journal() -> None:
                # On failure the previous seal remains, and the next approval is verified against it.
                with suppress(StrongboxError, JournalDamaged):
                    seal(journal, store)

            executor = Executor(
                plan,
                context,
                journal,
                topology=topology,
                guard=guard_of(topology, connections),
                boundary=boundary,
                waits_on_hold=True,
                permit=ensure_leases_held,
                stops=lambda: Stops.load(directory, plan, required=has_stops),
                on_pause=seal_journal,
            )
            try:
                if problem := _account_problem(plan, context, journal) or _destroy_problem(plan, context):
                    journal.set_outcome(plan.run, Outcome.FAILED, problem)
                    seal_journal()
                    return Outcome.FAILED
                with ExitStack() as stack:
                    for distributed_lease in distributed_leases:
                        stack.enter_context(distributed_lease)
                    outcome = executor.run()
                seal_journal()
                return outcome
            except (Busy, Fenced) as error:
                if not lease.lost.is_set():  # the conflict is with a runner on another computer
                    journal.set_outcome(plan.run, Outcome.FAILED, str(error))
                raise
            except BaseException:
                if not lease.lost.is_set():
                    journal.set_outcome(plan.run, Outcome.FAILED, "the runner stopped; resume the run")
                raise


def _account_problem(plan: Plan, context: Context, journal: Journal) -> str:
    """Return why the run must not use these AWS credentials, or "".

    A run that has created nothing may continue in another account, after repeating its preflight there.
    """
    if not (works_on_aws(plan) and reaches_a_cloud(context.target)):
        return ""
    preflight = journal.settled(plan.run).get(PREFLIGHT, {})
    account_changed = False
    try:
        require_same_account(context)
        if "account" in preflight and not recorded_locations(journal):
            account_changed = not Location.of_preflight(preflight).matches(Location.of_caller(context))
        if account_changed:
            Attempt(plan.run, plan[PREFLIGHT], context, journal, nowhere).settle()
    except CannotPlan as error:
        return str(error)
    except StepFailed as error:
        # An AWS outage must not block repairs on premises, but a destroy wipes machines before it calls AWS.
        if account_changed or plan.purpose == "destroy":
            return str(error)
    return ""


def _destroy_problem(plan: Plan, context: Context) -> str:
    """Return why a destroy must not start, or "". Its first steps would delete data before a later one refuses."""
    if plan.purpose == "destroy":
        try:
            check_plan(plan, context)
        except CannotPlan as error:
            return str(error)
        except StepFailed:  # the step that needs this read repeats and reports it
            return ""
    return ""


def _turns(
    plan: Plan, topology: Topology, connections: Connections, workspace: Workspace, journal: Journal
) -> list[Turn]:
    def describe_progress() -> str:
        return for_others(plan, journal)

    if connections.foreign and only_checks(plan):
        return []  # taking the Lease would be this plan's only write
    # Without etcd quorum, every API server would time out and delay the recovery.
    no_api = any(step.operation == "talos.recover-etcd" for step in plan)
    no_api |= plan.aws_only and plan.mode == "omni"  # the Kubernetes API is behind Omni
    backends: list[Keeper] = [] if no_api else [InCluster(lambda: connections.kubernetes)]
    if asks_the_account(plan, topology) and reaches_a_cloud(connections.target):
        required = works_on_aws(plan)
        delete_on_release = plan.purpose == "destroy"
        backends.insert(0, InAccount(lambda: connections.aws, plan.cluster, required, delete_on_release))
    return [Turn(backend, workspace, describe_progress) for backend in backends]


def _topology(directory: RunDirectory) -> Topology:
    from meshlab.model.spec import load

    return load(directory.topology)


if __name__ == "__main__":
    look_seldom()
    os.umask(0o077)
    raise SystemExit(main(sys.argv[1:]))
