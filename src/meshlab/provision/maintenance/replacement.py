"""Refuse a bring-up that would replace a worker before it is retired, and say which machines a plan replaces.

Such a run cannot finish. Omni adds no machine while one of the cluster's is missing from its template or disconnected,
and in either mode the plan would treat a running worker at another address as new hardware.

A "bring-up" is any ``meshlab apply``. `Members` has the workers that the live cluster knows. To retire a worker is to
remove it from the cluster with ``--retire``. A chain replica is a blockchain node whose data is on that worker.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import join_names
from meshlab.live.target import Target
from meshlab.model import Machine, Topology
from meshlab.model.worker_replacement import APPLY, describe_replacement, list_replacement_commands
from meshlab.provision.compare import read_completed_steps
from meshlab.provision.maintenance.running_workers import (
    Members,
    find_applied_machine,
    is_in_spec,
    read_members,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.records import COMPLETION_KINDS, Record
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.talos.calls import query_version


def require_retired_predecessors(builder: PlanBuilder, observed: ObservedState) -> tuple[str, ...]:
    """Raise `CannotPlan`, with the commands that work, if a worker must be retired or booted before this plan.

    Return the workers that the spec has dropped, but that can be retired afterwards.
    """
    members = read_members(observed)
    if not members.is_complete:
        return ()
    problems = [*_describe_edited_workers(builder, observed, members)]
    problems = problems or [*_describe_blocking_workers(builder, observed, members)]
    problems = problems or [*_describe_missing_replacements(builder, observed, members)]
    if problems:
        raise CannotPlan("\n".join(problems))
    dropped = (member for member in members.workers if member.name not in builder.topology)
    return tuple(member.name for member in dropped if find_applied_machine(member, observed))


def _find_unreachable(observed: ObservedState, machines: Iterable[Machine]) -> list[str]:
    """Probe machines as ``--retire`` does, so that it accepts the suggested ``--lost``."""
    subset = Topology(observed.topology.name, tuple(machines))
    return list(observed.context.connections.find_unreachable_machines(subset))


def _describe_edited_workers(
    builder: PlanBuilder, observed: ObservedState, members: Members
) -> Iterator[str]:
    """Describe each worker that the spec has dropped, or has at another address."""
    specified = {machine.name: machine for machine in builder.topology.machines}
    addresses = {machine.address for machine in specified.values()}
    replica_hosts = {replica.machine for replica in get_deployed(builder).replicas}
    for member in members.workers:
        if is_in_spec(member, builder.topology):
            continue
        name = member.name
        edited = specified.get(name)  # None if the spec has dropped it.
        is_address_taken = not addresses.isdisjoint(member.addresses)
        applied = find_applied_machine(member, observed)  # As the spec of an earlier run had it.
        if applied is None:
            if member.is_in_omni and not is_address_taken:
                yield _describe_unknown_member(name, member.addresses)
            continue
        if edited and not members.has_address(edited.address) and not _find_unreachable(observed, [edited]):
            continue  # The worker already answers at its new address, and has not reported it yet.
        is_lost = bool(_find_unreachable(observed, [applied]))
        if edited:
            yield _describe_new_address(applied, edited, is_lost)
        elif member.is_in_omni or is_address_taken or (is_lost and name in replica_hosts):
            yield _describe_dropped_worker(name, is_lost, name in replica_hosts)


def _describe_unknown_member(name: str, addresses: Sequence[str]) -> str:
    retire, _ = list_replacement_commands([name], lost=False)
    return (
        f"Omni would wipe {name} ({', '.join(addresses) or 'no address'}), which neither the spec nor a stored run has"
        f" at that address. Describe it in the spec as it runs. To remove it, then run `{retire}`"
    )


def _describe_new_address(applied: Machine, edited: Machine, is_lost: bool) -> str:
    name = applied.name
    if is_lost:
        return (
            f"the spec has {name} at {edited.address}, but the cluster still has the {name} at {applied.address}, which"
            f" does not answer. If it is permanently lost, {describe_replacement([name], is_spec_edited=True)}"
        )
    retire, apply = list_replacement_commands([name], lost=False)
    return (
        f"{name} is running at {applied.address}, and a plan cannot move it to {edited.address}. To keep it as it is,"
        f" restore its `address`. To renumber or replace it, run `{retire}`, which drains and wipes it. Then boot it,"
        f" or its replacement, at {edited.address}, and run `{apply}`"
    )


def _describe_dropped_worker(name: str, is_lost: bool, has_replica: bool) -> str:
    problem = f"the spec no longer has {name}, but the cluster does"
    if is_lost:
        route = describe_replacement([name], is_spec_edited=True)
        return f"{problem}, and it does not answer. If it is permanently lost, {route}"
    retire, apply = list_replacement_commands([name], lost=False)
    text = f"{problem}. Run `{retire}`, which drains and wipes it, and then `{apply}`"
    if has_replica:
        text += (
            f". To move its chain replica first, keep {name} in the spec, but not in the chain, for one apply"
        )
    return text


def _describe_blocking_workers(
    builder: PlanBuilder, observed: ObservedState, members: Members
) -> Iterator[str]:
    """Describe the bare-metal workers that are down while other hardware is to join. A plan restarts EC2 instances."""
    names = {member.name for member in members.workers}
    joining = [machine.name for machine in builder.topology.workers if machine.name not in names]
    installed = [
        machine
        for machine in builder.topology.workers
        if machine.name in names and machine not in builder.cloud_machines
    ]
    swapped = [machine for machine in installed if machine.address in members.unassigned_addresses]
    if lost := _find_unreachable(observed, swapped):
        yield (
            f"another machine has the address of {join_names(lost)}, which the cluster still has, and which does not"
            f" answer. If it is permanently lost, {describe_replacement(lost)}"
        )
        return
    if builder.mode == "direct":  # Without Omni, a worker blocks only if a chain replica is to leave it.
        departing = get_deployed(builder).list_departing(builder.list_chain_workloads())
        installed = [item for item in installed if any(replica.machine == item.name for replica in departing)]
    if joining and (lost := _find_unreachable(observed, installed)):
        retire, apply = list_replacement_commands(lost)
        yield (
            f"{join_names(joining)} cannot be added until there is an answer from {join_names(lost)}. If the hardware"
            f" can return, start it and plan again. If it is permanently lost, run `{retire}`. Then delete"
            f" {join_names(lost)} from the spec, and run `{apply}`"
        )


def _describe_missing_replacements(
    builder: PlanBuilder, observed: ObservedState, members: Members
) -> Iterator[str]:
    """Describe each retired worker that is still in the spec without new hardware, while another is to join."""
    names = {member.name for member in members.workers}
    joining = [machine for machine in builder.topology.workers if machine.name not in names]
    if len(joining) < 2:
        return
    for machine in joining:
        if machine in builder.cloud_machines:
            continue
        if not is_retired(observed.context.ownership.current_rows, machine.name):
            continue
        if builder.mode == "omni":
            is_booted = machine.address in members.unassigned_addresses
        else:
            is_booted = bool(query_version(observed.context, machine.address, maintenance=True))
        if not is_booted:
            yield f"{machine.name} is missing. {'. '.join(explain_absence(observed, machine.name))}"


def explain_absence(observed: ObservedState, name: str) -> tuple[str, str]:
    """Return what a plan does about a machine of the spec that does not respond, and the remedy."""
    machine = observed.topology.machine(name)
    if is_retired(observed.context.ownership.current_rows, name):
        return (
            f"It was retired, and no new machine responds at {machine.address}",
            f"Delete {name} from the spec, or boot its replacement. Then run `{APPLY}`",
        )
    if machine.role == "worker":
        remedy = describe_replacement([name])
    else:
        remedy = f"boot a new server at {machine.address}, or terminate its instance, and run `{APPLY}`"
    return "It does not respond, and is kept", f"Power it on. If it is permanently lost, {remedy}"


def is_retired(rows: Sequence[Record], name: str) -> bool:
    """Return whether a machine's retirement has completed, and it has not joined again since."""
    retirement = f"kubernetes/node-{name}"
    steps = (retirement, step_ids.OMNI_JOIN.format(name), step_ids.TALOS_CONFIG.format(name))
    completed = (row.step for row in reversed(rows) if row.step in steps and row.kind in COMPLETION_KINDS)
    return next(completed, "") == retirement


def with_machine_cautions(plan: Plan, topology: Topology, target: Target) -> Plan:
    """Return a compared plan whose cautions say which machines it adds to a running cluster, or replaces."""
    with Workspace.locate(target, plan.cluster).open_journal() as journal:
        completed = read_completed_steps(journal)
        # The approval of a started run is bound to its present text.
        if journal.run(plan.run) or "kubernetes/nodes" not in completed:
            return plan
    cautions: dict[str, str] = {}
    for machine in topology.machines:
        cautions.update(_describe_installation(plan, machine, completed))
    steps = []
    for step in plan:
        if step.id in cautions:
            step = replace(step, caution="; ".join(filter(None, (cautions[step.id], step.caution))))
        steps.append(step)
    return replace(plan, steps=tuple(steps))


def _describe_installation(
    plan: Plan, machine: Machine, completed: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield the step that installs a machine with its caution, if the plan does so."""
    name = machine.name
    effect = f"Talos is installed on the machine at {machine.address}"
    if (step := f"aws/{name}") in plan.actions:
        has_existed = step in completed
        installs = plan.actions[step] is Action.CREATE and step not in plan.missing_prerequisites
        effect = "a new instance starts with empty disks"
    elif plan.mode == "omni":
        step, join_step = step_ids.OMNI_INSPECTION.format(name), step_ids.OMNI_JOIN.format(name)
        has_existed = join_step in completed
        installs = plan.actions.get(step) is Action.WAIT and step not in plan.missing_prerequisites
    else:
        step = step_ids.TALOS_CONFIG.format(name)
        has_existed = step in completed
        installs = plan.actions.get(step) is Action.CREATE
    # A machine that is added need not have booted yet.
    is_awaited = not has_existed and plan.actions.get(step) in (Action.WAIT, Action.UNREACHABLE)
    if installs or is_awaited:
        yield step, f"{name} is {'replaced' if has_existed else 'added'}: {effect}"
