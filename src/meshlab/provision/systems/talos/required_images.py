"""The container images that a cluster's machines pull, and the registry logins that these need."""

import re
from collections.abc import Iterable
from contextlib import suppress

from meshlab.live.registry import ImageReference, RegistryError
from meshlab.live.registry_auth import (
    REGISTRY_HOST_PATTERN,
    normalize_registry_host,
    read_logins,
)
from meshlab.live.talos.config_schema.images import KUBERNETES_IMAGES, get_kubernetes_image
from meshlab.live.talos.config_schema.minors import (
    COREDNS_IMAGE,
    FLANNEL_IMAGE,
    NETWORK_POLICY_IMAGE,
    get_bundled_tags,
    get_default_installer,
)
from meshlab.model import Machine
from meshlab.model.profiles.clients import get_deployment
from meshlab.provision.manifests import backups, initial_data, probe
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.talos.installer import spec_installer_image
from meshlab.provision.systems.talos.patches.resolution import list_patch_documents
from meshlab.review.compatibility import format_version, parse_version
from meshlab.review.upgrade.bundled_etcd import find_bundled_etcd


def list_required_images(builder: PlanBuilder) -> dict[str, list[Machine]]:
    """Return the images that a bring-up pulls, each with the machines that may run it."""
    topology = builder.topology
    versions = builder.topology.versions
    machines_by_image: dict[str, list[Machine]] = {}

    def add(image: str, machines: Iterable[Machine]) -> None:
        for machine in machines:
            machines_by_image.setdefault(image, []).append(machine)

    overrides = dict(versions.images)
    for workload in topology.workloads:
        containers = get_deployment(workload).containers if workload.is_blockchain else ()
        images = [
            container.select_image(workload.image, workload.consensus_image) for container in containers
        ]
        if workload.initial_data and not workload.initial_data.is_snapshot:
            images.append(initial_data.get_image(versions))
        for image in images or [workload.image]:
            add(image, map(topology.machine, workload.machines))
    for machine in topology.machines:
        if builder.mode == "direct" and machine not in builder.cloud_machines:
            add(spec_installer_image(topology, machine) or get_default_installer(versions.talos), [machine])
    for name in KUBERNETES_IMAGES:
        machines = topology.machines if name in ("kubelet", "kube-proxy") else topology.control_plane
        add(get_kubernetes_image(name, versions.kubernetes, overrides), machines)
    if "etcd" in overrides:
        add(overrides["etcd"], topology.control_plane)
    elif etcd := find_bundled_etcd(parse_version(versions.talos), topology):
        add(f"registry.k8s.io/etcd:v{format_version(etcd)}", topology.control_plane)
    if "coredns" in overrides:
        add(overrides["coredns"], topology.machines)
    enabled = {
        COREDNS_IMAGE: "coredns" not in overrides,
        FLANNEL_IMAGE: versions.cni == "flannel",
        NETWORK_POLICY_IMAGE: versions.uses_flannel_policies,
    }
    for repository, tag in get_bundled_tags(versions.talos).items():
        if enabled.get(repository, True):
            add(f"{repository}:{tag}", topology.machines)
    if topology.backups:
        add(backups.get_upload_image(topology), topology.control_plane)
        if builder.mode == "direct":
            add(backups.get_talosctl_image(topology), topology.control_plane)
    if builder.target.real:
        add(probe.get_image(versions), topology.machines)
    return machines_by_image


def list_used_logins(builder: PlanBuilder) -> tuple[str, ...]:
    """Return the registries whose login the machines get: those of the required images, and those that a patch names.

    A patch can name a mirror, or the image of a static pod or of an inline manifest.
    """
    logins = read_logins(builder.target.registry_auth_file)
    if not logins:
        return ()
    used = set()
    for image in list_required_images(builder):
        with suppress(RegistryError):  # `check_images` reports it.
            used.add(ImageReference.parse(image).host)
    for machine in builder.topology.machines:
        hosts = re.findall(REGISTRY_HOST_PATTERN, str(list_patch_documents(builder, machine)))
        used.update(map(normalize_registry_host, hosts))
    return tuple(host for host in logins if host in used)
