"""Plan steps for an upgrade through Omni.

Omni paces the control plane, which it cannot lock, while the run unseals Vault. The workers are locked, and then take
their turns with the same guards, drains and waits as in direct mode.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import format_count
from meshlab.live.talos.extensions import get_short_names
from meshlab.model import Machine, State, Topology, Workload
from meshlab.model.chains.replicas import as_designed
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.chain_service import group_workloads
from meshlab.model.spec.talos_options import resolve_talos_options
from meshlab.provision.maintenance.installers import InstallerChoice, add_extension_check
from meshlab.provision.maintenance.rejoin_waits import (
    CALL_DURATION,
    add_drain_step,
    add_recovery_waits,
    add_replica_waits,
    add_workload_baseline,
    add_workload_wait,
    has_chain_replica,
)
from meshlab.provision.manifests import vault
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.chains.budgets import add_running_budgets
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.omni_turns import UpgradeWorker
from meshlab.provision.systems.kubernetes.steps import API_DURATION, add_apply_step
from meshlab.provision.systems.kubernetes.upgrading import UpgradeKubeProxy
from meshlab.provision.systems.kubernetes.waits import ApiReady
from meshlab.provision.systems.omni.calls import connect_to_omni, has_address
from meshlab.provision.systems.omni.checks import CheckOmniAccount
from meshlab.provision.systems.omni.extensions import SystemExtensions
from meshlab.provision.systems.omni.upgrading import SetOmniVersion, UpgradeGoal, WaitForOmniUpgrade
from meshlab.provision.systems.talos.cluster_operations import WaitForEtcdVoters
from meshlab.provision.systems.talos.installer import Installation, format_omni_installer_notice
from meshlab.provision.systems.talos.rebooting import supports_staged_upgrade
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION
from meshlab.provision.systems.vault.omni_upgrade import KeepUnsealed
from meshlab.provision.systems.vault.steps import add_vault_voters_wait
from meshlab.review.table import SEALED_UPGRADE_RISK

NODE_UPGRADE_S, EMULATED_NODE_UPGRADE_S = 360.0, 8.0
"""The time for one node to install, drain, reboot and become ready."""
COMPONENT_UPGRADE_S = 30.0

_ORDER_WARNING = (
    "Omni controls the order of the control-plane nodes, so the application guard and the health checks apply only"
    " before the first of them."
)
_LOCK_WARNING = "Each worker is locked in Omni until its turn. If the run stops, repeat the command to go on."
_SEALED_WARNING = (
    "Vault pods restart sealed, and Omni does not unseal them. This run does so within seconds; until then Vault"
    " cannot tolerate another failure."
)
_DRAIN_BLOCKED_WARNING = (
    "If the run is interrupted, Vault's PodDisruptionBudget stops Omni from draining the next control-plane node:"
    " repeat the command to resume."
)
_DRAIN_TIMEOUT_WARNING = (
    "Talos before 1.13 reboots after waiting 5 minutes for Vault's PodDisruptionBudget. Interrupting the run for"
    " longer leaves two pods sealed and Vault without quorum until you unseal them."
)


def find_changed_extensions(context: OperationContext, topology: Topology) -> set[str]:
    """Return the machines for which the spec lists other extensions than Omni reports."""
    desired = _list_desired_extensions(topology)
    if not desired:
        return set()
    with connect_to_omni(context, "reading the system extensions") as omni:
        members = [member for member in omni.machines() if member.spec.cluster == context.cluster]
    return {
        name
        for name, extensions in desired.items()
        for member in members
        if has_address(member, topology.machine(name).address)
        and set(member.spec.schematic.extensions) != set(extensions)
    }


def _list_desired_extensions(topology: Topology) -> dict[str, list[str]]:
    options = {machine.name: resolve_talos_options(topology, machine) for machine in topology.machines}
    return {name: sorted(option.extensions) for name, option in options.items() if option.extensions}


def add_omni_talos_upgrade(
    builder: PlanBuilder,
    machines: Sequence[Machine],
    running_versions: Mapping[str, str],
    target_version: str,
    installations: Mapping[str, Installation],
    chains: Sequence[Workload] = (),
) -> None:
    """Add the steps of a Talos upgrade.

    `running_versions` and `installations` describe the machines that were read. `chains` have the live replicas: a
    budget that counted one which is not deployed would block its sibling's drain forever.
    """
    if not machines:
        return
    topology = builder.topology
    control_plane = [machine for machine in machines if machine in topology.control_plane]
    workers = [machine for machine in machines if machine not in control_plane]
    desired_extensions = _list_desired_extensions(topology)

    def build_goal(group: Sequence[Machine], is_partial: bool) -> UpgradeGoal:
        return UpgradeGoal(
            software="talos",
            version=target_version,
            addresses={machine.name: machine.address for machine in group},
            extensions=desired_extensions,
            is_partial=is_partial,
        )

    request = SetOmniVersion(
        software="talos", version=target_version, locked_addresses=[worker.address for worker in workers]
    )
    if desired_extensions:
        addresses = {machine.name: machine.address for machine in topology.machines}
        request = replace(request, extensions=SystemExtensions.from_topology(topology), addresses=addresses)
    prerequisites = [_add_account_check(builder)]
    cautions = []
    if control_plane:
        # A Talos that stages its upgrades waits for the drain. An older one reboots after a timeout.
        versions = (target_version, *running_versions.values())
        waits_for_drain = all(map(supports_staged_upgrade, versions))
        prerequisites += _add_vault_protection(builder, control_plane, waits_for_drain)
        prerequisites += _add_chain_protection(builder, control_plane, chains, waits_for_drain)
        prerequisites = [add_workload_baseline(builder, control_plane, *prerequisites)]
        cautions.append(_ORDER_WARNING)
        if (workload := builder.find_vault()) and workload.seal != "awskms":
            cautions += [
                _SEALED_WARNING,
                _DRAIN_BLOCKED_WARNING if waits_for_drain else _DRAIN_TIMEOUT_WARNING,
            ]
    if workers:
        cautions.append(_LOCK_WARNING)
    cautions += _describe_image_changes(topology, machines, installations)
    last_step = builder.add(
        "omni/talos-version",
        request,
        title=f"Upgrade Talos to {target_version} through Omni",
        why="Omni upgrades, drains and reboots one control-plane node at a time. The workers wait for their turns.",
        duration=CALL_DURATION,
        needs=prerequisites,
        natural_key=f"the cluster {builder.topology.name} in Omni",
        preconditions=("etcd and Vault keep quorum with any one node down",),
        effects=tuple(Effect(machine.name, during=State.BOOTING) for machine in control_plane),
        until="omni/talos-upgraded" if control_plane else "",
        caution=" ".join(cautions),
    )

    def check_extensions(group: Sequence[Machine], step: str) -> str:
        for machine in group:
            if machine.name not in desired_extensions:  # The wait for Omni covers the others.
                choice = InstallerChoice(installations.get(machine.name))
                step = add_extension_check(builder, machine, choice, step)
        return step

    if control_plane:
        goal = build_goal(control_plane, is_partial=bool(workers))
        last_step = check_extensions(control_plane, _add_control_plane_waits(builder, goal, last_step))
    for worker in workers:
        drain_step = add_drain_step(builder, worker, add_workload_baseline(builder, [worker], last_step))
        upgrade_step = builder.add(
            f"omni/upgrade-{worker.name}",
            UpgradeWorker(goal=build_goal([worker], is_partial=worker is not workers[-1])),
            title=f"Let Omni reboot {worker.name} into Talos {target_version}",
            why="Lifts its lock. If the new version fails to boot, the run stops, and the other workers stay locked.",
            duration=StepDuration(NODE_UPGRADE_S, 0.3, EMULATED_NODE_UPGRADE_S),
            needs=[drain_step],
            effects=(Effect(worker.name, during=State.BOOTING),),
        )
        last_step = add_recovery_waits(
            builder, worker, check_extensions([worker], upgrade_step), drained=True
        )


def _add_vault_protection(
    builder: PlanBuilder, control_plane: Sequence[Machine], waits_for_drain: bool
) -> list[str]:
    workload = builder.find_vault()
    if not workload:
        return []
    if not waits_for_drain:
        _require_vault_unseals_itself(builder.topology, workload, control_plane)
    return [
        add_apply_step(
            builder,
            "vault-budget",
            vault.build_disruption_budget(),
            "Stops Omni from draining the next node while a Vault pod is sealed.",
        ),
        _add_vault_voters_wait(
            builder, "before", "With a Vault voter missing, the first node reboot could lose quorum.", ()
        ),
    ]


def _require_vault_unseals_itself(
    topology: Topology, workload: Workload, control_plane: Sequence[Machine]
) -> None:
    """Refuse if Vault's quorum would depend on this run, because Omni cannot be held back from a second voter."""
    voters = [machine for machine in control_plane if machine.name in workload.machines]
    is_accepted = any(risk.rule == SEALED_UPGRADE_RISK for risk in topology.accepted_risks)
    if workload.seal != "awskms" and len(voters) > 1 and not is_accepted:
        raise CannotPlan(
            "with Talos before 1.13, Omni reboots the next control-plane node after 5 minutes, even if the last Vault"
            " pod is still sealed, so Vault can lose its quorum. On EC2, first set `seal: awskms` and run `meshlab"
            " apply --migrate-seal`. Or stay ready to unseal each pod within that time, and add"
            f" `{{rule: {SEALED_UPGRADE_RISK}, reason: ...}}` to `accepted-risks`"
        )


def _add_chain_protection(
    builder: PlanBuilder, control_plane: Sequence[Machine], chains: Sequence[Workload], waits_for_drain: bool
) -> list[str]:
    """Add the budgets if a chain has several replicas on the control plane, where nothing else holds Omni back."""
    names = {machine.name for machine in control_plane}
    services = group_workloads(map(as_designed, chains), find_files_folder(builder.topology.origin))
    exposed = [service.main.name for service in services if len(names.intersection(service.machines)) > 1]
    if not exposed:
        return []
    if not waits_for_drain:
        raise CannotPlan(
            f"{exposed[0]} has several replicas on control-plane nodes. With Talos before 1.13, Omni reboots the next"
            " one after 5 minutes, even if the last replica has not caught up. Move all but one to workers first"
        )
    return add_running_budgets(builder, chains)


def _describe_image_changes(
    topology: Topology, machines: Sequence[Machine], installations: Mapping[str, Installation]
) -> Iterator[str]:
    desired_extensions = _list_desired_extensions(topology)
    if ignored := [m.name for m in machines if resolve_talos_options(topology, m).installer_image]:
        yield f"{format_omni_installer_notice(ignored)}."
    for machine in machines:
        running = installations[machine.name].extensions.names if machine.name in installations else ()
        kept = get_short_names(desired_extensions.get(machine.name, running))
        if lost := sorted(set(running) - set(kept)):
            yield f"{machine.name} loses {', '.join(lost)}, which `extensions` does not list."


def _add_control_plane_waits(builder: PlanBuilder, goal: UpgradeGoal, request_step: str) -> str:
    """Add the steps that follow Omni through the control plane, and return the last one."""
    machines = [builder.topology.machine(name) for name in goal.addresses]
    count = len(machines)
    last_steps = [
        builder.add(
            "omni/talos-upgraded",
            WaitForOmniUpgrade(goal=goal),
            title=f"Wait for Omni to upgrade {format_count(count, 'control-plane node')}",
            why="Reports a Talos version that fails to boot, which Omni would retry indefinitely.",
            duration=StepDuration(count * NODE_UPGRADE_S, 0.3, count * EMULATED_NODE_UPGRADE_S),
            needs=[request_step],
            intent="check",
        )
    ]
    if workload := builder.find_vault():
        pods = vault.list_pod_names(workload.replicas)
        unseal_step = builder.add(
            "vault/kept-unsealed",
            KeepUnsealed(goal=goal, pods=pods),
            title="Unseal each Vault pod as it restarts",
            why="Omni reboots the next control-plane node without checking that Vault is unsealed.",
            duration=StepDuration(count * NODE_UPGRADE_S, 0.3, count * EMULATED_NODE_UPGRADE_S),
            needs=[request_step],
        )
        reason = "Confirms that every Vault pod is a healthy voter again."
        last_steps.append(_add_vault_voters_wait(builder, "after", reason, (*last_steps, unseal_step)))
    waits = _add_health_waits(builder, last_steps)
    waits += add_replica_waits(builder, machines, *last_steps)
    return add_workload_wait(builder, machines, *waits)


def add_omni_kubernetes_upgrade(
    builder: PlanBuilder, machines: Sequence[Machine], target_version: str
) -> None:
    """Add the steps of a Kubernetes upgrade, which reboots no machine."""
    if not machines:
        return
    addresses = {machine.name: machine.address for machine in builder.topology.machines}
    # A kubelet that restarts can take its pods out of their Services until their probes have passed again.
    workers = [
        machine
        for machine in machines
        if machine.role != "control-plane" and has_chain_replica(builder, machine)
    ]
    last_step = builder.add(
        "omni/kubernetes-version",
        SetOmniVersion(
            software="kubernetes",
            version=target_version,
            locked_addresses=[worker.address for worker in workers],
        ),
        title=f"Upgrade Kubernetes to {target_version} through Omni",
        why="Omni upgrades one component and node at a time, API servers first, when all others are ready.",
        duration=CALL_DURATION,
        needs=[_add_account_check(builder)],
        natural_key=f"the cluster {builder.topology.name} in Omni",
        caution=_LOCK_WARNING if workers else "",
    )
    for worker in workers:
        kubelet_step = builder.add(
            f"omni/kubelet-{worker.name}",
            UpgradeWorker(goal=UpgradeGoal("kubernetes", target_version, {worker.name: worker.address})),
            title=f"Let Omni upgrade the kubelet of {worker.name} to {target_version}",
            why="Lifts its lock. Omni upgrades the control-plane components before any kubelet.",
            duration=StepDuration(COMPONENT_UPGRADE_S, 0.3, 3.0),
            needs=[add_workload_baseline(builder, [worker], last_step)],
        )
        last_step = add_workload_wait(builder, [worker], kubelet_step)
    # API server, controller manager and scheduler on each control-plane node, plus every kubelet.
    component_count = 3 * len(builder.control_plane) + len(addresses) - len(workers)
    goal = UpgradeGoal(software="kubernetes", version=target_version, addresses=addresses)
    completion_step = builder.add(
        "omni/kubernetes-upgraded",
        WaitForOmniUpgrade(goal=goal),
        title="Wait for Omni to upgrade all Kubernetes components",
        why="Pods keep running; each API server is down for a few seconds.",
        duration=StepDuration(component_count * COMPONENT_UPGRADE_S, 0.3, component_count * 3.0),
        needs=[last_step],
        intent="check",
    )
    proxy = builder.add(
        "kubernetes/kube-proxy",
        UpgradeKubeProxy(version=target_version),
        title=f"Upgrade kube-proxy to {target_version}",
        why="Omni updates the machine configs but not the kube-proxy DaemonSet.",
        duration=CALL_DURATION,
        needs=[completion_step],
        natural_key="DaemonSet kube-system/kube-proxy",
    )
    _add_health_waits(builder, [proxy])


def _add_account_check(builder: PlanBuilder) -> str:
    versions = builder.topology.versions
    return builder.add(
        "omni/account",
        CheckOmniAccount(talos=versions.talos, kubernetes=versions.kubernetes),
        title="Check the Omni account",
        why="Checks that Omni is reachable and offers these versions before changing anything.",
        duration=CALL_DURATION,
    )


def _add_vault_voters_wait(
    builder: PlanBuilder, suffix: str, reason: str, prerequisites: Sequence[str]
) -> str:
    workload = builder.find_vault()
    assert workload is not None
    return add_vault_voters_wait(
        builder, f"vault/voters-{suffix}", vault.list_pod_names(workload.replicas), reason, prerequisites
    )


def _add_health_waits(builder: PlanBuilder, prerequisites: Sequence[str]) -> list[str]:
    """Add the waits that Omni omits: for the etcd voters and every API server."""
    return [
        builder.add(
            "talos/etcd-voters",
            WaitForEtcdVoters(control_plane=builder.control_plane),
            title=f"Wait for {len(builder.control_plane)} etcd voters",
            why="Omni reports a node as ready without checking that it is an etcd voter.",
            duration=ETCD_VOTERS_DURATION,
            needs=prerequisites,
        ),
        builder.add(
            "kubernetes/api",
            ApiReady(control_plane=builder.control_plane),
            title="Wait for all Kubernetes API servers",
            why="Confirms that every API server is ready after the upgrade.",
            duration=API_DURATION,
            needs=prerequisites,
        ),
    ]
