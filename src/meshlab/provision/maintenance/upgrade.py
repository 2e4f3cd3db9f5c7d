"""Plan upgrading a running cluster to the Talos or Kubernetes version in its spec."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Literal, get_args

from meshlab.live.talos.extensions import parse_schematic_id
from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology, Workload
from meshlab.provision.maintenance.installers import (
    InstallerChoice,
    add_extension_check,
    choose_installer,
    format_extension_warning,
    parse_installer_images,
    read_installations,
    refuse_lost_extensions,
)
from meshlab.provision.maintenance.omni_upgrade import (
    add_omni_kubernetes_upgrade,
    add_omni_talos_upgrade,
    find_changed_extensions,
)
from meshlab.provision.maintenance.rejoin_waits import (
    CALL_DURATION,
    add_drain_step,
    add_leadership_transfer,
    add_recovery_waits,
    add_workload_baseline,
    add_workload_wait,
    has_chain_replica,
)
from meshlab.provision.maintenance.running_versions import read_running_versions
from meshlab.provision.maintenance.upgrade_path import (
    require_compatible_versions,
    require_supported_path,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.protection.running_pods import read_running_chains
from meshlab.provision.systems.chains.deployed import load_deployed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.upgrading import IMAGE_CONFIG_PATHS, UpgradeComponent
from meshlab.provision.systems.kubernetes.waits import ApiReady
from meshlab.provision.systems.omni.checks import refuse_unavailable_releases
from meshlab.provision.systems.omni.extensions import list_all_extensions
from meshlab.provision.systems.omni.upgrading import SetOmniVersion
from meshlab.provision.systems.talos.images import INSTALLER_IMAGE_PATH, ImageVersion
from meshlab.provision.systems.talos.installer import Installation, spec_installer_image
from meshlab.provision.systems.talos.rebooting import (
    StageTalosUpgrade,
    UpgradeTalos,
)
from meshlab.provision.systems.talos.steps import REBOOT_DURATION
from meshlab.provision.systems.talos.tested_versions import refuse_too_old, require_accepted_version
from meshlab.review.tested_versions import find_untested, list_untested

Software = Literal["talos", "kubernetes"]
SOFTWARE: tuple[Software, ...] = get_args(Software)

PULL_DURATION = StepDuration(60.0, 0.4, 2.0)
COMPONENT_DURATION = StepDuration(30.0, 0.5, 4.0)


@dataclass(frozen=True)
class _Upgrade:
    """The machines of a cluster that is upgraded to a `version`.

    Attributes
    ----------
    machines
        All machines, in the order in which they are upgraded.
    running
        The version of each machine, by name. An offline preview has none, so every machine is outdated.
    context
        Reaches the live cluster; None in an offline preview.
    """

    version: str
    machines: Sequence[Machine]
    running: Mapping[str, str]
    context: OperationContext | None = None

    def is_outdated(self, machine: Machine) -> bool:
        return self.running.get(machine.name) != self.version


def plan_upgrade(
    topology: Topology,
    target: Target,
    software: Software,
    *,
    fresh: bool = False,
    compare_live: bool = True,
    installer_images: Sequence[str] = (),
) -> Plan:
    """Plan upgrading every machine that is not on the spec's version, or return the unfinished plan for this.

    A Talos upgrade also reinstalls the machines whose extensions differ from the spec's.

    Parameters
    ----------
    fresh
        Create a new plan even if an unfinished one exists.
    compare_live
        Query the running versions and the etcd leader. If false, all machines are upgraded in spec order.
    installer_images
        Talos installers as ``[MACHINE=]IMAGE``. They are used even if their extensions differ from the running ones.

    Raises
    ------
    CannotPlan
        The path is unsupported, `apply` or Omni cannot manage the version, or a machine would lose system extensions.
    LiveError
        A machine is unreachable.
    """
    target_version = topology.versions.talos if software == "talos" else topology.versions.kubernetes
    images = parse_installer_images(topology, installer_images)

    def build_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        refuse_too_old(software, target_version)
        if images and builder.mode == "omni":
            raise CannotPlan("Omni selects the installer image: omit --installer-image")
        if not compare_live:
            require_compatible_versions(topology.versions.talos, topology.versions.kubernetes, topology)
        for untested in list_untested(topology):
            require_accepted_version(topology, untested)
        if compare_live:
            upgrade = _read_upgrade(observed.context, topology, software, target_version)
        else:
            upgrade = _Upgrade(target_version, topology.machines, running={})
        outdated = [machine for machine in upgrade.machines if upgrade.is_outdated(machine)]
        if builder.mode == "omni" and compare_live and (outdated or list_all_extensions(topology)):
            refuse_unavailable_releases(observed.context, topology)
        if software == "kubernetes":
            add_upgrade = add_omni_kubernetes_upgrade if builder.mode == "omni" else _add_kubernetes_upgrade
            add_upgrade(builder, outdated, target_version)
        elif builder.mode == "omni":
            _add_talos_upgrades_through_omni(builder, upgrade)
        else:
            _add_direct_talos_upgrades(builder, upgrade, images)

    def matches_request(plan: Plan) -> bool:
        # Without the option, an unfinished run resumes with the images that were approved.
        return get_upgrade_target(plan) == (software, target_version) and (
            not images or _uses_images(plan, images)
        )

    return build_plan(
        topology,
        target,
        f"Upgrade {software.capitalize()} to {target_version}",
        build_steps,
        matches=matches_request,
        fresh=fresh,
    )


def _uses_images(plan: Plan, images: Mapping[str, str]) -> bool:
    """Return whether a plan has these explicit images for the machines that it upgrades."""
    for step in plan:
        if step.runs(UpgradeTalos):
            image = images.get(step.declaration.machine)
            if image is not None and UpgradeTalos.from_step(step).image != image:
                return False
    return True


def get_upgrade_target(plan: Plan) -> tuple[Software, str] | None:
    """Return the software and version that a plan upgrades to; None for other plans."""
    for step in plan:
        software = step.declaration.disruption.upgrades
        if software in SOFTWARE:
            operation = step.read_operation()
            assert isinstance(operation, UpgradeTalos | UpgradeComponent | SetOmniVersion)
            return software, operation.version
    return None


def _read_upgrade(
    context: OperationContext, topology: Topology, software: Software, target_version: str
) -> _Upgrade:
    """Read the running versions, and refuse an upgrade path that is not supported."""
    versions = read_running_versions(context, topology)
    current = versions.talos if software == "talos" else versions.kubernetes
    require_supported_path(software.capitalize(), current, target_version)
    for machine in topology.machines:
        if software == "talos":
            require_compatible_versions(target_version, versions.kubernetes[machine.name], topology)
        else:
            running_talos = find_untested("talos", versions.talos[machine.name], topology)
            require_accepted_version(topology, running_talos)
            require_compatible_versions(versions.talos[machine.name], target_version, topology)
    return _Upgrade(target_version, versions.get_upgrade_order(topology), current, context)


def _list_candidates(topology: Topology, upgrade: _Upgrade, images: Mapping[str, str]) -> list[Machine]:
    """Return the machines that are outdated, or that have the Talos version but may need another image."""
    return [
        machine
        for machine in upgrade.machines
        if upgrade.is_outdated(machine) or machine.name in images or spec_installer_image(topology, machine)
    ]


def _add_talos_upgrades_through_omni(builder: PlanBuilder, upgrade: _Upgrade) -> None:
    candidates = _list_candidates(builder.topology, upgrade, images={})
    installations: Mapping[str, Installation] = {}
    changed: set[str] = set()
    chains: Sequence[Workload] = builder.list_chain_workloads()
    if upgrade.context is not None:
        installations = read_installations(upgrade.context, candidates, builder.mode)
        refuse_lost_extensions(installations, {}, upgrade.version, builder.mode)
        changed = find_changed_extensions(upgrade.context, builder.topology)
        load_deployed(builder, upgrade.context)
        chains = read_running_chains(builder, upgrade.context)
    machines = [machine for machine in candidates if upgrade.is_outdated(machine) or machine.name in changed]
    add_omni_talos_upgrade(
        builder, machines, upgrade.running, upgrade.version, installations=installations, chains=chains
    )


def _add_direct_talos_upgrades(builder: PlanBuilder, upgrade: _Upgrade, images: Mapping[str, str]) -> None:
    candidates = _list_candidates(builder.topology, upgrade, images)
    installations: Mapping[str, Installation] = {}
    if upgrade.context is not None:
        installations = read_installations(upgrade.context, candidates, builder.mode)
    choices = {
        machine: choose_installer(
            builder.topology, machine, installations.get(machine.name), images.get(machine.name, "")
        )
        for machine in candidates
    }
    chosen_images = {machine.name: choice.image for machine, choice in choices.items() if choice.image}
    refuse_lost_extensions(installations, chosen_images, upgrade.version, builder.mode)
    last_steps: list[str] = []
    for machine, choice in choices.items():
        is_outdated = upgrade.is_outdated(machine)
        if is_outdated or choice.changes_schematic:
            last_steps = _add_talos_upgrade(builder, machine, choice, last_steps, reinstall=not is_outdated)


def _add_talos_upgrade(
    builder: PlanBuilder,
    machine: Machine,
    choice: InstallerChoice,
    prerequisites: Sequence[str],
    *,
    reinstall: bool = False,
) -> list[str]:
    """Add one machine's steps, and return the IDs that the next machine must wait for.

    With `reinstall`, the machine has the version already, and only its schematic changes.
    """
    name = machine.name
    target_version = builder.topology.versions.talos
    stage = StageTalosUpgrade(
        address=machine.address,
        version=target_version,
        image=choice.image,
        schematic_extensions=choice.schematic_extensions,
        new_schematic=parse_schematic_id(choice.image) if reinstall else None,
    )
    installation = choice.installation
    image = choice.image or (
        installation.select_image(target_version) if installation else "an image with the same extensions"
    )
    install_step = builder.add(
        f"talos/install-{name}",
        stage,
        title=f"Install Talos {target_version} on {name} for the next boot",
        why=f"Installs {image} while the node keeps running. The current version is kept for rollback.",
        duration=PULL_DURATION,
        needs=prerequisites,
        caution=format_extension_warning(name, choice),
    )
    last_step = add_drain_step(builder, machine, add_workload_baseline(builder, [machine], install_step))
    if machine.role == "control-plane":
        last_step = add_leadership_transfer(builder, machine, last_step)
    last_step = builder.add(
        f"talos/upgrade-{name}",
        UpgradeTalos(**asdict(stage)),
        title=f"Reboot {name} into Talos {target_version}",
        why="If the new version fails to boot, the node rolls back and the run stops.",
        duration=REBOOT_DURATION,
        needs=[last_step],
        natural_key=f"boot ID of {machine.address}",
        effects=(Effect(name, during=State.BOOTING),),
    )
    configured_image = spec_installer_image(builder.topology, machine)
    config_step = builder.add(
        f"talos/installer-{name}",
        ImageVersion(
            address=machine.address,
            config_path=INSTALLER_IMAGE_PATH,
            version=target_version,
            image=configured_image,
        ),
        title=f"Update the installer image in the machine config of {name}",
        why="With the old image, the config would differ from the spec and a reinstall would use the old"
        " Talos version.",
        duration=CALL_DURATION,
        needs=[add_extension_check(builder, machine, choice, last_step)],
    )
    return [add_recovery_waits(builder, machine, config_step, drained=True)]


def _add_kubernetes_upgrade(builder: PlanBuilder, machines: Sequence[Machine], target_version: str) -> None:
    """Add a step per component and machine. API servers go first, because no component may be newer than they are."""
    control_plane = [machine for machine in machines if machine.role == "control-plane"]
    prerequisites: list[str] = []
    for component, config_path in IMAGE_CONFIG_PATHS.items():
        for machine in machines if component == "kubelet" else control_plane:
            is_api_server = component == "kube-apiserver"
            # A kubelet that restarts can take its pods out of their Services until their probes have passed again.
            awaits_replicas = component == "kubelet" and has_chain_replica(builder, machine)
            if awaits_replicas:
                prerequisites = [add_workload_baseline(builder, [machine], *prerequisites)]
            last_step = builder.add(
                f"kubernetes/{component}-{machine.name}",
                UpgradeComponent(
                    address=machine.address,
                    node=machine.name,
                    program=component,
                    config_path=config_path,
                    version=target_version,
                ),
                title=f"Upgrade {component} on {machine.name} to {target_version}",
                why=_COMPONENT_EXPLANATIONS.get(
                    component,
                    "This component is upgraded one node at a time; another replica takes over as leader.",
                ),
                duration=COMPONENT_DURATION,
                needs=prerequisites,
            )
            if is_api_server:
                last_step = builder.add(
                    f"kubernetes/api-after-{machine.name}",
                    ApiReady(control_plane=builder.control_plane),
                    title="Wait for all Kubernetes API servers",
                    why="This API server must be ready before the next one is upgraded.",
                    duration=COMPONENT_DURATION,
                    needs=[last_step],
                )
            if awaits_replicas:
                last_step = add_workload_wait(builder, [machine], last_step)
            prerequisites = [last_step]


_COMPONENT_EXPLANATIONS = {
    "kube-apiserver": "API servers go first, as no component may be newer. Clients use another API server"
    " for a few seconds.",
    "kube-proxy": "Updates the DaemonSet image, which restarts kube-proxy on each node.",
    "kubelet": "The kubelet restarts; its pods keep running.",
}
