"""The settings that meshlab manages, which a patch may repeat but not change.

A repeated setting is removed from the patch, so that the spec remains its only source: Omni forbids several of them in
patches, and Talos rejects some that are set in two documents. Both layouts are listed, the v1alpha1 fields and the
documents of Talos 1.14.
"""

import ipaddress
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.config_layout.folding import CONTROL_PLANE_ROLE, find_document_key
from meshlab.live.talos.config_schema.images import KUBERNETES_IMAGES, get_kubernetes_image
from meshlab.live.talos.config_schema.minors import get_default_installer
from meshlab.live.talos.patch import get_typed_value, is_deletion
from meshlab.model import Machine, Topology
from meshlab.model.assumptions.observed import without_observed_values
from meshlab.model.components import is_specified
from meshlab.model.components.settings import ETCD_METRICS_FLAGS, VXLAN_OVERHEAD_BYTES
from meshlab.model.spec.talos_options import resolve_talos_options
from meshlab.provision.plan.machine_settings import (
    DiskSettings,
)

Predicate = Callable[[Any], bool]

_KEY_FIELDS = (
    "machine.token",
    "machine.ca",
    "machine.acceptedCAs",
    "cluster.id",
    "cluster.secret",
    "cluster.token",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
    "cluster.etcd.ca",
    "cluster.secretboxEncryptionSecret",
    "cluster.aescbcEncryptionSecret",
    "DiscoveryIdentityConfig",
    "EtcdCAConfig",
    "KubeAPIServerCAConfig",
    "KubeAggregatorCAConfig",
    "KubeEtcdEncryptionConfig",
    "KubeServiceAccountConfig.issuer",
)


@dataclass(frozen=True)
class ManagedSetting:
    """A setting at `path` in the documents of `kind`, which is empty for the v1alpha1 document.

    Attributes
    ----------
    hint
        Tells the user where to set it instead.
    accepts
        Whether a patch's value agrees with the spec. It is called with the deletion if a patch deletes the setting.
    stays
        Whether an accepted value stays in the patch.
    name
        Limits the setting to the document of this name.
    """

    kind: str
    path: tuple[str, ...]
    hint: str
    accepts: Predicate
    stays: bool = False
    name: str = ""

    def __str__(self) -> str:
        return ".".join(filter(None, (f"{self.kind} {self.name}".strip(), *self.path)))


def _define(
    fields: str, hint: str, accepts: Predicate, *, key: str = "", stays: bool = False, name: str = ""
) -> Iterator[ManagedSetting]:
    """Define a setting for each space-separated dotted path. `key` is a last key that can contain dots.

    A path that starts with a capital letter starts with the kind of its document.
    """
    for field in fields.split():
        parts = (*field.split("."), *([key] if key else []))
        kind, path = (parts[0], parts[1:]) if field[0].isupper() else ("", parts)
        yield ManagedSetting(kind, path, hint, accepts, stays=stays, name=name)


def _never(value: Any) -> bool:
    return False


def _equals(*expected: Any, deletable: bool = False) -> Predicate:
    """Accept a value whose text, or whose converted value, is one of `expected`."""

    def accepts(value: Any) -> bool:
        if is_deletion(value):
            return deletable
        return value in expected or get_typed_value(value) in expected

    return accepts


def list_managed_settings(
    topology: Topology, machine: Machine, disk_layout: DiskSettings, *, omni: bool
) -> list[ManagedSetting]:
    """Return the settings that meshlab manages on a machine. `disk_layout` has its user volumes."""
    return [
        *_define(" ".join(_KEY_FIELDS), "remove it: the cluster's keys are generated at bring-up", _never),
        *_list_identity_settings(topology, machine, omni),
        *_list_image_settings(topology, machine),
        *_list_network_settings(topology),
        *_list_control_plane_settings(topology),
        *_list_node_settings(machine),
        *_list_disk_settings(machine, disk_layout),
        *(_list_omni_settings() if omni else ()),
    ]


def _list_identity_settings(topology: Topology, machine: Machine, omni: bool) -> Iterator[ManagedSetting]:
    role = "controlplane" if machine.role == "control-plane" else "worker"
    endpoint = topology.networks.endpoint or f"https://{topology.control_plane[0].address}:6443"
    name_hint = "set the machine's `name` in the spec"
    yield from _define("machine.type", "set the machine's `role` in the spec", _equals(role))
    yield from _define("machine.network.hostname", name_hint, _equals(machine.name, deletable=True))
    yield from _define("HostnameConfig.hostname", name_hint, _equals(machine.name, deletable=True))
    # The machine's name overrides either value, and Talos rejects `true` beside a HostnameConfig.
    yield from _define("machine.features.stableHostname", name_hint, _equals(True, False, deletable=True))
    yield from _define("HostnameConfig.auto", name_hint, _equals("off", deletable=True))
    yield from _define(
        "cluster.clusterName KubeClusterConfig.clusterName", "set `name` in the spec", _equals(topology.name)
    )
    if omni or machine.role == "control-plane":  # A remote worker may need another route to the API.
        yield from _define(
            "cluster.controlPlane.endpoint KubeClusterConfig.endpoint",
            "set `networks.endpoint` in the spec",
            _equals(endpoint),
        )
    yield from _define(
        "cluster.controlPlane.localAPIServerPort KubeAPIServerConfig.apiPort",
        "remove it: meshlab connects to port 6443",
        _equals(6443),
    )


def _list_image_settings(topology: Topology, machine: Machine) -> Iterator[ManagedSetting]:
    versions = topology.versions
    images = dict(versions.images)
    for component, image in KUBERNETES_IMAGES.items():
        document_key = find_document_key(image.path)
        yield from _define(
            f"{image.path} {'.'.join(document_key or ())}",
            f"set `versions.kubernetes` or `versions.images.{component}` in the spec",
            # Deleting its document disables kube-proxy.
            _equals(
                get_kubernetes_image(component, versions.kubernetes, images),
                deletable=component == "kube-proxy",
            ),
        )
    for component, fields in (
        ("etcd", "cluster.etcd.image"),
        ("coredns", "cluster.coreDNS.image KubeCoreDNSConfig.image"),
    ):
        if component in images:
            yield from _define(
                fields, f"set `versions.images.{component}` in the spec", _equals(images[component])
            )
    installer = resolve_talos_options(topology, machine).installer_image or get_default_installer(
        versions.talos
    )
    yield from _define(
        "machine.install.image UnattendedInstallConfig.installer.image",
        "set `installer-image` in the spec",
        _equals(installer, f"{installer}:{versions.talos}"),
    )


def _starts_with_network(expected: str) -> Predicate:
    """Accept a list of CIDRs that starts with the spec's. A second one makes the cluster dual-stack."""

    def accepts(value: Any) -> bool:
        if not isinstance(value, list) or not value:
            return False
        try:
            return ipaddress.ip_network(str(value[0])) == ipaddress.ip_network(expected)
        except ValueError:
            return False

    return accepts


def _list_network_settings(topology: Topology) -> Iterator[ManagedSetting]:
    networks, overlay = topology.networks, topology.overlay
    for key, spec_key, cidr in (("pod", "pods", networks.pods), ("service", "services", networks.services)):
        yield from _define(
            f"cluster.network.{key}Subnets KubeNetworkConfig.{key}Subnets",
            f"set `networks.{spec_key}` in the spec to the first of these ranges",
            _starts_with_network(cidr),
            stays=True,
        )
    flannel = topology.versions.cni == "flannel"
    cni_hint = "set `versions.cni` in the spec"
    cni_names = ("flannel",) if flannel else ("none", "custom")
    yield from _define("cluster.network.cni.name", cni_hint, _equals(*cni_names), stays=True)
    yield from _define(
        "KubeFlannelCNIConfig", cni_hint, lambda value: is_deletion(value) != flannel, stays=True
    )
    yield from _define(
        "cluster.network.cni.flannel.kubeNetworkPoliciesEnabled KubeFlannelCNIConfig.kubeNetworkPoliciesEnabled",
        "set `versions.flannel-policies` in the spec",
        _equals(topology.versions.uses_flannel_policies, deletable=not flannel),
    )
    if flannel and networks.pod_mtu:
        yield from _define(
            "KubeFlannelCNIConfig.backendMTU",
            f"set `networks.pod-mtu` in the spec to {VXLAN_OVERHEAD_BYTES} less",
            _equals(networks.pod_mtu + VXLAN_OVERHEAD_BYTES),
            stays=True,
        )
    if networks.time_servers:
        yield from _define(
            "machine.time.servers TimeSyncConfig.ntp.servers",
            "list the same servers as `networks.time-servers`, or remove that key from the spec",
            _equals(list(networks.time_servers)),
            stays=True,
        )
    yield from _define(
        "machine.network.kubespan.enabled KubeSpanConfig.enabled",
        "remove `overlay` from the spec" if overlay else "add `overlay` to the spec",
        _equals(overlay is not None, deletable=overlay is None),
    )
    if overlay is None:
        return
    for key, spec_key, value in (
        ("mtu", "mtu", overlay.mtu),
        ("allowDownPeerBypass", "allow-down-peer-bypass", overlay.allow_down_peer_bypass),
        (
            "advertiseKubernetesNetworks",
            "advertise-kubernetes-networks",
            overlay.advertise_kubernetes_networks,
        ),
        ("filters.endpoints", "endpoint-filters", list(overlay.endpoint_filters)),
    ):
        fields = f"machine.network.kubespan.{key} KubeSpanConfig.{key}"
        yield from _define(fields, f"set `overlay.{spec_key}` in the spec", _equals(value))
    discovery_hint = "KubeSpan needs discovery; remove it, or remove `overlay` from the spec"
    yield from _define("cluster.discovery.enabled", discovery_hint, _equals(True))
    yield from _define("cluster.discovery.registries.service.disabled", discovery_hint, _equals(False))
    if topology.discovery:
        url = topology.discovery.endpoint.rstrip("/")
        endpoint_hint = "set `discovery.endpoint` in the spec"
        accepts = _equals(url, f"{url}/")
        yield from _define("cluster.discovery.registries.service.endpoint", endpoint_hint, accepts)
        yield from _define("DiscoveryServiceConfig.endpoint", endpoint_hint, accepts, name="default")


def _list_control_plane_settings(topology: Topology) -> Iterator[ManagedSetting]:
    allowed = topology.settings.allow_scheduling
    hint = "set `control-plane.allow-scheduling` in the spec"
    fields = "cluster.allowSchedulingOnControlPlanes cluster.allowSchedulingOnMasters"
    yield from _define(fields, hint, _equals(allowed))
    yield from _define(
        "KubeNodeConfig.taints", hint, lambda value: is_deletion(value) == allowed, key=CONTROL_PLANE_ROLE
    )
    if subnets := list(topology.settings.advertised_subnets):
        yield from _define(
            "cluster.etcd.advertisedSubnets",
            "list the same ranges as `control-plane.advertised-subnets`, or remove that key from the spec",
            lambda value: (
                isinstance(value, list) and [s for s in value if not str(s).startswith("!")] == subnets
            ),
            stays=True,
        )
    if etcd := next((group for group in topology.raft_groups if group.engine == "etcd"), None):
        for flag, spec_key, value in (
            ("heartbeat-interval", "heartbeat", f"{etcd.heartbeat * 1000:.0f}"),
            ("election-timeout", "election", f"{etcd.election * 1000:.0f}"),
            ("quota-backend-bytes", "quota", f"{etcd.quota:.0f}"),
            ("pre-vote", "prevote", str(etcd.prevote).lower()),
        ):
            hint = f"set `{spec_key}` of the Raft group {etcd.name} in the spec"
            yield from _define("cluster.etcd.extraArgs", hint, _equals(value), key=flag)
    if topology.monitoring:
        for flag, value in ETCD_METRICS_FLAGS.items():
            yield from _define(
                "cluster.etcd.extraArgs", "remove it: `monitoring` sets it", _equals(value), key=flag
            )


def _list_node_settings(machine: Machine) -> Iterator[ManagedSetting]:
    for key, value in without_observed_values(machine).labels:
        hint = f"change the `labels` of {machine.name} in the spec"
        yield from _define(
            "machine.nodeLabels KubeNodeConfig.labels", hint, _equals(value), key=key, stays=True
        )
    for key, _, value in (assignment.partition("=") for assignment in machine.sysctls):
        hint = f"change the `sysctls` of {machine.name} in the spec"
        yield from _define("machine.sysctls SysctlConfig.params", hint, _equals(value), key=key, stays=True)


def _list_disk_settings(machine: Machine, disk_layout: DiskSettings) -> Iterator[ManagedSetting]:
    is_stated = is_specified(machine, "disks") and any(disk.system for disk in machine.disks)
    yield from _define(
        "machine.install.disk",
        f"set the `system: true` disk of {machine.name} in the spec",
        lambda value: isinstance(value, str) and (not is_stated or value == disk_layout.install_disk),
    )
    yield from _define(
        "UnattendedInstallConfig.provisioning.diskSelector",
        "use `machine.install.diskSelector`: meshlab cannot tell which disk a CEL expression would wipe",
        _never,
    )
    for volume in disk_layout.user_volumes:
        hint = "set the workload's `storage` and the machine's `disks` in the spec"
        fields = "UserVolumeConfig.provisioning UserVolumeConfig.volumeType"
        yield from _define(fields, hint, _never, name=volume.name)
    for document in disk_layout.extra_documents:
        hint = (
            f"remove it: {machine.name} has user volumes on its system disk, which need the remaining space"
        )
        yield from _define("VolumeConfig.provisioning", hint, _never, name=document["name"])


def _list_omni_settings() -> Iterator[ManagedSetting]:
    """List what only Omni forbids (b1ea5df2, ``client/pkg/omni/resources/omni/config_patch.go``)."""
    yield from _define(
        "machine.features.kubernetesTalosAPIAccess.allowedRoles KubeTalosAPIAccessConfig.allowedRoles",
        "Omni does not allow the role os:admin",
        lambda value: not isinstance(value, list) or "os:admin" not in value,
        stays=True,
    )
    yield from _define("machine.install.extensions", "set `extensions` in the spec", _never)
    yield from _define("UnattendedInstallConfig", "remove it: Omni installs Talos", _never)
