"""What a notebook or a command line holds of a run: start it or attach to it, watch it, hold it, go on."""

from __future__ import annotations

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
from dataclasses import dataclass, replace

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Timeline, Topology
from meshlab.provision.guard.observed import live_guard
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.histories import executed
from meshlab.provision.run.status import Standing, stands
from meshlab.provision.run.stops import Stops, check_stop, next_steps, update_stops
from meshlab.provision.run.threaded import RunnerThread, mark_in_process
from meshlab.provision.state.approval import Approval, NotApproved, consume, phrase
from meshlab.provision.state.bound import require_clients
from meshlab.provision.state.durable import make_folder, sync
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.lease import Busy, runner_alive, runner_hangs
from meshlab.provision.state.records import Kind, Outcome, Record
from meshlab.provision.state.seal import seal, verify
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.stuck import protect_this_process
from meshlab.provision.state.workspace import ClientsRequired, RunDirectory, Workspace

RUNNER = (sys.executable, "-P", "-m", "meshlab.provision.run.runner")
POLL_S = 0.1
START_S = 300.0
"""No verdict hangs on it: a busy machine takes long to start a process, and one that failed is not waited for."""


@dataclass(frozen=True)
class Progress:
    """Something that happened in a run: a step was begun, got done, says what it waits for, failed."""

    seq: int
    time: float
    step: str
    kind: Kind
    text: str

    @classmethod
    def of(cls, record: Record) -> Progress:
        return cls(record.seq, record.time, record.step, record.kind, record.text)


class RunStillOpen(MeshlabError):
    """Another run of this cluster was begun and not finished."""


def start_or_attach(
    plan: Plan,
    topology: Topology,
    target: Target,
    approval: Approval | None = None,
    *,
    override: Approval | None = None,
    runner: Sequence[str] = RUNNER,
    until: str | None = None,
    step: bool = False,
    pause_before_irreversible: bool = False,
) -> Attached:
    """Starts the one run of a plan, or attaches to it if it was started before. It never applies twice.

    A run that was interrupted goes on (its approval was given); a finished one is only looked at. Repeating a call
    never passes a stop point: only a new `until` moves it, or the methods of `Attached`.

    Parameters
    ----------
    approval
        The person's word for this plan; not needed where the plan changes nothing or the run exists already.
    override
        The person's word against the guard's refusals, bound to the same hash; also for a run that was refused on
        its way and is to go on.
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
        The journal is not as it was written, or not the one that was sealed; the text names the first entry.
    """
    check_stop(plan, until, step)
    stops = Stops(until, pause_before_irreversible, requested=(until,) if until else ())
    if step and (first := next_steps(plan, ())):
        stops = replace(stops, until=first[-1].id, confirmed=(first[0].id,))
    attached = Attached(plan, topology, target, runner)
    workspace = Workspace.locate(target, plan.cluster)
    with workspace.open_journal() as journal:
        known = journal.run(plan.run)
        if known is None:
            plan.check_executable()
            require_clients(plan, target, Stops(stops.until).allowed(plan, ()))
            strongbox = Strongbox.of(workspace)
            # First of all: a row that was altered and is then written anew could no longer be told from ours.
            verify(journal, strongbox)
            _check_no_other(journal, workspace, plan.run)
            if override is None:
                with live_guard(topology, target) as guard:
                    guard.insist(plan)
            if plan.changes or approval is not None:
                consume(approval, plan, journal, plan.run)
                seal(journal, strongbox)
            _lay_out(workspace.run(plan.run), plan, topology, target)
            update_stops(workspace.run(plan.run), plan, lambda _: stops)
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        if override is not None:
            consume(override, plan, journal, plan.run)
    if known is not None and known.outcome in (Outcome.DONE, Outcome.SUPERSEDED):
        return attached
    if known is None or stops == Stops():
        attached.go_on()
    else:
        attached.reattach(until, pause_before_irreversible, step=step)
    return attached


class Attached:
    """A viewer of one run. Losing it loses nothing: make another one."""

    def __init__(
        self, plan: Plan, topology: Topology, target: Target, runner: Sequence[str] = RUNNER
    ) -> None:
        self.plan = plan
        self.topology = topology
        self._runner = tuple(runner)
        self._workspace = Workspace.locate(target, plan.cluster)
        self._directory = self._workspace.run(plan.run)
        self.target = target
        if target.clients is not None:
            protect_this_process(self._workspace.journal)

    def standing(self) -> Standing:
        """Return a snapshot of the run: its state, steps, stop point and next step."""
        return Standing.read(self._workspace, self.plan)

    @property
    def paused(self) -> bool:
        """Whether no step is in flight and none will start until the run is continued."""
        return self.outcome is Outcome.HELD and self.standing().paused

    @property
    def next_step(self) -> Step | None:
        """The first unfinished step in plan order; None once the run is closed."""
        return self.standing().next_step

    @property
    def next_steps(self) -> tuple[Step, ...]:
        """What `step` runs: the next step, or a whole time-critical sequence."""
        return next_steps(self.plan, self.results())

    @property
    def started(self) -> bool:
        """Whether the plan has been approved and its run is in the journal."""
        with self._journal() as journal:
            return journal.run(self.plan.run) is not None

    @property
    def in_process(self) -> bool:
        """Whether the run uses the user's clients in a thread instead of a detached runner."""
        return self._directory.in_process.exists()

    @property
    def pause_before_irreversible(self) -> bool:
        """Whether the run pauses before each irreversible step. Changing it never ends a pause."""
        return Stops.load(self._directory, self.plan).before_irreversible

    @pause_before_irreversible.setter
    def pause_before_irreversible(self, enabled: bool) -> None:
        self._check_clients()
        if not enabled and self.standing().pause_reason == "irreversible":
            self.hold()
        update_stops(self._directory, self.plan, lambda stops: replace(stops, before_irreversible=enabled))

    @property
    def alive(self) -> bool:
        """Whether a runner is at work on this cluster now."""
        return runner_alive(self._workspace)

    @property
    def runner_pid(self) -> int | None:
        """The process that carries the run, as it wrote it down; None before there was one, or in-process."""
        try:
            return int(self._directory.pid.read_text())
        except (OSError, ValueError):
            return None

    @property
    def outcome(self) -> Outcome:
        with self._journal() as journal:
            run = journal.run(self.plan.run)
        return run.outcome if run else Outcome.PENDING

    @property
    def text(self) -> str:
        """Why the run stands as it does, where it is not done."""
        with self._journal() as journal:
            run = journal.run(self.plan.run)
        return run.text if run else ""

    def step(self) -> None:
        """Start `next_steps` and pause afterwards. Calling it again while they are running adds nothing."""
        steps = self.next_steps
        self._advance(steps[-1].id if steps else None, single=True)

    def run_to(self, step_id: str) -> None:
        """Start the steps up to and including this one, in plan order, and pause afterwards.

        Raises
        ------
        InputError
            The step is unknown or inside a time-critical sequence.
        """
        check_stop(self.plan, str(step_id), where="run_to")
        self._advance(step_id)

    def resume(self) -> None:
        """Remove the stop point and start the remaining steps; `pause_before_irreversible` still applies."""
        self._advance(None)

    def reattach(
        self, until: str | None = None, pause_before_irreversible: bool = False, *, step: bool = False
    ) -> None:
        """Restart a stopped run up to its stop point, or this call's if earlier. Only a new `until` ends a pause."""
        check_stop(self.plan, until)
        now = self.standing()
        if pause_before_irreversible:
            self.pause_before_irreversible = True
        if until is not None and until not in now.stops.requested:
            self._advance(until)
            update_stops(self._directory, self.plan, lambda s: replace(s, requested=(*s.requested, until)))
        elif now.open and not (now.held or now.paused):
            limit = steps[-1].id if step and (steps := self.next_steps) else until
            wanted = Stops(limit).allowed(self.plan, now.settled)
            allowed = now.stops.allowed(self.plan, now.settled)
            self._check_clients()
            require_clients(self.plan, self.target, allowed & wanted)
            if allowed - wanted and not self._working():
                update_stops(self._directory, self.plan, lambda s: replace(s, until=limit))
            self._carry()

    def _advance(self, until: str | None, *, single: bool = False) -> None:
        now = self.standing()
        if now.outcome is Outcome.DONE:
            return
        if now.outcome is Outcome.SUPERSEDED:
            raise NotApproved(
                f"run {self.plan.run} was superseded ({now.text}): create and approve a new plan"
            )
        if not self.started:
            raise NotApproved(f"the plan has not been applied: approve it with `{phrase(self.plan)}`")
        with self._journal() as journal:
            verify(journal, Strongbox.of(self._workspace))
        self._check_clients()
        steps = Stops(until).allowed(self.plan, now.settled)
        require_clients(self.plan, self.target, steps)
        if now.paused and self.target.clients and not RunnerThread.running(self._directory, self.target):
            self.end()  # the waiting runner has other credentials than the ones bound now
        # Continuing confirms only the step that the run has stopped in front of.
        confirmed: set[str] = set()
        if now.next_step and (now.paused or (single and not now.alive)):
            confirmed = {now.next_step.id} & now.stops.unconfirmed(self.plan) & steps
        update_stops(
            self._directory,
            self.plan,
            lambda stops: replace(stops, until=until, confirmed=(*stops.confirmed, *confirmed)),
        )
        self.go_on()

    def go_on(self) -> None:
        """Clear the hold flag and start a runner unless one is active. The stop point is kept."""
        self._check_clients()
        with self._journal() as journal:
            journal.hold(False)
            run = journal.run(self.plan.run)
        if run is None or run.outcome is not Outcome.DONE:
            self._carry()

    def _check_clients(self) -> None:
        if self.in_process and self.target.clients is None:
            raise ClientsRequired(self.plan.run)

    def _carry(self) -> None:
        """Starts a runner unless one is at work; one that hangs is not."""
        self._check_clients()
        deadline = time.monotonic() + START_S
        # A runner that has just recorded a failure still holds the lease, but will start nothing more.
        while self._failed() and self.alive and time.monotonic() < deadline:
            time.sleep(POLL_S / 5)
        if self.alive:
            return
        self.plan.check_executable()
        runner = self._start_process() if self.target.clients is None else self._start_thread()
        while not self._working() and runner.is_alive() and time.monotonic() < deadline:
            time.sleep(POLL_S / 5)

    def _working(self) -> bool:
        return self.alive and not self._failed()

    def _failed(self) -> bool:
        outcome = self.outcome
        return outcome.final and outcome not in (Outcome.DONE, Outcome.SUPERSEDED)

    def _start_thread(self) -> threading.Thread:
        mark_in_process(self._directory)
        thread = RunnerThread(self._directory, self.target)
        thread.start()
        return thread

    def _start_process(self) -> threading.Thread:
        """Start a detached runner and return a thread that lives as long as it does."""
        with self._directory.log.open("ab") as log:
            process = subprocess.Popen(
                [*self._runner, str(self._directory.path)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env=dict(os.environ),
            )
        # Reaped when it ends, whether or not this viewer is still looked at by then.
        reaper = threading.Thread(target=process.wait, name="reap-runner", daemon=True)
        reaper.start()
        return reaper

    def hold(self) -> None:
        """Start no more steps; those in flight finish, as does a time-critical sequence. The flag is durable."""
        with self._journal() as journal:
            journal.hold(True, by=getpass.getuser())

    def pause(self) -> None:
        """`hold` the run if it is open: the flag is per cluster and must not pause another run."""
        if self.started and self.outcome not in (Outcome.DONE, Outcome.SUPERSEDED):
            self.hold()

    def end(self) -> bool:
        """Ends the runner in order: what it waits for is given up, what it does is done. The run can be gone on with.

        Returns
        -------
        bool
            Whether none is at work now.
        """
        deadline = time.monotonic() + START_S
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
    ) -> Iterator[Progress]:
        """Yield the run's events from row `after` on, until it ends, reaches a stop point or has no runner.

        A runner that hangs is replaced once, when its lease has run out.

        Parameters
        ----------
        stop_on_hold
            Also return when the run is paused by the hold flag, instead of waiting for its release.
        timeout_s
            Raise `TimeoutError` after this many seconds. The run is not affected.
        """
        replaced = False
        started = time.monotonic()
        while True:
            # The order matters: who looks for the end first misses no row written before it, and a lease that runs out
            # after this look is seen at the next one.
            over = not self.alive
            if over and not replaced and runner_hangs(self._workspace) and not self.outcome.final:
                replaced = True
                self._carry()
                continue
            over = over or self._at_rest(stop_on_hold)
            records = self.records(after)
            for record in records:
                after = record.seq
                yield Progress.of(record)
            if over and not records:
                return
            if not over and timeout_s is not None and time.monotonic() - started >= timeout_s:
                raise TimeoutError(f"run {self.plan.run} is still running after {timeout_s:g} s")
            if not records:
                time.sleep(POLL_S)

    def _at_rest(self, stop_on_hold: bool) -> bool:
        """Return whether nothing more will happen in this run although the cluster has a runner."""
        with self._journal() as journal:
            runs = journal.runs()
            held = journal.held
        closed = {run.run for run in runs if run.outcome in (Outcome.DONE, Outcome.SUPERSEDED)}
        if self.plan.run in closed:
            return len(closed) < len(runs)  # the runner belongs to another run
        return (stop_on_hold or not held) and self.paused

    def wait(self) -> Outcome:
        """Wait until the run ends or reaches a stop point (held). A run whose runner died counts as failed."""
        for _ in self.follow():
            pass
        outcome = self.outcome
        return outcome if outcome.final or self.paused else Outcome.FAILED

    def records(self, after: int = 0) -> list[Record]:
        """Gives the journal rows of the run."""
        with self._journal() as journal:
            return journal.records(self.plan.run, after=after)

    def steps(self) -> dict[str, str]:
        """Gives where each step stands: waiting, working, done, adopted, failed, needs-you, refused."""
        return stands(self.plan, self.records())

    def results(self) -> dict[str, dict[str, object]]:
        """Gives the durable results of the steps so far."""
        with self._journal() as journal:
            return {step: dict(data) for step, data in journal.settled(self.plan.run).items()}

    def timeline(self) -> Timeline:
        """Gives what was executed so far, as a history."""
        return executed(self.plan, self.topology, self.records())

    def _journal(self) -> Journal:
        if self._workspace.journal.exists():
            # From now on, a deleted directory is an error and must not read as a new cluster.
            self._workspace = Workspace(self._workspace.directory)
        return self._workspace.open_journal()


def open_runs(target: Target, cluster: str) -> list[str]:
    """Gives the runs of a cluster that were begun and are not finished, oldest first."""
    path = Workspace(target.cluster_directory(cluster)).journal
    if not path.exists():
        return []
    closed = (Outcome.DONE, Outcome.SUPERSEDED)
    with Journal(path) as journal:
        return [run.run for run in journal.runs() if run.outcome not in closed]


def begun(target: Target, cluster: str, wanted: Callable[[Plan], bool]) -> Plan | None:
    """Gives the plan of the last begun, unfinished run whose plan is wanted; None where there is none."""
    for run in reversed(open_runs(target, cluster)):
        plan = Plan.load(Workspace(target.cluster_directory(cluster)).run(run).plan)
        if plan.executable and wanted(plan):
            return plan
    return None


def attach(target: Target, cluster: str, run: str, *, runner: Sequence[str] = RUNNER) -> Attached:
    """Attaches to a run by its name, from the plan and the topology saved with it."""
    from meshlab.model.spec import load

    directory = Workspace(target.cluster_directory(cluster)).run(run)
    return Attached(Plan.load(directory.plan), load(directory.topology), target, runner)


def abandon(target: Target, cluster: str, run: str) -> None:
    """Closes an unfinished run for good. What it did stays; the next plan finds and adopts it.

    Raises
    ------
    Busy
        Its runner is at work.
    """
    workspace = Workspace(target.cluster_directory(cluster))
    if runner_alive(workspace):
        raise Busy(f"run {run} is still active; stop it first with `meshlab pause SPEC --stop`")
    with Journal(workspace.journal) as journal:
        journal.supersede(run, "abandoned by the operator")


def _check_no_other(journal: Journal, workspace: Workspace, own: str) -> None:
    for run in journal.runs():
        if run.run == own or run.outcome in (Outcome.DONE, Outcome.SUPERSEDED):
            continue
        if runner_alive(workspace):
            if run.outcome is Outcome.HELD:
                raise RunStillOpen(
                    f"run {run.run} is paused and holds this cluster's lease: resume it, or stop it with `meshlab pause"
                    " SPEC --stop` (in Python, apply the new plan with replace=True)"
                )
            raise RunStillOpen(
                f"run {run.run} is active on this cluster: wait, or stop it with `meshlab pause SPEC --stop`"
            )
        # Nobody carries it any more, and a person has approved another plan: that plan finds what it left.
        journal.supersede(run.run, "another plan was approved")


def _lay_out(directory: RunDirectory, plan: Plan, topology: Topology, target: Target) -> None:
    """Writes what a runner needs, whole or not at all, for good; another command may do the same in this moment."""
    from meshlab.model.spec import dump

    scratch = RunDirectory(directory.path.with_name(f".{plan.run}.{secrets.token_hex(4)}"))
    make_folder(scratch.path)
    plan.save(scratch.plan)
    scratch.topology.write_text(dump(topology))
    if target.clients is None:
        target.save(scratch.target)
    else:
        mark_in_process(scratch)
    for written in (*scratch.path.iterdir(), scratch.path):
        sync(written)
    try:
        scratch.path.rename(directory.path)
    except OSError:
        if not directory.plan.exists():
            raise
        shutil.rmtree(scratch.path)
    sync(directory.path.parent)
