"""Enforce the application guard during a run.

The check happens just before the step that takes a node down, and again if that step is retried or resumed. An earlier
result is never reused, because the run may have been paused since.

A check returns `Found` if the step may go ahead, and `Absent`, with the reason, if it must wait. An objection is a
reason not to take a node down. A step's baseline is an earlier step that has recorded the Ready workloads.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.model import InputError, Topology
from meshlab.provision.plan.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.applications import RunningApplications, unbind_unready_pods
from meshlab.provision.protection.health import run_health_checks
from meshlab.provision.protection.observation import Observer
from meshlab.provision.protection.rule import Objection, find_objections
from meshlab.provision.protection.running_chains import (
    find_unconfirmed_spares,
    find_unselected_spares,
    with_chain_services,
)
from meshlab.provision.protection.scope import GuardedStep, find_guarded_steps
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.chains.head_watch import FreshBlocks
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.baseline import GUARD_KINDS, get_boot_id
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import find_node, read_kinds
from meshlab.provision.systems.results import ReadinessResult

ALLOW_LABEL = "meshlab/allow-disruption"
"""A Node label that turns the guard off for that node until it reboots. Its value is the start of the boot ID."""
_MAX_LISTED_OBJECTIONS = 5


class ApplicationGate:
    """Delay or stop a step that would take a node from applications that cannot spare it."""

    def __init__(self, plan: Plan, topology: Topology, observer: Observer) -> None:
        self._plan = plan
        self._topology = topology
        self._observer = observer
        self._guarded_steps = find_guarded_steps(plan)

    @contextmanager
    def admit(
        self,
        step: Step,
        context: OperationContext,
        enter_quorum_gate: Callable[[], AbstractContextManager[None]],
    ) -> Iterator[None]:
        """Enter the block once both guards admit the step, without a wait between their checks.

        Raises
        ------
        StepFailed
            The applications did not recover in time, or waiting cannot help.
        """
        guarded = self._guarded_steps.get(step.id)
        fresh_blocks = FreshBlocks(context)
        while True:
            with enter_quorum_gate():
                if guarded is None or isinstance(self._check(guarded, context, fresh_blocks), Found):
                    with self._observer.track(step):
                        yield
                    return
            timeout_s = context.target.timeouts.replicas_healthy
            context.wait_until(lambda: self._check(guarded, context, fresh_blocks), timeout_s, step.title)

    def _check(self, guarded: GuardedStep, context: OperationContext, fresh_blocks: FreshBlocks) -> Probe:
        if context.get_result(guarded.baseline).read_as(ReadinessResult).baseline == {}:
            context.report_progress("applications not checked: the Kubernetes API is unreachable")
            return Found()
        try:
            return self._check_cluster(guarded, context, fresh_blocks)
        except StepFailed as error:
            if error.reaction != "retry":
                raise
            return Absent(str(error))

    def _check_cluster(
        self, guarded: GuardedStep, context: OperationContext, fresh_blocks: FreshBlocks
    ) -> Probe:
        action = "checking the applications"
        snapshot = with_chain_services(context, read_kinds(context, action, *GUARD_KINDS))
        self._observer.begin(snapshot)
        nodes = self._select_nodes(guarded, snapshot, context)
        if not nodes:
            return Found()
        hint = _format_label_hint(nodes)
        # The drain itself degrades storage replicas, so a drain that has begun cannot wait for them.
        is_draining = (
            guarded.action != "reboot" and len(nodes) == 1 and self._has_begun(guarded.step, context)
        )
        health: dict[str, list[Objection]] = {}
        if not is_draining:
            with translate_kubernetes_errors(action):
                health = run_health_checks(context.connections.kubernetes, self._topology, snapshot)
        try:
            objections = self._simulate(snapshot, nodes, guarded, is_draining, fresh_blocks)
        except InputError as error:
            raise StepFailed(f"{action}: {error}. To go ahead unchecked, {hint}", "needs-you") from None
        if lasting := [objection for objection in objections if objection.lasting]:
            raise StepFailed(
                f"{guarded.step.title}: this would interrupt {_format_objections(lasting)}. Spread the replicas over"
                f" other nodes and resume. To accept the interruption, first {hint}",
                "needs-you",
            )
        objections += [objection for found in health.values() for objection in found]
        if objections:
            return Absent(f"waiting for {_format_objections(objections)}. To go ahead regardless, {hint}")
        if health:
            context.report_progress(f"health checks passed: {', '.join(health)}")
        return Found()

    def _select_nodes(
        self, guarded: GuardedStep, snapshot: Snapshot, context: OperationContext
    ) -> dict[str, Record]:
        """Return the Nodes to check, by machine. One that is already down has nothing to lose."""
        nodes = {}
        for name in guarded.machines:
            # A worker can be retired after the spec has dropped it.
            address = self._topology.machine(name).address if name in self._topology else ""
            node = find_node(snapshot, name, address)
            if node is None or node.health.state == "down":
                continue
            if node.labels.get(ALLOW_LABEL) == _get_label_value(node):
                context.report_progress(f"applications not checked: {node.name} has the label {ALLOW_LABEL}")
            else:
                nodes[name] = node
        return nodes

    def _simulate(
        self,
        snapshot: Snapshot,
        nodes: dict[str, Record],
        guarded: GuardedStep,
        is_draining: bool,
        fresh_blocks: FreshBlocks,
    ) -> list[Objection]:
        draining_node = next(iter(nodes.values())).name if is_draining else ""
        earlier_steps = (self._plan[step_id] for step_id in self._plan.ancestors(guarded.step.id))
        retired = [
            step.declaration.machine
            for step in earlier_steps
            if step.declaration.disruption.node_action == "delete"
        ]
        running = RunningApplications.from_snapshot(
            self._topology, unbind_unready_pods(snapshot, draining_node), retired
        )
        by_subject: dict[str, Objection] = {}
        for machine in nodes:
            for objection in find_objections(
                running.topology, machine, guarded.action, paces_replicas=not guarded.step.until
            ):
                by_subject.setdefault(objection.subject, objection)
        for name, pods in find_unselected_spares(running.topology, snapshot, nodes).items():
            # The rule has counted these pods as not Ready, which kubectl does not show.
            if name in by_subject:
                reason = f"its Service does not select {join_names(pods)}; stop this run, and apply the spec"
                by_subject[name] = Objection(name, reason)
        for name, spares in find_unconfirmed_spares(running.topology, snapshot, nodes, fresh_blocks).items():
            by_subject.setdefault(name, Objection(name, f"no new block yet from {join_names(spares)}"))
        return list(by_subject.values())

    def _has_begun(self, step: Step, context: OperationContext) -> bool:
        records = context.journal.records(self._plan.run) if context.journal else []
        return any(record.step == step.id and record.kind is RecordKind.INTENT for record in records)


def _get_label_value(node: Record) -> str:
    return get_boot_id(node)[:8]


def _format_label_hint(nodes: dict[str, Record]) -> str:
    node = next(iter(nodes.values()))
    command = f"run `kubectl label node {node.name} {ALLOW_LABEL}={_get_label_value(node)} --overwrite`"
    if len(nodes) == 1:
        return command
    return f"{command}, and likewise for each node that this message names next"


def _format_objections(objections: list[Objection]) -> str:
    return join_truncated(map(str, objections), _MAX_LISTED_OBJECTIONS)
