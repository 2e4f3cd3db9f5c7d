"""The settings from which a step generates machine configs, as a plan stores them.

`meshlab.live.talos.settings` explains the fields of the same names. These records add what the guards need to know,
and name secrets only by reference.
"""

from dataclasses import dataclass, field, fields
from typing import Any, Literal

from meshlab.live.talos.settings import ClusterSettings, KubeSpanSettings, NodeSettings, Role, UserVolume
from meshlab.provision.plan.settings import setting


@dataclass(frozen=True, kw_only=True)
class PlannedKubeSpan:
    """The KubeSpan options that a spec can set."""

    mtu: int | None = setting(default=None, always=True)
    allow_down_peer_bypass: bool = setting(default=False, always=True)
    advertise_kubernetes_networks: bool = setting(default=False, always=True)
    endpoint_filters: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class PlannedCluster:
    """The settings that all machine configs share.

    Attributes
    ----------
    registry_logins
        The registries in use for which the target has a login. The logins themselves are read when the step runs.
    initial_talos_version
        The version that Omni created the cluster with. It is read from Omni, so no plan stores it.
    """

    name: str
    endpoint: str
    talos_version: str
    kubernetes_version: str
    cni: Literal["flannel", "none"]
    pod_subnets: tuple[str, ...]
    service_subnets: tuple[str, ...]
    api_cert_sans: tuple[str, ...]
    discovery_endpoint: str | None
    kubespan: PlannedKubeSpan | None
    allow_scheduling_on_control_planes: bool = False
    etcd_advertised_subnets: tuple[str, ...] = ()
    etcd_extra_args: dict[str, str] = field(default_factory=dict)
    time_servers: tuple[str, ...] = ()
    registry_logins: tuple[str, ...] = ()
    images: dict[str, str] = field(default_factory=dict)
    flannel_policies: bool = False
    flannel_mtu: int = 0
    flannel_keeps_ports: bool = False
    initial_talos_version: str = ""

    def to_talos(self) -> ClusterSettings:
        """Return the settings in the form that the config generator takes."""
        arguments = _select_arguments(self, ClusterSettings)
        if self.kubespan is not None:
            arguments["kubespan"] = KubeSpanSettings(**_select_arguments(self.kubespan, KubeSpanSettings))
        return ClusterSettings(**arguments)


@dataclass(frozen=True, kw_only=True)
class PlannedVolume:
    """A user volume. Without a `max_size`, it fills its disk."""

    name: str
    disk_match: str
    min_size: str
    max_size: str | None
    kms_endpoint: str = ""


@dataclass(frozen=True, kw_only=True)
class DiskSettings:
    """Where a machine installs Talos and keeps its volumes.

    Attributes
    ----------
    extra_documents
        The ``VolumeConfig`` that limits EPHEMERAL, if user volumes share the system disk.
    disk_selector
        The ``machine.install.diskSelector`` of the patches. It takes precedence over `install_disk`.
    selector_must_agree
        Whether that selector must match `install_disk`. Omni is always told the disk by name.
    patched_volumes
        The partition labels of the patches' own volumes that may be placed on a data disk.
    encrypt_volumes
        Whether new user volumes are encrypted with Omni's key management service.
    """

    hostname: str
    install_disk: str
    user_volumes: tuple[PlannedVolume, ...] = setting(default=(), always=True)
    extra_documents: tuple[dict[str, Any], ...] = setting(default=(), always=True)
    disk_selector: dict[str, str] = field(default_factory=dict)
    selector_must_agree: bool = False
    patched_volumes: tuple[str, ...] = ()
    encrypt_volumes: bool = False

    @property
    def has_volumes(self) -> bool:
        """Whether the spec or a patch adds a volume, which Talos may create on a data disk."""
        return bool(self.user_volumes or self.patched_volumes)

    def without_volumes(self) -> DiskSettings:
        """Return only the settings that select the install disk."""
        return DiskSettings(
            hostname=self.hostname,
            install_disk=self.install_disk,
            disk_selector=self.disk_selector,
            selector_must_agree=self.selector_must_agree,
        )


@dataclass(frozen=True, kw_only=True)
class PatchReference:
    """A user's patch, named by its `source` and the `digest` of its text. A `shared` one is the whole cluster's."""

    source: str
    digest: str
    shared: bool


@dataclass(frozen=True, kw_only=True)
class _NodeBasics:
    """The fields of `PlannedNode` that a plan stores before those of its disks."""

    role: Role
    cert_sans: tuple[str, ...]
    labels: dict[str, str]
    sysctls: dict[str, str]


@dataclass(frozen=True, kw_only=True)
class PlannedNode(DiskSettings, _NodeBasics):
    """The settings of one machine's config.

    Attributes
    ----------
    schematic_extensions
        The system extensions from which meshlab derived `install_image`.
    patches
        The user's patches, in the order in which they apply.
    """

    taints: tuple[str, ...] = ()
    etcd_extra_args: dict[str, str] = field(default_factory=dict)
    shutdown_grace_s: int = 0
    firewall: tuple[dict[str, Any], ...] = ()
    install_image: str | None = None
    schematic_extensions: tuple[str, ...] = ()
    patches: tuple[PatchReference, ...] = ()

    def to_talos(self) -> NodeSettings:
        """Return the settings in the form that the config generator takes."""
        arguments = _select_arguments(self, NodeSettings)
        arguments["user_volumes"] = tuple(
            UserVolume(**_select_arguments(volume, UserVolume)) for volume in self.user_volumes
        )
        return NodeSettings(**arguments)


def _select_arguments(record: Any, target_type: type[Any]) -> dict[str, Any]:
    """Return the values of a record's fields that another dataclass has too."""
    accepted = {declared.name for declared in fields(target_type)}
    return {name: value for name, value in vars(record).items() if name in accepted}
