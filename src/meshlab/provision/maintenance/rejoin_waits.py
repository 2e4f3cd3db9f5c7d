"""The steps that keep a rolling operation from taking the next machine down before the last one has recovered.

A baseline step records which workloads are Ready beforehand. Afterwards the run waits for etcd, the Node,
Vault, the blockchain ("chain") nodes and the recorded workloads.
"""

from collections.abc import Sequence

from meshlab.model import Machine, State
from meshlab.model.platform.chain_names import name_replicas
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.protection.health import list_checked_resources
from meshlab.provision.systems.chains.operations import WaitForChainRpc
from meshlab.provision.systems.chains.replica_steps import estimate_start
from meshlab.provision.systems.kubernetes.draining import DrainNode, UncordonNode
from meshlab.provision.systems.kubernetes.readiness import MachineReady, RecordWorkloads, WorkloadsRecovered
from meshlab.provision.systems.kubernetes.steps import API_DURATION
from meshlab.provision.systems.kubernetes.waits import ApiReady
from meshlab.provision.systems.talos.cluster_operations import WaitForEtcdVoters
from meshlab.provision.systems.talos.rebooting import ForfeitEtcdLeadership
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION
from meshlab.provision.systems.vault.steps import add_unseal_steps, add_vault_voters_wait

BASELINE_DURATION = StepDuration(2.0, 0.5, 0.3)
NODE_READY_DURATION = StepDuration(30.0, 0.5, 2.0)
WORKLOADS_READY_DURATION = StepDuration(30.0, 0.8, 2.0)
DRAIN_DURATION = StepDuration(60.0, 0.7, 6.0)
CALL_DURATION = StepDuration(1.0, 0.5, 0.3)
UNCORDON_DURATION = StepDuration(1.0, 0.5, 0.3)


def add_workload_baseline(
    builder: PlanBuilder, machines: Sequence[Machine], *prerequisites: str, repair: bool = False
) -> str:
    """Add the step that `add_workload_wait` compares with. A `repair` proceeds even if Kubernetes is unreachable.

    The application guard checks the next step that takes each of the machines down.
    """
    return builder.add(
        _get_baseline_step_id(machines),
        RecordWorkloads(
            addresses={machine.name: machine.address for machine in machines},
            is_repair=repair,
            checked_resources=list_checked_resources(builder.topology),
        ),
        title=f"Record the workloads on {_describe_machines(machines)}",
        why="The run later waits for the workloads that are Ready now, and not for those that are already failing.",
        duration=BASELINE_DURATION,
        needs=prerequisites,
        intent="check",
    )


def add_leadership_transfer(builder: PlanBuilder, machine: Machine, *prerequisites: str) -> str:
    """Add the step that moves etcd's leadership off a machine before it goes down."""
    return builder.add(
        f"talos/forfeit-{machine.name}",
        ForfeitEtcdLeadership(address=machine.address),
        title=f"Move etcd leadership off {machine.name}",
        why="A leadership transfer takes milliseconds and avoids an election timeout. Skipped on a follower.",
        duration=CALL_DURATION,
        needs=prerequisites,
    )


def add_drain_step(builder: PlanBuilder, machine: Machine, *prerequisites: str) -> str:
    """Add the drain of a node that comes back. Pass `drained` to `add_recovery_waits` to uncordon it."""
    return builder.add(
        step_ids.DRAIN.format(machine.name),
        DrainNode(node=machine.name, address=machine.address),
        title=f"Drain {machine.name}",
        why="Stops pods gracefully, within their disruption budgets."
        " Replicas of a stateful application move one by one.",
        duration=DRAIN_DURATION,
        needs=prerequisites,
        preconditions=("etcd and Vault keep quorum without this node", "applications can spare this node"),
        effects=(Effect(machine.name, during=State.DOWN),),
    )


def explain_skipped_drain(observed: ObservedState, machine: Machine, drain: bool | None) -> str:
    """Return the caution for a reboot without a drain; empty if the node is drained.

    By default (None), a node is drained unless the drain could not finish. The reboot may then be the repair.
    """
    if drain:
        return ""
    reason = "--no-drain" if drain is False else observed.drain_blockers.get(machine.name, "")
    if not reason:
        return ""
    return f"the pods of {machine.name} are not drained ({reason}), so disruption budgets do not apply"


def drains_nodes(plan: Plan) -> bool:
    """Return whether a plan drains any node."""
    return any(step.runs(DrainNode) for step in plan)


def get_drain_option(plan: Plan) -> bool | None:
    """Return the `drain` option that repeats a plan: False if the user opted out, and otherwise the default."""
    return False if any("(--no-drain)" in step.caution for step in plan) else None


def add_uncordon_step(builder: PlanBuilder, machine: Machine, *prerequisites: str) -> str:
    """Add the step that ends a drain."""
    return builder.add(
        step_ids.UNCORDON.format(machine.name),
        UncordonNode(node=machine.name, address=machine.address),
        title=f"Uncordon {machine.name}",
        why="Pods with local volumes on this node stay Pending until it is uncordoned.",
        duration=UNCORDON_DURATION,
        needs=prerequisites,
    )


def add_machine_wait(
    builder: PlanBuilder,
    machine: Machine,
    *prerequisites: str,
    is_only_machine: bool = False,
    kubernetes: bool = True,
) -> str:
    """Add the wait for a rebooted machine and, with `kubernetes`, its Node.

    Set `is_only_machine` if no other is rebooted.
    """
    return builder.add(
        f"talos/ready-{machine.name}",
        MachineReady(
            address=machine.address,
            is_control_plane=machine.role == "control-plane",
            is_only_machine=is_only_machine,
            node=machine.name if kubernetes else "",
        ),
        title=f"Wait for {machine.name} to be Ready",
        why="The Talos API responds before the node can run pods, and the Ready condition may predate the reboot.",
        duration=NODE_READY_DURATION,
        needs=prerequisites,
        intent="check",
    )


def has_chain_replica(builder: PlanBuilder, machine: Machine) -> bool:
    return any(machine.name in chain.machines for chain in builder.list_chain_workloads())


def add_workload_wait(
    builder: PlanBuilder, machines: Sequence[Machine], *prerequisites: str, ready_step: str = ""
) -> str:
    """Add the wait for the workloads in the baseline. `ready_step` is the step from `add_machine_wait`."""
    addresses = {machine.name: machine.address for machine in machines}
    has_chains = any(has_chain_replica(builder, machine) for machine in machines)
    return builder.add(
        f"kubernetes/workloads-after{_get_step_suffix(machines)}",
        WorkloadsRecovered(
            addresses=addresses,
            baseline_step=_get_baseline_step_id(machines),
            ready_step=ready_step,
            has_chains=has_chains,
        ),
        title=f"Wait for the workloads of {_describe_machines(machines)}",
        why="Each needs as many Ready pods as before, or taking another node down could stop its remaining replicas.",
        duration=WORKLOADS_READY_DURATION,
        needs=prerequisites,
        intent="check",
    )


def add_recovery_waits(
    builder: PlanBuilder,
    machine: Machine,
    last_step: str,
    *,
    is_only_machine: bool = False,
    drained: bool = False,
) -> str:
    """Add all the waits that follow a reboot, and return the step after which the next machine may go down."""
    ready_step = add_machine_wait(
        builder,
        machine,
        add_control_plane_waits(builder, machine, last_step),
        is_only_machine=is_only_machine,
    )
    last_step = add_uncordon_step(builder, machine, ready_step) if drained else ready_step
    return add_workload_wait(
        builder, [machine], *add_vault_and_chain_recovery(builder, machine, last_step), ready_step=ready_step
    )


def add_replica_waits(
    builder: PlanBuilder, machines: Sequence[Machine], *prerequisites: str, suffix: str = ""
) -> list[str]:
    """Add a wait for each chain replica on these machines, unless the last baseline shows that it was not Ready."""
    baselines = [step.id for step in builder.steps if step.runs(RecordWorkloads)]
    baseline_step = baselines[-1] if baselines else ""
    return [
        builder.add(
            f"chains/{name}{suffix}",
            WaitForChainRpc(role=chain.role, machine=machine, baseline_step=baseline_step),
            title=f"Wait for {chain.name} on {machine} to serve RPC again",
            why="The chain node restarts with its existing data, then catches up on missed blocks.",
            duration=estimate_start(builder.topology, chain),
            needs=prerequisites,
            intent="check",
        )
        for chain in builder.list_chain_workloads()
        for machine, name in name_replicas(chain).items()
        if any(machine == candidate.name for candidate in machines)
    ]


def _get_baseline_step_id(machines: Sequence[Machine]) -> str:
    return f"kubernetes/workloads-before{_get_step_suffix(machines)}"


def _get_step_suffix(machines: Sequence[Machine]) -> str:
    return f"-{machines[0].name}" if len(machines) == 1 else ""


def _describe_machines(machines: Sequence[Machine]) -> str:
    return machines[0].name if len(machines) == 1 else f"{len(machines)} nodes"


def add_control_plane_waits(builder: PlanBuilder, machine: Machine, last_step: str) -> str:
    """Add the waits for etcd and the API servers if this is a control-plane node. Return the last step's ID."""
    name = machine.name
    if machine not in builder.topology.control_plane:
        return last_step
    last_step = builder.add(
        f"talos/etcd-after-{name}",
        WaitForEtcdVoters(control_plane=builder.control_plane),
        title=f"Wait for etcd on {name} to rejoin",
        why="etcd starts after the Talos API and must be healthy before the next control-plane node goes down.",
        duration=ETCD_VOTERS_DURATION,
        needs=[last_step],
    )
    return builder.add(
        f"kubernetes/api-after-{name}",
        ApiReady(control_plane=builder.control_plane),
        title="Wait for all Kubernetes API servers",
        why="Later steps need the Kubernetes API.",
        duration=API_DURATION,
        needs=[last_step],
    )


def add_vault_and_chain_recovery(builder: PlanBuilder, machine: Machine, last_step: str) -> list[str]:
    """Add the steps that restore Vault and the chain nodes on a machine, and return the last ones."""
    name = machine.name
    suffix = step_ids.format_recovery_suffix(name)
    last_steps = [last_step]
    workload = builder.find_vault()
    if workload and name in workload.machines:
        pods = vault.list_pod_names(workload.replicas)
        reason = "Any Vault pod may have been on the rebooted node and restarted sealed. Unsealed pods are skipped."
        unseal_steps = add_unseal_steps(builder, pods, reason, last_step, id_suffix=suffix)
        why = "Taking the next node down before all Vault voters are healthy could lose quorum."
        last_steps = [add_vault_voters_wait(builder, f"vault/voters{suffix}", pods, why, unseal_steps)]
    return [*last_steps, *add_replica_waits(builder, [machine], last_step, suffix=suffix)]
