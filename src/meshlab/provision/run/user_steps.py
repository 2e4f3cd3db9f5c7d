"""The steps that meshlab leaves to the user after a run. A plan and a finished run each print them once, at the end."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.model.constraints import parse_taint
from meshlab.model.worker_replacement import APPLY
from meshlab.provision.edit_limits import describe_partial_edits, list_replicas_on_new_disks
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import SpecEdits, find_spec_edits
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.systems.talos.manifest_sync import format_sync_command, needs_manifest_sync
from meshlab.provision.systems.talos.node_metadata import select_taints
from meshlab.provision.systems.verify import get_report, list_checks

_SYNC_REASON = "Talos does not update existing Kubernetes objects, so sync its manifests"


@dataclass(frozen=True)
class UserStep:
    """A command that the user must run, and why."""

    command: str
    reason: str


def list_user_steps(
    plan: Plan,
    topology: Topology,
    spec_edits: SpecEdits,
    results: Mapping[str, Result] | None = None,
) -> list[UserStep]:
    """Return each command once: those that the plan foresees, and those that the checks in a run's `results` await."""
    steps = []
    if plan.purpose == "bring-up" and needs_manifest_sync(plan, topology):
        steps.append(UserStep(format_sync_command(topology, plan.mode), _SYNC_REASON))
    for check in list_checks(get_report(results or {})):
        if "command" in check:
            steps.append(UserStep(check["command"], check["measured"]))
    for name in plan.dropped_workers:
        reason = f"the spec no longer has {name}, but the cluster does; this drains and wipes it"
        steps.append(UserStep(f"{APPLY} --retire {name}", reason))
    if spec_edits.applied_machines is not None:
        steps += _iter_taint_steps(spec_edits.applied_machines, topology)
        steps += _iter_resync_steps(spec_edits.applied_machines, topology)
    reasons: dict[str, list[str]] = {}
    for step in steps:
        reasons.setdefault(step.command, []).append(step.reason)
    return [UserStep(command, "; ".join(texts)) for command, texts in reasons.items()]


def list_steps_after_run(run: RunHandle) -> list[UserStep]:
    """Return the steps that a run has left to the user; none until it is done."""
    if run.read_status().state != "done":
        return []
    spec_edits = find_spec_edits(run.plan, run.topology, run.target)
    return list_user_steps(run.plan, run.topology, spec_edits, run.results())


def format_user_steps(steps: Sequence[UserStep]) -> list[str]:
    """Return one line for each step."""
    return [f"Left for you after the run: `{step.command}` ({step.reason})" for step in steps]


def format_edit_notices(topology: Topology, spec_edits: SpecEdits) -> list[str]:
    """Return the warnings about edits that a plan applies only in part."""
    applied = spec_edits.applied_machines
    return [f"warning: {text}" for text in describe_partial_edits(applied, topology)] if applied else []


def _iter_resync_steps(applied: Topology, topology: Topology) -> Iterator[UserStep]:
    for replica in list_replicas_on_new_disks(applied, topology):
        yield UserStep(
            f"{APPLY} --resync {replica.workload.name}@{replica.machine}",
            f"the spec has another data disk for {replica.machine}; to swap it, this erases the replica's data."
            " Skip it if the edit only corrects the spec",
        )


def _iter_taint_steps(applied: Topology, topology: Topology) -> Iterator[UserStep]:
    """Talos has only a worker's kubelet credentials, with which Kubernetes lets it change no taint of its Node."""
    running = {worker.name: worker for worker in applied.workers}
    for worker in topology.workers:
        if worker.name not in running:
            continue
        old = select_taints(running[worker.name], applied)
        new = select_taints(worker, topology)
        kept = set(map(_identify_taint, new))
        additions = [taint for taint in new if taint not in old]
        removals = [f"{name}-" for name in map(_identify_taint, old) if name not in kept]
        if not additions and not removals:
            continue
        words = ["kubectl", "taint", "nodes", worker.name, *additions, *removals]
        if additions:
            words.append("--overwrite")
        yield UserStep(shlex.join(words), "a running worker cannot change its own taints")


def _identify_taint(taint: str) -> str:
    """Return ``KEY:EFFECT``, by which kubectl finds a taint."""
    key, _, effect = parse_taint(taint)
    return f"{key}:{effect}"
