"""Plan upgrading a running cluster to the Talos or Kubernetes version in its spec."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal, get_args

from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.maintenance.installers import (
    explicit_images,
    extension_caution,
    read_installations,
    refuse_lost_extensions,
)
from meshlab.provision.maintenance.rejoin_waits import (
    control_plane_back,
    machine_ready,
    pods_back,
    record_workloads,
    workloads_recovered,
)
from meshlab.provision.maintenance.running import Running, running
from meshlab.provision.maintenance.through_omni import upgrade_kubernetes, upgrade_talos
from meshlab.provision.maintenance.upgrade_path import (
    refuse_newer_talos,
    refuse_pair,
    refuse_path,
    refuse_unmanaged,
)
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.kubernetes.upgrading import PLACES
from meshlab.provision.systems.talos.images import INSTALLER
from meshlab.provision.systems.talos.installer import Installation
from meshlab.provision.systems.talos.steps import REBOOT

Software = Literal["talos", "kubernetes"]
SOFTWARE: tuple[Software, ...] = get_args(Software)
OPERATIONS: dict[str, Software] = {"talos.upgrade": "talos", "kubernetes.version": "kubernetes"}
"""The operations that identify an upgrade plan. Omni steps have a `software` setting instead."""

PULL = Takes(60.0, 0.4, 2.0)
DRAIN = Takes(60.0, 0.7, 6.0)
CALL = Takes(1.0, 0.5, 0.3)
PROGRAM = Takes(30.0, 0.5, 4.0)


def plan_upgrade(
    topology: Topology,
    target: Target,
    software: Software,
    *,
    fresh: bool = False,
    looked: bool = True,
    installer_images: Sequence[str] = (),
) -> Plan:
    """Plan upgrading every machine that is not on the spec's version, or return the unfinished plan for this.

    Parameters
    ----------
    fresh
        Create a new plan even if an unfinished one exists.
    looked
        Query the running versions and the etcd leader. If false, all machines are upgraded in spec order.
    installer_images
        Talos installers as ``[MACHINE=]IMAGE``. They are used even if their extensions differ from the running ones.

    Raises
    ------
    CannotPlan
        The path is unsupported, `apply` cannot manage the version, or a machine would lose system extensions.
    LiveError
        A machine is unreachable.
    """
    desired = topology.versions.talos if software == "talos" else topology.versions.kubernetes
    images = explicit_images(topology, installer_images)

    def build_steps(draft: Draft, situation: Situation) -> None:
        refuse_unmanaged(software, desired)
        if images and draft.mode == "omni":
            raise CannotPlan("Omni selects the installer image: omit --installer-image")
        if not looked:
            refuse_newer_talos(topology.versions.talos)
            refuse_pair(topology.versions.talos, topology.versions.kubernetes)
        versions = running(situation.context, topology) if looked else Running({}, {})
        machines = _behind(topology, versions, software, desired) if looked else topology.machines
        if software == "kubernetes":
            add_upgrade = upgrade_kubernetes if draft.mode == "omni" else _kubernetes
            add_upgrade(draft, machines, desired)
            return
        installations = read_installations(situation.context, machines, draft.mode) if looked else {}
        refuse_lost_extensions(installations, images, desired, draft.mode)
        if draft.mode == "omni":
            upgrade_talos(draft, machines, versions.talos, desired)
            return
        last: list[str] = []
        for machine in machines:
            last = _talos(draft, machine, installations.get(machine.name), images.get(machine.name, ""), last)

    def matches_request(plan: Plan) -> bool:
        # Without the option, an unfinished run resumes with the images that were approved.
        return upgraded(plan) == (software, desired) and (not images or _installs(plan, images))

    return planned(
        topology,
        target,
        f"Upgrade {software.capitalize()} to {desired}",
        build_steps,
        same=matches_request,
        fresh=fresh,
    )


def _installs(plan: Plan, images: Mapping[str, str]) -> bool:
    """Return whether a plan has these explicit images for the machines that it upgrades."""
    upgrades = (step for step in plan if step.operation == "talos.upgrade")
    return all(step.settings.get("image") == images.get(step.effects[0].component) for step in upgrades)


def upgraded(plan: Plan) -> tuple[Software, str] | None:
    """Return the software and version that a plan upgrades to; None for other plans."""
    for step in plan:
        software = OPERATIONS.get(step.operation) or step.settings.get("software")
        if software in SOFTWARE:
            return software, str(step.settings["version"])
    return None


def _behind(topology: Topology, runs: Running, software: Software, wanted: str) -> list[Machine]:
    """Validate the upgrade path, and return the outdated machines in upgrade order."""
    current = runs.talos if software == "talos" else runs.kubernetes
    refuse_path(software.capitalize(), current, wanted)
    for machine in topology.machines:
        if software == "talos":
            refuse_pair(wanted, runs.kubernetes[machine.name])
        else:
            refuse_newer_talos(runs.talos[machine.name])
            refuse_pair(runs.talos[machine.name], wanted)
    return [machine for machine in runs.in_turn(topology) if current[machine.name] != wanted]


def _talos(
    draft: Draft, machine: Machine, installation: Installation | None, explicit: str, before: Sequence[str]
) -> list[str]:
    """Add one machine's steps, and return the IDs that the next machine must wait for."""
    name = machine.name
    desired = draft.topology.versions.talos
    settings = {"address": machine.address, "version": desired}
    if explicit:
        settings["image"] = explicit
    image = explicit or (installation.image(desired) if installation else "an image with the same extensions")
    installed = draft.add(
        f"talos/install-{name}",
        "talos.install",
        f"Install Talos {desired} on {name} for the next boot",
        f"Installs {image} while the node keeps running. The current version is kept for rollback.",
        PULL,
        *before,
        settings=settings,
        caution=extension_caution(name, installation, explicit),
    )
    last = draft.add(
        f"kubernetes/drain-{name}",
        "kubernetes.drain",
        f"Drain {name}",
        "Stops pods gracefully: a chain node that is killed loses unflushed data and must replay it.",
        DRAIN,
        record_workloads(draft, [machine], installed),
        settings={"node": name},
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(name, during=State.DOWN),),
    )
    if machine.role == "control-plane":
        last = draft.add(
            f"talos/forfeit-{name}",
            "talos.forfeit",
            f"Move etcd leadership off {name}",
            "A leadership transfer takes milliseconds and avoids an election timeout. Skipped on a follower.",
            CALL,
            last,
            settings={"address": machine.address},
        )
    last = draft.add(
        f"talos/upgrade-{name}",
        "talos.upgrade",
        f"Reboot {name} into Talos {desired}",
        "If the new version fails to boot, the node rolls back and the run stops.",
        REBOOT,
        last,
        settings=settings,
        natural_key=f"boot ID of {machine.address}",
        effects=(Effect(name, during=State.BOOTING),),
    )
    config_updated = draft.add(
        f"talos/installer-{name}",
        "talos.image",
        f"Update the installer image in the machine config of {name}",
        "With the old image, the config would differ from the spec and a reinstall would use the old Talos version.",
        CALL,
        last,
        settings={"address": machine.address, "place": INSTALLER, "version": desired},
    )
    last = machine_ready(draft, machine, control_plane_back(draft, machine, config_updated))
    last = draft.add(
        f"kubernetes/uncordon-{name}",
        "kubernetes.uncordon",
        f"Uncordon {name}",
        "Pods with local volumes on this node stay Pending until it is uncordoned.",
        CALL,
        last,
        settings={"node": name},
    )
    return [workloads_recovered(draft, [machine], *pods_back(draft, machine, last))]


def _kubernetes(draft: Draft, machines: Sequence[Machine], wanted: str) -> None:
    """Add a step per component and machine. API servers go first, because no component may be newer than they are."""
    control_plane = [machine for machine in machines if machine.role == "control-plane"]
    before: list[str] = []
    for component, config_path in PLACES.items():
        for machine in machines if component == "kubelet" else control_plane:
            is_api_server = component == "kube-apiserver"
            last = draft.add(
                f"kubernetes/{component}-{machine.name}",
                "kubernetes.version",
                f"Upgrade {component} on {machine.name} to {wanted}",
                _WHY.get(
                    component,
                    "This component is upgraded one node at a time; another replica takes over as leader.",
                ),
                PROGRAM,
                *before,
                settings={
                    "address": machine.address,
                    "node": machine.name,
                    "program": component,
                    "place": config_path,
                    "version": wanted,
                },
            )
            if is_api_server:
                last = draft.add(
                    f"kubernetes/api-after-{machine.name}",
                    "kubernetes.api",
                    "Wait for all Kubernetes API servers",
                    "This API server must be ready before the next one is upgraded.",
                    PROGRAM,
                    last,
                    settings={"control_plane": draft.control_plane},
                )
            before = [last]


_WHY = {
    "kube-apiserver": "API servers go first, as no component may be newer. Clients use another API server"
    " for a few seconds.",
    "kube-proxy": "Updates the DaemonSet image, which restarts kube-proxy on each node.",
    "kubelet": "The kubelet restarts; its pods keep running.",
}
