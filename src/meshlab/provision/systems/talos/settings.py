"""Derive the cluster-wide and per-node machine config settings from a topology."""

from dataclasses import replace
from urllib.parse import urlsplit

from meshlab.model import Machine, Topology, Workload
from meshlab.model.components import Versions
from meshlab.model.components.settings import ETCD_METRICS_FLAGS, VXLAN_OVERHEAD_BYTES
from meshlab.model.firewall.rules import has_peers_behind_flannel
from meshlab.provision.manifests.chains import CHAINS
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.machine_settings import (
    PlannedCluster,
    PlannedKubeSpan,
    PlannedNode,
)
from meshlab.provision.systems.talos.firewall import build_firewall_documents
from meshlab.provision.systems.talos.installer import list_schematic_extensions, spec_installer_image
from meshlab.provision.systems.talos.layout import build_disk_layout, build_disk_settings
from meshlab.provision.systems.talos.node_metadata import select_labels, select_taints
from meshlab.provision.systems.talos.patches.resolution import (
    disables_kubespan,
    list_patch_documents,
    resolve_patches,
    sets_time_servers,
)
from meshlab.provision.systems.talos.required_images import list_used_logins
from meshlab.provision.systems.talos.versions import select_config_images

KUBESPAN_PORT = 51820
"""Talos 1.13, pkg/machinery/constants."""
MESH_STEP = "talos/mesh"
_ETCD_DEFAULTS = {
    "heartbeat-interval": "100",
    "election-timeout": "1000",
    "quota-backend-bytes": "0",
    "pre-vote": "true",
}


def build_cluster_settings(builder: PlanBuilder) -> PlannedCluster:
    """Return the settings that all machine configs share."""
    topology = builder.topology
    overlay = builder.topology.overlay
    addresses = [machine.address for machine in topology.control_plane]
    endpoint = topology.networks.endpoint or f"https://{addresses[0]}:6443"
    names = [
        urlsplit(endpoint).hostname or "",
        *addresses,
        *(builder.target.dial(address) for address in addresses),
    ]
    if overlay and overlay.port != KUBESPAN_PORT:
        raise CannotPlan(f"{overlay.name}: the KubeSpan port must be {KUBESPAN_PORT}, got {overlay.port}")
    return PlannedCluster(
        name=topology.name,
        endpoint=endpoint,
        talos_version=topology.versions.talos,
        kubernetes_version=topology.versions.kubernetes,
        # `custom` would need manifest URLs for Talos to fetch, which a spec does not have.
        cni="flannel" if topology.versions.cni == "flannel" else "none",
        pod_subnets=(topology.networks.pods,),
        service_subnets=(topology.networks.services,),
        api_cert_sans=tuple(dict.fromkeys([*names, *topology.settings.cert_sans])),
        discovery_endpoint=topology.discovery.endpoint if topology.discovery else None,
        allow_scheduling_on_control_planes=bool(topology.settings.allow_scheduling),
        etcd_advertised_subnets=tuple(topology.settings.advertised_subnets),
        etcd_extra_args=_build_etcd_flags(topology),
        time_servers=_select_time_servers(builder),
        registry_logins=list_used_logins(builder),
        images=select_config_images(builder),
        flannel_policies=_validate_flannel_policies(topology.versions),
        flannel_mtu=_get_flannel_mtu(topology),
        flannel_keeps_ports=has_peers_behind_flannel(topology),
        kubespan=_build_kubespan_settings(builder),
    )


def _select_time_servers(builder: PlanBuilder) -> tuple[str, ...]:
    return () if sets_time_servers(builder) else tuple(builder.topology.networks.time_servers)


def _build_kubespan_settings(builder: PlanBuilder) -> PlannedKubeSpan | None:
    overlay = builder.topology.overlay
    if overlay is None:
        return PlannedKubeSpan() if uses_kubespan(builder) else None
    return PlannedKubeSpan(
        mtu=overlay.mtu,
        allow_down_peer_bypass=bool(overlay.allow_down_peer_bypass),
        advertise_kubernetes_networks=bool(overlay.advertise_kubernetes_networks),
        endpoint_filters=tuple(overlay.endpoint_filters),
    )


def uses_kubespan(builder: PlanBuilder) -> bool:
    """Return whether the spec has an overlay, or the cluster already runs KubeSpan and no patch turns it off."""
    if builder.topology.overlay:
        return True
    return MESH_STEP in builder.completed_steps and not disables_kubespan(builder)


def _validate_flannel_policies(versions: Versions) -> bool:
    if versions.flannel_policies and versions.cni != "flannel":
        raise CannotPlan(f"versions: flannel-policies requires cni: flannel, got {versions.cni}")
    if versions.flannel_policies and not versions.can_use_flannel_policies:
        raise CannotPlan(f"versions: flannel-policies needs Talos 1.13 or later, not {versions.talos}")
    return versions.uses_flannel_policies


def _get_flannel_mtu(topology: Topology) -> int:
    """Return the transport MTU that gives `pod-mtu`; 0 if Talos cannot set it, or defaults to it."""
    if not (topology.networks.pod_mtu and topology.versions.applies_pod_mtu):
        return 0
    mtu = topology.networks.pod_mtu + VXLAN_OVERHEAD_BYTES
    return 0 if topology.overlay and topology.overlay.mtu == mtu else mtu


def _build_etcd_flags(topology: Topology) -> dict[str, str]:
    """Return the etcd flags that differ from etcd's defaults (3.6, server/embed/config.go)."""
    group = next((group for group in topology.raft_groups if group.engine == "etcd"), None)
    if group is None:
        return {}
    if sorted(group.voters) != sorted(machine.name for machine in topology.control_plane):
        raise CannotPlan(f"{group.name}: on Talos, the etcd voters must be exactly the control-plane nodes")
    if not group.check_quorum:
        raise CannotPlan(
            f"{group.name}: `check-quorum: false` is for simulation only; etcd always enables it"
        )
    flags = {
        "heartbeat-interval": f"{group.heartbeat * 1000:.0f}",
        "election-timeout": f"{group.election * 1000:.0f}",
        "quota-backend-bytes": f"{group.quota:.0f}",
        "pre-vote": str(group.prevote).lower(),
    }
    return {flag: value for flag, value in flags.items() if value != _ETCD_DEFAULTS[flag]}


def build_node_settings(builder: PlanBuilder, machine: Machine) -> PlannedNode:
    """Return one machine's settings: role, certificate SANs, labels, taints, sysctls, disks, firewall and patches.

    Raises
    ------
    InputError
        A patch cannot be read, contradicts the spec or would be rejected by Talos.
    """
    topology = builder.topology
    site = next(candidate for candidate in topology.sites if candidate.name == machine.site)
    location_labels = {
        "topology.kubernetes.io/region": site.region or site.name,
        "topology.kubernetes.io/zone": machine.zone or site.name,
    }
    is_control_plane = machine.role == "control-plane"
    node = PlannedNode(
        role="controlplane" if is_control_plane else "worker",
        cert_sans=tuple(dict.fromkeys([machine.address, builder.target.dial(machine.address)])),
        labels=location_labels | select_labels(machine),
        sysctls=_build_sysctls(topology, machine),
        **vars(build_disk_settings(builder, machine)),
        taints=tuple(select_taints(machine, topology)),
        # As a setting of each machine, it reaches one at a time also through Omni.
        etcd_extra_args=dict(ETCD_METRICS_FLAGS) if topology.monitoring and is_control_plane else {},
        shutdown_grace_s=_get_shutdown_grace_s(builder, machine),
        firewall=tuple(build_firewall_documents(builder, machine)),
    )
    install_image = spec_installer_image(topology, machine)
    if builder.mode == "direct":  # Omni builds its own installers.
        extensions = tuple(list_schematic_extensions(topology, machine))
        node = replace(node, install_image=install_image or None, schematic_extensions=extensions)
    patches = resolve_patches(builder, machine, build_disk_layout(builder, machine))
    if not patches.references:
        return node
    if ("validated patches", machine) not in builder.cache:
        from meshlab.provision.systems.talos.patches.validation import validate_patches

        cluster = replace(build_cluster_settings(builder), initial_talos_version=builder.omni_layout_version)
        omni_encrypts = bool(topology.orchestrator and topology.orchestrator.disk_encryption)
        validate_patches(patches.patches, cluster.to_talos(), node.to_talos(), omni_encrypts=omni_encrypts)
        builder.cache["validated patches", machine] = True
    return replace(node, patches=patches.references)


def _build_sysctls(topology: Topology, machine: Machine) -> dict[str, str]:
    """Return the highest limits that the machine's chain nodes ask for, overridden by its own `sysctls`."""
    limits: dict[str, int] = {}
    for workload in topology.workloads:
        if workload.role in CHAINS and machine.name in workload.machines:
            chain = CHAINS[workload.role]
            for key, minimum in {**chain.required_sysctls, **chain.recommended_sysctls}.items():
                limits[key] = max(minimum, limits.get(key, 0))
    sysctls = {key: str(limit) for key, limit in limits.items()}
    return sysctls | dict(assignment.split("=", 1) for assignment in machine.sysctls)


def _get_shutdown_grace_s(builder: PlanBuilder, machine: Machine) -> int:
    """Return the longest grace period of a machine's chain nodes; 0 if it has none or a patch sets the kubelet's."""
    periods = [
        CHAINS[chain.role].grace_s
        for chain in builder.list_chain_workloads()
        if machine.name in chain.machines and chain.role in CHAINS
    ]
    if not periods or "shutdownGracePeriod" in str(list_patch_documents(builder, machine)):
        return 0
    return max(periods)


def get_volume_name(workload: Workload) -> str:
    """Return the name of a workload's user volume, which is mounted at ``/var/mnt/<name>``."""
    return workload.role
