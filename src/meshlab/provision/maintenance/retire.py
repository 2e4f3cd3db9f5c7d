"""Plan retiring machines from a running cluster: drain and wipe them, and remove them from etcd and Kubernetes."""

from collections.abc import Callable, Collection, Iterable, Sequence

from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import (
    CALL_DURATION,
    DRAIN_DURATION,
    add_leadership_transfer,
    add_workload_baseline,
    add_workload_wait,
)
from meshlab.provision.maintenance.replacement import is_retired
from meshlab.provision.maintenance.running_workers import find_applied_machine, is_in_spec, read_members
from meshlab.provision.observed_state import ObservedState, observe_cluster
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.protection.running_pods import may_have_chains
from meshlab.provision.run.attach import find_open_plan
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.addresses import add_dns_removal_step, get_managed_dns_name
from meshlab.provision.systems.aws.steps import add_instance_removal_steps
from meshlab.provision.systems.kubernetes.draining import DrainNode, NodeObject
from meshlab.provision.systems.omni.machine_removal import OmniClusterMember, StaleOmniMachines
from meshlab.provision.systems.talos.cluster_operations import RemoveEtcdMember, WaitForEtcdVoters
from meshlab.provision.systems.talos.configuration import ResetMachine
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION, RESET_DURATION


def plan_retirement(
    topology: Topology, target: Target, machines: Sequence[str], lost: Collection[str] = ()
) -> Plan:
    """Plan retiring machines, or return the unfinished plan for this.

    A lost machine is not retired twice: until a later operation, its finished plan is returned, and not one that
    would remove the new server.

    A name means the worker that the cluster has, even if the spec has dropped it or gives the name to new hardware.
    A control-plane node must stay in the spec until the plan completes.

    Parameters
    ----------
    lost
        The machines that are permanently down. They are removed without being drained or wiped.

    Raises
    ------
    CannotPlan
        A machine stores Vault's data, or more than one is a control-plane node.
    UnknownComponent
        A machine is neither in the topology nor a worker that an earlier run added.
    InputError
        A machine in `lost` is not in `machines`.
    """
    request = tuple(machines), frozenset(lost)

    def matches_request(plan: Plan) -> bool:
        return (get_retired_machines(plan), frozenset(get_lost_machines(plan))) == request and bool(machines)

    if open_plan := find_open_plan(target, topology.name, matches_request):
        return open_plan
    if set(lost) == set(machines) and (finished := _find_finished_plan(topology, target, matches_request)):
        return finished
    topology = _with_running_workers(topology, target, machines)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        retiring_machines = [topology.machine(name) for name in machines]
        _validate_request(topology, retiring_machines, lost)
        _check_reachability(observed.unreachable_machines, machines, lost)
        retires_voter = any(machine.role == "control-plane" for machine in retiring_machines)
        etcd_addresses = _require_etcd_members(observed) if retires_voter else ()
        prerequisites: Sequence[str] = ()
        for machine in retiring_machines:
            rolling = machine is not retiring_machines[-1]
            prerequisites = [
                _add_retirement(
                    builder, machine, machine.name in lost, etcd_addresses, prerequisites, rolling=rolling
                )
            ]

    return build_plan(topology, target, f"Retire {', '.join(machines)}", add_steps, matches=matches_request)


def _find_finished_plan(topology: Topology, target: Target, matches: Callable[[Plan], bool]) -> Plan | None:
    """Return a finished retirement that at most an apply has followed, unless its machines have been lost again."""
    workspace = Workspace.locate(target, topology.name)
    with workspace.open_journal() as journal:
        runs = [run for run in journal.runs() if run.outcome is not Outcome.SUPERSEDED]
    apply = runs.pop() if runs and runs[-1].purpose == "bring-up" else None
    if not runs or (runs[-1].purpose, runs[-1].outcome) != ("maintenance", Outcome.DONE):
        return None
    path = workspace.run(runs[-1].run).plan
    if not path.exists() or not matches(plan := Plan.load(path)):
        return None
    if apply is None or not apply.outcome.final:
        return plan
    with observe_cluster(topology, target) as observed:
        rows = observed.context.ownership.current_rows
        rejoined = {name for name in get_retired_machines(plan) if not is_retired(rows, name)}
        return plan if rejoined.isdisjoint(observed.unreachable_machines) else None


def _with_running_workers(topology: Topology, target: Target, names: Collection[str]) -> Topology:
    """Return the topology with these workers as the cluster has them, where the spec has been edited since."""
    with observe_cluster(topology, target) as observed:
        workers = [member for member in read_members(observed).workers if member.name in names]
        for member in workers:
            if is_in_spec(member, observed.topology):
                continue
            if applied := find_applied_machine(member, observed):
                topology = topology.with_component(applied)
    return topology


def _check_reachability(
    unreachable: Iterable[str], retiring_machines: Sequence[str], lost: Collection[str]
) -> None:
    """Raise `CannotPlan` unless exactly the unreachable machines are declared lost."""
    down_machines = set(unreachable)
    for name in retiring_machines:
        if name in down_machines and name not in lost:
            raise CannotPlan(
                f"{name} is unreachable and cannot be drained or wiped. Start it, or pass --lost {name} if it is"
                " permanently lost; the cluster's keys then remain on its disk"
            )
        if name in lost and name not in down_machines:
            raise CannotPlan(f"{name} is still reachable, so not lost; remove --lost {name}")


def get_retired_machines(plan: Plan) -> tuple[str, ...]:
    """Return the machines that a plan retires, in order."""
    return tuple(step.declaration.machine for step in plan if step.runs(NodeObject))


def get_lost_machines(plan: Plan) -> tuple[str, ...]:
    """Return the machines that a plan retires without draining them."""
    return tuple(
        name
        for name in get_retired_machines(plan)
        if step_ids.DRAIN.format(name) not in {step.id for step in plan}
    )


def _validate_request(
    topology: Topology, retiring_machines: Sequence[Machine], lost: Collection[str]
) -> None:
    names = [machine.name for machine in retiring_machines]
    for name in lost:
        if name not in names:
            raise InputError.single("--lost", f"{name} is not being retired", f"add --retire {name}")
    for machine in retiring_machines:
        # A chain's data can be synced again, so the application and data guards decide about its replicas.
        hosted = [
            item.name
            for item in topology.workloads
            if machine.name in item.machines and not item.is_blockchain
        ]
        if hosted:
            raise CannotPlan(
                f"{machine.name} holds the data of {', '.join(hosted)}, which retiring it would lose: first move the"
                " workload to another machine in the spec and apply that"
            )
    control_plane = [machine.name for machine in retiring_machines if machine.role == "control-plane"]
    if len(control_plane) > 1:
        raise CannotPlan(f"retire control-plane nodes one at a time: start with {control_plane[0]}")
    if control_plane and len(topology.control_plane) == 1:
        raise CannotPlan(
            f"cannot retire {control_plane[0]}, the only control-plane node: use `meshlab destroy`"
        )


def _require_etcd_members(observed: ObservedState) -> tuple[str, ...]:
    return observed.require_etcd("retire a control-plane node").members


def _add_retirement(
    builder: PlanBuilder,
    machine: Machine,
    lost: bool,
    etcd_addresses: Sequence[str],
    prerequisites: Sequence[str],
    *,
    rolling: bool = False,
) -> str:
    """Add one machine's steps and return the last ID. With `rolling`, wait for its workloads after the drain."""
    name = machine.name
    last_steps = list(prerequisites)
    other_members = [address for address in etcd_addresses if address != machine.address]
    if machine.role == "control-plane" and builder.cloud_machines and get_managed_dns_name(builder):
        last_steps = [add_dns_removal_step(builder, machine, other_members, *last_steps)]
    if not lost:
        if rolling or may_have_chains(builder):
            last_steps = [add_workload_baseline(builder, [machine], *last_steps)]
        last_steps = [_add_drain(builder, machine, last_steps)]
        if rolling:
            last_steps = [add_workload_wait(builder, [machine], *last_steps)]
    if builder.mode == "omni":
        last_steps = [_add_omni_release(builder, machine, lost, last_steps)]
    elif not lost:
        last_steps = [_add_wipe(builder, machine, last_steps)]
    if machine.role == "control-plane":
        if builder.mode == "direct":
            last_steps = [_add_etcd_member_removal(builder, machine, other_members, last_steps)]
        last_steps = [
            builder.add(
                f"talos/etcd-without-{name}",
                WaitForEtcdVoters(control_plane=other_members, without=[machine.name, machine.address]),
                title=f"Wait for {len(other_members)} etcd voters",
                why="The remaining etcd members must be healthy before the run continues.",
                duration=ETCD_VOTERS_DURATION,
                needs=last_steps,
            )
        ]
    last_steps = [
        builder.add(
            f"kubernetes/node-{name}",
            NodeObject(node=name),
            title=f"Delete the Node object {name}",
            why="Until the Node is deleted, Kubernetes keeps its pods, waiting for the kubelet to return.",
            duration=CALL_DURATION,
            needs=last_steps,
            intent="remove",
            natural_key=f"Node {name}",
            caution=_describe_lost_replicas(builder, name),
        )
    ]
    if machine not in builder.cloud_machines:
        return last_steps[0]
    termination_step = add_instance_removal_steps(builder, machine, *last_steps)
    if builder.mode == "omni":
        return _add_omni_unlink(builder, machine, termination_step)
    return termination_step


def _describe_lost_replicas(builder: PlanBuilder, machine: str) -> str:
    return "; ".join(
        f"{chain.name} loses its replica on {machine}: afterwards, replace {machine} or remove it from the chain's"
        " `machines`, and apply"
        for chain in builder.list_chain_workloads()
        if machine in chain.machines
    )


def _add_omni_release(
    builder: PlanBuilder, machine: Machine, lost: bool, prerequisites: Sequence[str]
) -> str:
    return builder.add(
        f"omni/member-{machine.name}",
        OmniClusterMember(address=machine.address, lost=lost),
        title=f"{'Remove' if lost else 'Remove and wipe'} {machine.name} through Omni",
        why="Deletes the lost machine from Omni. The cluster's keys remain on its disk."
        if lost
        else "Omni removes any etcd membership, then destroys the cluster's keys and data on the node's disk."
        " Volumes that are encrypted with Omni's key become unreadable.",
        duration=RESET_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key=f"the machine at {machine.address} in Omni",
        effects=() if lost else (Effect(machine.name, during=State.BOOTING, after=State.DOWN),),
    )


def _add_omni_unlink(builder: PlanBuilder, machine: Machine, prerequisite: str) -> str:
    return builder.add(
        f"omni/forgotten-{machine.name}",
        StaleOmniMachines(addresses=[machine.address]),
        title=f"Remove {machine.name} from Omni",
        why="Omni would otherwise list the terminated instance as disconnected.",
        duration=CALL_DURATION,
        needs=[prerequisite],
        intent="remove",
    )


def _add_etcd_member_removal(
    builder: PlanBuilder, machine: Machine, other_members: Sequence[str], prerequisites: Sequence[str]
) -> str:
    name = machine.name
    return builder.add(
        f"talos/member-{name}",
        RemoveEtcdMember(machine=name, address=machine.address, control_plane=list(other_members)),
        title=f"Remove etcd member {name}",
        why="A departed etcd member counts towards quorum until it is removed.",
        duration=CALL_DURATION,
        needs=prerequisites,
        intent="remove",
        natural_key=f"etcd member at {machine.address}",
    )


def _add_drain(builder: PlanBuilder, machine: Machine, prerequisites: Sequence[str]) -> str:
    name = machine.name
    return builder.add(
        step_ids.DRAIN.format(name),
        DrainNode(node=name),
        title=f"Drain {name}",
        why="Evicts pods gracefully so that they are rescheduled on other nodes.",
        duration=DRAIN_DURATION,
        needs=prerequisites,
        effects=(Effect(name, during=State.DOWN),),
    )


def _add_wipe(builder: PlanBuilder, machine: Machine, prerequisites: Sequence[str]) -> str:
    name = machine.name
    last_steps = list(prerequisites)
    if machine.role == "control-plane":
        last_steps = [add_leadership_transfer(builder, machine, *last_steps)]
    return builder.add(
        f"talos/wipe-{name}",
        ResetMachine(address=machine.address),
        title=f"Wipe {name}",
        why="Destroys STATE and EPHEMERAL: machine config, keys, images, logs, etcd data and volumes stored there."
        " Data on other partitions is not erased, but leaves the cluster.",
        duration=RESET_DURATION,
        needs=last_steps,
        intent="remove",
        natural_key=f"{machine.address} accepts the cluster's client certificate",
        effects=(Effect(name, during=State.BOOTING, after=State.DOWN),),
    )
