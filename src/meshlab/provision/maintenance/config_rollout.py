"""Order the Talos config changes of a bring-up (any ``meshlab apply``), so that running machines change one at a time.

The plan is first compared with the cluster. `find_rollout` then collects each machine's differences, the "edits", and
`add_rollout` chains one "turn" per machine into a new plan: record the workloads, drain, apply the config, and wait for
the recovery. In direct mode meshlab calls Talos itself. In Omni mode a turn writes one machine's patches to Omni, and
the sync of the whole cluster template, `_OMNI_STEP`, follows the turns. A chain replica is a blockchain node's pod.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.model import Machine, State
from meshlab.model.components.settings import ETCD_METRICS_FLAGS
from meshlab.provision.compare import is_wait_step
from meshlab.provision.maintenance.rejoin_waits import (
    add_drain_step,
    add_machine_wait,
    add_recovery_waits,
    add_uncordon_step,
    add_workload_baseline,
    explain_skipped_drain,
    has_chain_replica,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind
from meshlab.provision.systems.aws.instances import InstanceType
from meshlab.provision.systems.chains.removal import find_releases
from meshlab.provision.systems.chains.rollout import stops_serving_replica
from meshlab.provision.systems.chains.services import exposes_chain
from meshlab.provision.systems.kubernetes.draining import DrainNode
from meshlab.provision.systems.kubernetes.readiness import WorkloadsRecovered
from meshlab.provision.systems.kubernetes.restarts import ComponentsRestarted
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.interruptions import needs_turn
from meshlab.provision.systems.omni.reconfiguring import ReconfigureMachine
from meshlab.provision.systems.talos.config_drift import applies_in_place, changes_network, needs_boot_test
from meshlab.provision.systems.talos.configuration import (
    ApplyConfiguration,
)
from meshlab.provision.systems.talos.versions import describe_implicit_upgrades
from meshlab.provision.systems.talos.volume_changes import list_impossible
from meshlab.provision.systems.verify import VERIFY_STEP_ID

RESTART_DURATION = StepDuration(60.0, 0.4, 4.0)
OMNI_TURN_DURATION = StepDuration(90.0, 0.6, 5.0)
_RESTART_EFFECTS = (SettingEffect.RESTARTS, SettingEffect.RESTARTS_KUBELET, SettingEffect.UNKNOWN)
_SATISFIED = (Action.UNCHANGED, Action.ADOPT)
_RECOVERY_REASON = "runs if the config change has made it necessary"
_OMNI_STEP = "omni/cluster"
_OMNI_CREDENTIAL_STEPS = ("omni/talosconfig", "omni/kubeconfig")
_NO_TRIAL_CAUTION = (
    "Omni has no try mode, so a machine that loses its network must be repaired at its console"
)
_UNCHECKED_CAUTION = "config changes that can interrupt running machines are left for the next `apply`"


@dataclass(frozen=True)
class Rollout:
    """The differences of each running machine, by name, and whether all nodes are Ready.

    If some are not, the change may be their repair. The machines then take turns without waiting for workloads, and
    a worker is rebooted only to test a change before it reaches others.
    """

    edits: Mapping[str, Sequence[FieldDiff]]
    healthy: bool
    installations: frozenset[str] = frozenset()
    """The config steps of the machines that are not configured yet."""
    unchecked: frozenset[str] = frozenset()
    """The config steps whose differences are unknown, and which therefore have no turn."""


def find_rollout(plan: Plan) -> Rollout | None:
    """Return the rollout that a compared bring-up needs; None if no config changes or the plan has one.

    Raises
    ------
    CannotPlan
        The edits would upgrade or wipe running machines, or a machine could not boot or mount a volume with its
        new config.
    """
    all_edits = [edit for edits in plan.edits.values() for edit in edits]
    if problems := (*describe_implicit_upgrades(all_edits), *list_impossible(all_edits)):
        others = f" ({len(problems) - 1} more; `meshlab drift` lists them)" if len(problems) > 1 else ""
        raise CannotPlan(f"{problems[0]}{others}")
    if _has_rollout(plan):
        return None
    healthy = plan.actions.get("kubernetes/nodes") in _SATISFIED
    return _find_omni_rollout(plan, healthy) if plan.mode == "omni" else _find_direct_rollout(plan, healthy)


def _has_rollout(plan: Plan) -> bool:
    """Return whether `add_rollout` has already been applied to a plan."""
    for step in plan:
        if _is_turn(step):
            return True
        if step.runs(ApplyConfiguration, SyncOmniCluster):
            operation = step.read_operation()
            if isinstance(operation, ApplyConfiguration | SyncOmniCluster) and operation.unchecked:
                return True
    return False


def _is_turn(step: Step) -> bool:
    """Return whether a step changes one running machine as part of a rollout."""
    if step.runs(ApplyConfiguration):
        operation = step.read_operation()
        return isinstance(operation, ApplyConfiguration) and operation.may_reboot is not None
    return step.runs(ReconfigureMachine, InstanceType)


def _find_direct_rollout(plan: Plan, healthy: bool) -> Rollout | None:
    steps = [step for step in plan if step.runs(ApplyConfiguration)]
    edits = {step.declaration.machine: plan.edits[step.id] for step in steps if step.id in plan.edits}
    installations = frozenset(step.id for step in steps if plan.actions.get(step.id) is Action.CREATE)
    unreachable = {step.id for step in plan.unreachable_steps}
    unchecked = set()
    for step in steps:
        has_patches = any(node.patches for node in step.declaration.config.nodes)
        may_differ = step.id in unreachable and (edits or has_patches)
        if may_differ or (step.id in installations and edits):
            unchecked.add(step.id)
    if not (edits or unchecked):
        return None
    return Rollout(edits, healthy, installations, frozenset(unchecked))


def _find_omni_rollout(plan: Plan, healthy: bool) -> Rollout | None:
    if _OMNI_STEP in plan.unlooked or plan.actions.get(_OMNI_STEP) is Action.UNREACHABLE:
        return Rollout({}, healthy, unchecked=frozenset({_OMNI_STEP}))
    edits: dict[str, list[FieldDiff]] = {}
    for edit in plan.edits.get(_OMNI_STEP, ()):
        for name in edit.machines:
            edits.setdefault(name, []).append(edit)
    # The sync itself makes a harmless change to a single machine.
    needs_turns = len(edits) > 1 or any(map(needs_turn, edits.values()))
    return Rollout(edits, healthy) if needs_turns else None


def add_rollout(
    builder: PlanBuilder, observed: ObservedState, rollout: Rollout | None, drain: bool | None = None
) -> None:
    """Chain the config steps of the changed machines, control plane first, with waits for their recovery.

    A node that a failed rollout has left cordoned is uncordoned, also if no config changes.
    """
    if rollout and rollout.edits:
        _add_turns(builder, observed, rollout, drain)
    _hold_until_released(builder, rollout)
    if rollout:
        for step_id in rollout.unchecked & builder.completed_steps:
            caution = _UNCHECKED_CAUTION if step_id == _OMNI_STEP else ""
            _mark_step(builder, step_id, caution=caution, unchecked=True)
    _add_missing_uncordons(builder, observed)


def _add_missing_uncordons(builder: PlanBuilder, observed: ObservedState) -> None:
    """Uncordon the nodes that an earlier bring-up drained and did not uncordon, unless this plan drains them again."""
    cordoned = set()
    # The journal's records: this collects every step that was begun, without the drains that were undone.
    for record in observed.context.ownership.current_rows:
        if record.run.startswith("bring-up") and record.kind is RecordKind.INTENT:
            cordoned.add(record.step)
        elif step_ids.UNCORDON.matches(record.step) and record.kind in COMPLETION_KINDS:
            cordoned.discard(step_ids.DRAIN.format(step_ids.UNCORDON.read_subject(record.step)))
    cordoned -= {step.id for step in builder.steps}
    for machine in builder.topology.machines:
        if step_ids.DRAIN.format(machine.name) in cordoned:
            configured = _OMNI_STEP if builder.mode == "omni" else _get_config_step(builder, machine)
            add_uncordon_step(builder, machine, configured)


def _hold_until_released(builder: PlanBuilder, rollout: Rollout | None) -> None:
    """Keep a machine's config, and so its volumes, until the chain replica that leaves it is gone."""
    releases = find_releases(builder)
    machines = [machine for machine in builder.topology.machines if machine.name in releases]
    if not machines or rollout is None:
        return
    for machine in machines:
        step_id = _get_config_step(builder, machine)
        if builder.mode == "omni" and rollout.unchecked:
            _add_omni_turn(builder, machine)
            title = f"Reconfigure {machine.name} without its chain replica"
            _update_step(builder, step_id, [_OMNI_STEP], title=title, may_reboot=False, caution="")
        _add_needs(builder, [step_id], [releases[machine.name]])
    _mark_step(builder, _OMNI_STEP, held=[machine.name for machine in machines])


def _add_needs(builder: PlanBuilder, dependents: Collection[str], needs: Sequence[str]) -> None:
    builder.steps = [_with_needs(step, needs) if step.id in dependents else step for step in builder.steps]


def _with_needs(step: Step, needs: Sequence[str]) -> Step:
    return replace(step, needs=tuple(dict.fromkeys((*step.needs, *needs))))


def _mark_step(builder: PlanBuilder, step_id: str, *, caution: str = "", **fields: Any) -> None:
    """Set fields of a step's operation, if the plan has that step."""
    for index, step in enumerate(builder.steps):
        if step.id == step_id:
            marked = step.with_operation(replace(step.read_operation(), **fields))
            builder.steps[index] = replace(marked, caution=caution or step.caution)


def _get_config_step(builder: PlanBuilder, machine: Machine) -> str:
    pattern = step_ids.OMNI_CONFIG if builder.mode == "omni" else step_ids.TALOS_CONFIG
    return pattern.format(machine.name)


def _add_omni_turn(builder: PlanBuilder, machine: Machine) -> str:
    cluster_step = next(step for step in builder.steps if step.id == _OMNI_STEP)
    return builder.add(
        _get_config_step(builder, machine),
        ReconfigureMachine.for_machine(SyncOmniCluster.from_step(cluster_step), machine),
        title=f"Confirm the config of {machine.name}",
        why="An earlier run changed its patches in Omni, and stopped before the machine had accepted them.",
        duration=OMNI_TURN_DURATION,
        needs=cluster_step.reads,
        reads=cluster_step.reads,
        natural_key=f"the config patches of {machine.name} in Omni",
        effects=(Effect(machine.name, during=State.BOOTING),),
    )


def select_reboots(machines: Sequence[Machine], rollout: Rollout, can_stage: bool) -> set[str]:
    """Return the machines that need a reboot, and the first to get each setting that only a boot can test.

    `can_stage` means that a config can be stored for the next boot. The flags for etcd's metrics never count as
    tested: they cannot wait for a later boot, because the alerts expect every member.
    """
    selected = set()
    tested: set[str] = set()
    for machine in machines:
        edits = rollout.edits[machine.name]
        paths = {edit.path for edit in edits if needs_boot_test(edit)}
        has_untested_setting = bool(paths - tested)
        if rollout.healthy or machine.role == "control-plane" or not can_stage:
            reboots = has_untested_setting or any(edit.reboots for edit in edits)
        else:  # A worker of an unhealthy cluster reboots only as a test for the machines after it.
            reboots = has_untested_setting and machine is not machines[-1]
        if reboots:
            selected.add(machine.name)
            tested |= {path for path in paths if path.rpartition(".")[2] not in ETCD_METRICS_FLAGS}
    return selected


def _add_turns(builder: PlanBuilder, observed: ObservedState, rollout: Rollout, drain: bool | None) -> None:
    topology = builder.topology
    machines = [node for node in (*topology.control_plane, *topology.workers) if node.name in rollout.edits]
    releases = find_releases(builder)  # By machine, the step after which its chain replica is gone.
    # A machine that a chain replica leaves goes last, because its turn follows the changes to the chains.
    machines.sort(key=lambda machine: machine.name in releases)
    is_direct = builder.mode == "direct"
    reboots = select_reboots(machines, rollout, can_stage=is_direct)
    interrupted = reboots | {name for name, edits in rollout.edits.items() if not applies_in_place(edits)}
    previous = _add_waits_for_earlier_turns(builder, observed, rollout)
    if not is_direct:  # The turns need credentials, which must therefore not wait for the sync.
        previous += _OMNI_CREDENTIAL_STEPS
        builder.steps = [
            replace(step, needs=("omni/account",)) if step.id in _OMNI_CREDENTIAL_STEPS else step
            for step in builder.steps
        ]
    # `previous` is what the next step waits for. `before_chains` omits the turns that follow changes to the chains.
    before_chains = previous
    for machine in machines:
        edits = rollout.edits[machine.name]
        if machine.name in releases:
            previous += (releases[machine.name],)
        may_reboot = machine.name in reboots
        caution = explain_skipped_drain(observed, machine, drain) if may_reboot else ""
        drained = may_reboot and not caution  # A caution here explains why the drain is skipped.
        may_disrupt_pods = machine.name in interrupted or has_chain_replica(builder, machine)
        awaits_workloads = drained or (rollout.healthy and may_disrupt_pods)
        if awaits_workloads or may_reboot:  # The application guard checks only steps that follow a baseline.
            previous = (add_workload_baseline(builder, [machine], *previous, repair=not awaits_workloads),)
        if drained:
            previous = (add_drain_step(builder, machine, *previous),)
        last_step = _get_config_step(builder, machine) if is_direct else _add_omni_turn(builder, machine)
        method = _describe_method(edits, may_reboot)
        if any(map(changes_network, edits)):
            if is_direct:
                method = f"in try mode, {method}"
            else:
                caution = "; ".join(filter(None, (caution, _NO_TRIAL_CAUTION)))
        title = f"Reconfigure {machine.name} {method}"
        _update_step(builder, last_step, previous, title=title, may_reboot=may_reboot, caution=caution)
        if any(edit.effect in _RESTART_EFFECTS for edit in edits):
            kubelet = not may_reboot and any("kubelet" in edit.path.lower() for edit in edits)
            last_step = _add_restart_wait(builder, machine, last_step, kubelet=kubelet)
        if awaits_workloads:
            last_step = add_recovery_waits(
                builder, machine, last_step, is_only_machine=len(interrupted) <= 1, drained=drained
            )
        elif rollout.healthy or may_reboot:
            last_step = add_machine_wait(
                builder, machine, last_step, is_only_machine=True, kubernetes=rollout.healthy
            )
        previous = (last_step,)
        if machine.name not in releases:
            before_chains = previous
    # The sync would write the patches of all machines. A healthy cluster also settles before the bring-up goes on.
    later_steps = (_OMNI_STEP, "talos/ready", "talos/mesh") if rollout.healthy else (_OMNI_STEP,)
    restarts = (step.id for step in builder.steps if stops_serving_replica(step))
    _add_needs(builder, {*later_steps, *restarts}, before_chains)
    _add_needs(builder, [step.id for step in builder.steps if exposes_chain(step)], before_chains)


def _add_waits_for_earlier_turns(
    builder: PlanBuilder, observed: ObservedState, rollout: Rollout
) -> tuple[str, ...]:
    """Wait for the machines that took their turn in a failed run, and have not been seen to recover.

    Their config no longer differs, so planning again would otherwise pass the same mistake on to the next machine.
    """
    records = [row for row in observed.context.ownership.current_rows if row.run.startswith("bring-up")]
    waits: tuple[str, ...] = ()
    for machine in builder.topology.machines:
        config_step = _get_config_step(builder, machine)
        if machine.name in rollout.edits or config_step in rollout.installations:
            continue
        if not _has_unfinished_turn(records, machine, config_step):
            continue
        confirmation = (_add_omni_turn(builder, machine),) if builder.mode == "omni" else ()
        restarted = _add_restart_wait(builder, machine, *confirmation, kubelet=True)
        waits += (add_machine_wait(builder, machine, restarted, is_only_machine=True, kubernetes=False),)
    return waits


def _has_unfinished_turn(records: Sequence[Record], machine: Machine, config_step: str) -> bool:
    """Return whether a running machine got a new config, and no later wait or verification saw it working."""
    proofs = (f"talos/components-{machine.name}", f"talos/ready-{machine.name}")
    # In direct mode, the same step also installs Talos.
    is_installed = step_ids.OMNI_CONFIG.matches(config_step)
    is_unfinished = False
    for record in records:
        if record.kind in COMPLETION_KINDS:
            if record.step == config_step:
                is_installed = True
            if record.step in (*proofs, VERIFY_STEP_ID):
                is_unfinished = False
        elif record.kind is RecordKind.INTENT and record.step in (config_step, *proofs):
            is_unfinished = is_installed
    return is_unfinished


def _add_restart_wait(builder: PlanBuilder, machine: Machine, *prerequisites: str, kubelet: bool) -> str:
    return builder.add(
        f"talos/components-{machine.name}",
        ComponentsRestarted(address=machine.address, restarts_kubelet=kubelet),
        title=f"Wait for the restarted components of {machine.name}",
        why="The old instances stay ready until the kubelet notices the change. If a new one fails, the rollout stops.",
        duration=RESTART_DURATION,
        needs=prerequisites,
        intent="check",
    )


def _describe_method(edits: Sequence[FieldDiff], may_reboot: bool) -> str:
    if may_reboot:
        purpose = "" if any(edit.reboots for edit in edits) else ", to test that it boots"
        return f"with a reboot{purpose}"
    return "for its next reboot" if any(map(needs_boot_test, edits)) else "without a reboot"


def _update_step(
    builder: PlanBuilder, step_id: str, needs: Sequence[str], *, title: str, may_reboot: bool, caution: str
) -> None:
    index, step = next((index, step) for index, step in enumerate(builder.steps) if step.id == step_id)
    builder.steps[index] = replace(
        step.with_operation(replace(step.read_operation(), may_reboot=may_reboot)),
        title=title,
        caution=caution,
        why="Its machine config differs from the spec and its patches. Running machines change one at a time.",
        preconditions=(),
        needs=tuple(dict.fromkeys((*step.needs, *needs))),
    )


def mark_recovery_steps(plan: Plan) -> Plan:
    """Mark the repairs after each change, such as unsealing Vault, as pending, and make verification wait for them.

    They are satisfied when the plan is made, and the runner would complete such steps ahead of their turn.
    """
    changed = [step.id for step in plan if _is_turn(step)]
    if not changed:
        return plan
    plan = _without_edits_of_turns(plan)
    recovery: set[str] = set()
    for wait in (step.id for step in plan if step.runs(WorkloadsRecovered)):
        # Only this turn counts. Between two turns there can be changes to workloads, which repair nothing.
        earlier = plan.ancestors(wait)
        if change := next((step_id for step_id in reversed(changed) if step_id in earlier), None):
            recovery |= plan.descendants(change) & earlier
    recovery |= {step.id for step in plan if step.runs(DrainNode)}
    repairs = [
        step.id
        for step in plan
        if step.id in recovery
        and not step.runs(ApplyConfiguration)
        and plan.actions.get(step.id) in _SATISFIED
        and not is_wait_step(step)
    ]
    # Verification's other dependencies are mostly satisfied too, so they do not hold it back.
    awaited = [*changed, *(step.id for step in plan if step.intent == "check" and step.id != VERIFY_STEP_ID)]
    return replace(
        plan,
        steps=tuple(_with_needs(step, awaited) if step.id == VERIFY_STEP_ID else step for step in plan),
        actions={**plan.actions, **dict.fromkeys(repairs, Action.CHANGE)},
        reasons={**plan.reasons, **dict.fromkeys(repairs, _RECOVERY_REASON)},
    )


def _without_edits_of_turns(plan: Plan) -> Plan:
    """Show each change to Omni's patches once. The sync follows the turns, and so finds theirs already made."""
    if _OMNI_STEP not in plan.edits:
        return plan
    edits = dict(plan.edits)
    in_turns = [edit for step in plan if step.runs(ReconfigureMachine) for edit in edits.get(step.id, ())]
    remaining = tuple(edit for edit in edits.pop(_OMNI_STEP) if edit not in in_turns)
    reasons = {**plan.reasons, _OMNI_STEP: Found(differs=remaining).reason}
    if remaining:
        return replace(plan, edits={**edits, _OMNI_STEP: remaining}, reasons=reasons)
    return replace(plan, edits=edits, reasons=reasons, actions={**plan.actions, _OMNI_STEP: Action.UNCHANGED})
