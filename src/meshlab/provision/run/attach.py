"""Start, attach to, watch, pause and resume a run from a notebook or the command line.

A run is one execution of a plan. A separate runner process or thread executes it and records its progress in
the journal. A run pauses at a stop point, which is a step chosen in advance, or when the operator sets the hold
flag. A run whose target has the user's own API clients (`target.clients`) runs in a thread. With shared state
(`target.state`), the journal is mirrored in a bucket, and another computer may have the runner.
"""

import getpass
import os
import secrets
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from meshlab.base.folders.durable import make_folder, sync
from meshlab.base.units import humanize_duration
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Timeline, Topology
from meshlab.model.spec import dump, load_stored
from meshlab.model.spec.logins import mask_chain_logins
from meshlab.model.spec.talos_options import without_patches
from meshlab.provision.guard.live_membership import open_live_guard
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.observation import ObservedInterruption, read_interruptions
from meshlab.provision.run.handover import take_over
from meshlab.provision.run.runner_thread import RunnerThread, mark_in_process
from meshlab.provision.run.status import RunStatus, compute_step_states, find_remote_runner
from meshlab.provision.run.stops import StopPoints, check_stop, next_steps, update_stops
from meshlab.provision.run.timelines import build_executed_timeline
from meshlab.provision.state.approval import Approval, NotApproved, consume, format_approval_phrase
from meshlab.provision.state.client_requirements import require_clients
from meshlab.provision.state.hung_writer import protect_this_process
from meshlab.provision.state.journal import Journal, JournalRun
from meshlab.provision.state.lease import is_runner_alive, is_runner_hung
from meshlab.provision.state.records import Outcome, Record
from meshlab.provision.state.seal import seal, verify
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import ClientsRequired, RunDirectory, Workspace
from meshlab.provision.systems.talos.patches.references import store_patches

RUNNER_COMMAND = (sys.executable, "-P", "-m", "meshlab.provision.run.runner")
POLL_S = 0.1
QUIET_POLL_S = 0.5
"""The interval to which `follow` slows down while nothing happens. Each poll opens the journal several times."""
DOWNLOAD_INTERVAL_S = 3.0
START_TIMEOUT_S = 300.0
"""Generous, because a busy machine starts processes slowly. A runner that exits is noticed immediately."""


class RunStillOpen(MeshlabError):
    """Another run of this cluster is unfinished."""


def start_or_attach(
    plan: Plan,
    topology: Topology,
    target: Target,
    approval: Approval | None = None,
    *,
    override: Approval | None = None,
    runner: Sequence[str] = RUNNER_COMMAND,
    until: str | None = None,
    step: bool = False,
    pause_before_irreversible: bool = False,
) -> RunHandle:
    """Start a plan's run, or attach to it if it exists. A plan is never applied twice.

    An interrupted run resumes under its original approval, and a finished run is left unchanged. Repeating a
    call never passes a stop point: only a new `until` or the methods of `RunHandle` move it.

    Parameters
    ----------
    approval
        The operator's approval. Not needed if the plan changes nothing or the run already exists.
    override
        Approval to override the guard, bound to the same hash. It also resumes a run that the guard stopped.
    until
        Run the steps up to and including this one, in plan order, then pause.
    step
        Run only the first step of a new run, then pause.
    pause_before_irreversible
        Pause before each step that cannot be undone.

    Raises
    ------
    InputError
        The run cannot pause at `until`. The approval is not consumed.
    CannotPlan
        A step before the stop point needs a client that is not bound.
    NotApproved, Refused, RunStillOpen, ClientsRequired
    JournalDamaged
        The journal was modified or does not match its seal.
    """
    check_stop(plan, until, step)
    stops = StopPoints(until, pause_before_irreversible, requested=(until,) if until else ())
    if step and (first_steps := next_steps(plan, ())):
        stops = replace(stops, until=first_steps[-1].id, confirmed=(first_steps[0].id,))
    handle = RunHandle(plan, topology, target, runner)
    workspace = Workspace.locate(target, plan.cluster)
    with workspace.open_journal() as journal:
        existing_run = journal.run(plan.run)
        if existing_run is None:
            plan.check_executable()
            require_clients(plan, target, StopPoints(stops.until).allowed_steps(plan, ()))
            store = SecretStore.for_workspace(workspace)
            # Verify before any write: updating a tampered row would give it a valid link.
            verify(journal, store)
            _supersede_other_runs(journal, workspace, plan.run)
            if override is None:
                with open_live_guard(topology, target) as guard:
                    guard.require_safe(plan)
            if plan.changes or approval is not None:
                consume(approval, plan, journal, plan.run)
                seal(journal, store)
            store_patches(plan, store)
            _write_run_directory(
                workspace.run(plan.run), plan, mask_chain_logins(without_patches(topology)), target
            )
            update_stops(workspace.run(plan.run), plan, lambda _: stops)
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        if override is not None:
            consume(override, plan, journal, plan.run)
    if existing_run is not None and existing_run.outcome.closed:
        return handle
    if existing_run is None or stops == StopPoints():
        handle.release_hold()
    else:
        handle.reattach(until, pause_before_irreversible, step=step)
    return handle


class RunHandle:
    """A handle for watching and controlling a run. All state is on disk, so a handle can be recreated at any time."""

    def __init__(
        self, plan: Plan, topology: Topology, target: Target, runner: Sequence[str] = RUNNER_COMMAND
    ) -> None:
        self.plan = plan
        self.topology = topology
        self.runner_command = tuple(runner)
        """The command that starts a detached runner process."""
        self._workspace = Workspace.locate(target, plan.cluster)
        self._directory = self._workspace.run(plan.run)
        self.target = target
        self._remote_runner = ""
        self._next_download = 0.0
        if target.clients is not None:
            protect_this_process(self._workspace.journal)

    def read_status(self) -> RunStatus:
        """Return a snapshot of the run: its state, steps, stop point and next step."""
        if self.target.state is not None and time.monotonic() >= self._next_download and not self.alive:
            self._remote_runner = find_remote_runner(self.target, self.plan.cluster)
            self._next_download = time.monotonic() + DOWNLOAD_INTERVAL_S
        return replace(RunStatus.read(self._workspace, self.plan), remote_runner=self._remote_runner)

    def take_over(self) -> None:
        """Catch up with shared state before changing the run. Raises `Busy` if it has a runner elsewhere."""
        if not self.alive:
            take_over(self.target, self.plan.cluster)
        self._remote_runner = ""

    @property
    def paused(self) -> bool:
        """Whether no step is in flight and none will start until the run is continued."""
        return self.outcome is Outcome.HELD and self.read_status().paused

    @property
    def next_step(self) -> Step | None:
        """The first unfinished step in plan order; None once the run is closed."""
        return self.read_status().next_step

    @property
    def next_steps(self) -> tuple[Step, ...]:
        """The steps that `step` would run: the next one, or a whole time-critical sequence."""
        return next_steps(self.plan, self.results())

    @property
    def started(self) -> bool:
        """Whether the plan has been approved and its run is in the journal."""
        return self._read_run() is not None

    @property
    def in_process(self) -> bool:
        """Whether the run uses the user's clients in a thread instead of a detached runner."""
        return self._directory.in_process.exists()

    @property
    def pause_before_irreversible(self) -> bool:
        """Whether the run pauses before each irreversible step. Changing it never ends a pause."""
        return StopPoints.load(self._directory, self.plan).before_irreversible

    @pause_before_irreversible.setter
    def pause_before_irreversible(self, enabled: bool) -> None:
        self._check_clients()
        if not enabled and self.read_status().pause_reason == "irreversible":
            self.hold()
        update_stops(self._directory, self.plan, lambda stops: replace(stops, before_irreversible=enabled))

    @property
    def alive(self) -> bool:
        """Whether a runner is active on this cluster."""
        return is_runner_alive(self._workspace)

    @property
    def runner_pid(self) -> int | None:
        """The runner's recorded pid. None before it starts, and for in-process runs."""
        try:
            return int(self._directory.pid.read_text())
        except OSError, ValueError:
            return None

    @property
    def outcome(self) -> Outcome:
        run = self._read_run()
        return run.outcome if run else Outcome.PENDING

    @property
    def text(self) -> str:
        """The reason for the run's state, if it is not done."""
        run = self._read_run()
        return run.text if run else ""

    def step(self) -> None:
        """Start `next_steps` and pause afterwards. Calling it again while they are running adds nothing."""
        steps = self.next_steps
        self._advance(steps[-1].id if steps else None, single_step=True)

    def run_to(self, step_id: str) -> None:
        """Start the steps up to and including this one, in plan order, and pause afterwards.

        Raises
        ------
        InputError
            The step is unknown or inside a time-critical sequence.
        """
        check_stop(self.plan, str(step_id), option_name="run_to")
        self._advance(step_id)

    def resume(self) -> None:
        """Remove the stop point and start the remaining steps; `pause_before_irreversible` still applies."""
        self._advance(None)

    def reattach(
        self, until: str | None = None, pause_before_irreversible: bool = False, *, step: bool = False
    ) -> None:
        """Restart a stopped run up to its stop point, or this call's if earlier. Only a new `until` ends a pause."""
        check_stop(self.plan, until)
        status = self.read_status()
        if pause_before_irreversible:
            self.pause_before_irreversible = True
        if until is not None and until not in status.stops.requested:
            self._advance(until)
            update_stops(
                self._directory, self.plan, lambda stops: replace(stops, requested=(*stops.requested, until))
            )
        elif status.open and not (status.held or status.paused):
            upcoming_steps = self.next_steps if step else ()
            limit = upcoming_steps[-1].id if upcoming_steps else until
            requested_steps = StopPoints(limit).allowed_steps(self.plan, status.completed_steps)
            allowed_steps = status.stops.allowed_steps(self.plan, status.completed_steps)
            self._check_clients()
            require_clients(self.plan, self.target, allowed_steps & requested_steps)
            # The stored stop point is later than this call's, so move it back.
            if allowed_steps - requested_steps and not self._is_working():
                update_stops(self._directory, self.plan, lambda stops: replace(stops, until=limit))
            self._ensure_runner()

    def _advance(self, until: str | None, *, single_step: bool = False) -> None:
        """Move the stop point to the step `until`, or remove it with None, and continue the run."""
        self.take_over()
        status = self.read_status()
        if status.outcome is Outcome.DONE:
            return
        if status.outcome is Outcome.SUPERSEDED:
            raise NotApproved(
                f"run {self.plan.run} was superseded ({status.text}): create and approve a new plan"
            )
        if not self.started:
            raise NotApproved(
                f"the plan has not been applied: approve it with `{format_approval_phrase(self.plan)}`"
            )
        with self._open_journal() as journal:
            verify(journal, SecretStore.for_workspace(self._workspace))
        self._check_clients()
        steps = StopPoints(until).allowed_steps(self.plan, status.completed_steps)
        require_clients(self.plan, self.target, steps)
        is_paused_in_process = status.paused and self.target.clients
        if is_paused_in_process and not RunnerThread.is_running(self._directory, self.target):
            self.end()  # the waiting runner has other credentials than the ones bound now
        # Continuing confirms only the step that the run has stopped in front of.
        confirmed_steps: set[str] = set()
        if status.next_step and (status.paused or (single_step and not status.alive)):
            confirmed_steps = {status.next_step.id} & status.stops.unconfirmed_steps(self.plan) & steps
        update_stops(
            self._directory,
            self.plan,
            lambda stops: replace(stops, until=until, confirmed=(*stops.confirmed, *confirmed_steps)),
        )
        self.release_hold()

    def release_hold(self) -> None:
        """Clear the hold flag and start a runner unless one is active. The stop point is kept."""
        self._check_clients()
        with self._open_journal() as journal:
            journal.hold(False)
            run = journal.run(self.plan.run)
        if run is None or run.outcome is not Outcome.DONE:
            self._ensure_runner()

    def _check_clients(self) -> None:
        if self.in_process and self.target.clients is None and self.target.state is None:
            raise ClientsRequired(self.plan.run)

    def _ensure_runner(self) -> None:
        """Start a runner unless one is active. A hung runner is replaced."""
        self._check_clients()
        deadline = time.monotonic() + START_TIMEOUT_S
        # A runner that has just recorded a failure still holds the lease, but will start nothing more.
        while self._has_failed() and self.alive and time.monotonic() < deadline:
            time.sleep(POLL_S / 5)
        if self.alive:
            return
        self.plan.check_executable()
        runner = self._start_process() if self.target.clients is None else self._start_thread()
        while not self._is_working() and runner.is_alive() and time.monotonic() < deadline:
            time.sleep(POLL_S / 5)

    def _is_working(self) -> bool:
        return self.alive and not self._has_failed()

    def _has_failed(self) -> bool:
        outcome = self.outcome
        return outcome.final and not outcome.closed

    def _start_thread(self) -> threading.Thread:
        mark_in_process(self._directory)
        thread = RunnerThread(self._directory, self.target)
        thread.start()
        return thread

    def _start_process(self) -> threading.Thread:
        """Start a detached runner and return a thread that lives as long as it does."""
        if self.target.state is not None:  # Each operator continues a shared run with their own target.
            self.target.save(self._directory.target)
            self._directory.in_process.unlink(missing_ok=True)
        elif self._directory.target.exists():  # A run may have stopped to ask for another Vault token.
            saved = Target.load(self._directory.target)
            if saved.vault_token_file != self.target.vault_token_file:
                replace(saved, vault_token_file=self.target.vault_token_file).save(self._directory.target)
        with self._directory.log.open("ab") as log:
            process = subprocess.Popen(
                [*self.runner_command, str(self._directory.path)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env=dict(os.environ),
            )
        # Reap the process when it exits, even if this handle has been discarded.
        reaper = threading.Thread(target=process.wait, name="reap-runner", daemon=True)
        reaper.start()
        return reaper

    def hold(self) -> None:
        """Start no more steps; those in flight finish, as does a time-critical sequence. The flag is durable."""
        self.take_over()
        with self._open_journal() as journal:
            journal.hold(True, by=getpass.getuser())

    def pause(self) -> None:
        """`hold` the run if it is open: the flag is per cluster and must not pause another run."""
        if self.started and not self.outcome.closed:
            self.hold()

    def end(self) -> bool:
        """Stop the runner gracefully, and return whether it has stopped.

        Waits are cancelled and in-flight calls finish. The run can be resumed.
        """
        deadline = time.monotonic() + START_TIMEOUT_S
        while self.alive and time.monotonic() < deadline:
            if self.in_process:
                self._directory.end_request.touch()
            elif (pid := self.runner_pid) is not None:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGTERM)
            time.sleep(POLL_S)
        return not self.alive

    def follow(
        self, after: int = 0, *, stop_on_hold: bool = False, timeout_s: float | None = None
    ) -> Iterator[Record]:
        """Yield the run's records after sequence number `after`, until it ends, is at a stop point or has no runner.

        A runner that hangs is replaced once, when its lease has run out.

        Parameters
        ----------
        stop_on_hold
            Also return when the run is paused by the hold flag, instead of waiting for its release.
        timeout_s
            Raise `TimeoutError` after this many seconds. The run is not affected.
        """
        runner_replaced = False
        started_at = time.monotonic()
        pause_s = POLL_S
        while True:
            # Check for the end before reading records, so that none is missed. A lease that expires after this
            # check is noticed in the next iteration.
            finished = not self.alive
            may_replace_runner = finished and not runner_replaced
            if may_replace_runner and is_runner_hung(self._workspace) and not self.outcome.final:
                runner_replaced = True
                self._ensure_runner()
                continue
            finished = finished or self._is_idle(stop_on_hold)
            records = self.records(after)
            for record in records:
                after = record.seq
                yield record
            if finished and not records:
                return
            if not finished and timeout_s is not None and time.monotonic() - started_at >= timeout_s:
                raise TimeoutError(
                    f"run {self.plan.run} is still running after {humanize_duration(timeout_s)}"
                )
            pause_s = POLL_S if records else min(pause_s + POLL_S, QUIET_POLL_S)
            if not finished:
                time.sleep(pause_s)

    def _is_idle(self, stop_on_hold: bool) -> bool:
        """Return whether nothing more will happen in this run although the cluster has a runner."""
        with self._open_journal() as journal:
            runs = journal.runs()
            on_hold = journal.held
        closed = {run.run for run in runs if run.outcome.closed}
        if self.plan.run in closed:
            return len(closed) < len(runs)  # the runner belongs to another run
        return (stop_on_hold or not on_hold) and self.paused

    def wait(self) -> Outcome:
        """Wait until the run ends or reaches a stop point (held). A run whose runner died counts as failed."""
        for _ in self.follow():
            pass
        outcome = self.outcome
        return outcome if outcome.final or self.paused else Outcome.FAILED

    def records(self, after: int = 0) -> list[Record]:
        """Return the run's journal records."""
        with self._open_journal() as journal:
            return journal.records(self.plan.run, after=after)

    def steps(self) -> dict[str, str]:
        """Return each step's state: waiting, working, done, adopted, failed, needs-you or refused."""
        return compute_step_states(self.plan, self.records())

    def results(self) -> dict[str, Result]:
        """Return the results of the completed steps."""
        with self._open_journal() as journal:
            return journal.read_results(self.plan.run)

    def timeline(self) -> Timeline:
        """Return the timeline of the steps executed so far."""
        return build_executed_timeline(self.plan, self.topology, self.records())

    def interruptions(self) -> list[ObservedInterruption]:
        """Return the predicted and the observed interruption of each application that the run affected."""
        return read_interruptions(self._directory.path)

    def _read_run(self) -> JournalRun | None:
        with self._open_journal() as journal:
            return journal.run(self.plan.run)

    def _open_journal(self) -> Journal:
        if self._workspace.journal.exists():
            # From now on, a deleted directory is an error and must not read as a new cluster.
            self._workspace = Workspace(self._workspace.directory)
        return self._workspace.open_journal()


def list_open_runs(target: Target, cluster: str) -> list[str]:
    """Return the ids of a cluster's unfinished runs, oldest first."""
    path = Workspace(target.cluster_directory(cluster)).journal
    if not path.exists():
        return []
    with Journal(path) as journal:
        return [run.run for run in journal.runs() if not run.outcome.closed]


def find_open_plan(target: Target, cluster: str, matches: Callable[[Plan], bool]) -> Plan | None:
    """Return the plan of the latest unfinished run that `matches`, or None."""
    for run in reversed(list_open_runs(target, cluster)):
        plan = Plan.load(Workspace(target.cluster_directory(cluster)).run(run).plan)
        if plan.executable and matches(plan):
            return plan
    return None


def find_finished_run(target: Target, plan: Plan) -> RunHandle | None:
    """Return the latest completed run of a plan with the same name since the cluster was last destroyed."""
    workspace = Workspace.locate(target, plan.cluster)
    with workspace.open_journal() as journal:
        finished_runs = [run.run for run in journal.runs() if run.outcome is Outcome.DONE]
    for run in reversed(finished_runs):
        path = workspace.run(run).plan
        if (
            run.startswith(f"{plan.purpose}-{plan.life}-")
            and path.exists()
            and Plan.load(path).name == plan.name
        ):
            return attach(target, plan.cluster, run)
    return None


def attach(target: Target, cluster: str, run: str, *, runner: Sequence[str] = RUNNER_COMMAND) -> RunHandle:
    """Attach to a run by id, using its saved plan and topology."""
    directory = Workspace(target.cluster_directory(cluster)).run(run)
    return RunHandle(Plan.load(directory.plan), load_stored(directory.topology), target, runner)


def _supersede_other_runs(journal: Journal, workspace: Workspace, current_run: str) -> None:
    """Supersede all other unfinished runs, or raise `RunStillOpen` if a runner is active."""
    for run in journal.runs():
        if run.run == current_run or run.outcome.closed:
            continue
        if is_runner_alive(workspace):
            if run.outcome is Outcome.HELD:
                raise RunStillOpen(
                    f"run {run.run} is paused and holds this cluster's lease: resume it, or stop it with `meshlab pause"
                    " SPEC --stop` (in Python, apply the new plan with replace=True)"
                )
            raise RunStillOpen(
                f"run {run.run} is active on this cluster: wait, or stop it with `meshlab pause SPEC --stop`"
            )
        # The run has no runner, and the newly approved plan will discover what it left.
        journal.supersede(run.run, "another plan was approved")


def _write_run_directory(directory: RunDirectory, plan: Plan, topology: Topology, target: Target) -> None:
    """Write the runner's input files atomically and durably. A concurrent command may do the same."""
    scratch = RunDirectory(directory.path.with_name(f".{plan.run}.{secrets.token_hex(4)}"))
    make_folder(scratch.path)
    plan.save(scratch.plan)
    scratch.topology.write_text(dump(topology))
    if target.clients is None:
        target.save(scratch.target)
    else:
        mark_in_process(scratch)
    for path in (*scratch.path.iterdir(), scratch.path):
        sync(path)
    try:
        scratch.path.rename(directory.path)
    except OSError:
        if not directory.plan.exists():
            raise
        shutil.rmtree(scratch.path)
    sync(directory.path.parent)
