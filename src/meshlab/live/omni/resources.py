"""The resource types of Omni that meshlab reads and writes (facts: talos-omni-kubespan §6.5)."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.live.talos.resources import ResourceType

PREFIX = "omni.sidero.dev/"
LABEL_CLUSTER = f"{PREFIX}cluster"
LABEL_MACHINE_SET = f"{PREFIX}machine-set"
LABEL_MACHINE = f"{PREFIX}cluster-machine"
LABEL_OWN_MACHINE = f"{PREFIX}machine"
"""On a patch that a machine has in whatever cluster."""
LABEL_CONTROL_PLANE = f"{PREFIX}role-controlplane"
LABEL_WORKER = f"{PREFIX}role-worker"
LABEL_SYSTEM_PATCH = f"{PREFIX}system-patch"
LABEL_BY_CLASS = f"{PREFIX}managed-by-machine-set-node-controller"
"""On a node that Omni chose by itself, from a machine class."""
BY_TEMPLATE = f"{PREFIX}managed-by-cluster-templates"
CLUSTER_LOCKED = f"{PREFIX}cluster-locked"
LOCKED = f"{PREFIX}locked"
"""Annotations."""


def _kind(
    plural: str, message: str, namespace: str = "default", columns: tuple[tuple[str, str], ...] = ()
) -> ResourceType:
    return ResourceType(f"{plural}.omni.sidero.dev", namespace, "omni_specs", message, columns=columns)


CLUSTER = _kind(
    "Clusters",
    "ClusterSpec",
    columns=(("Talos Version", "{.talosversion}"), ("Kubernetes Version", "{.kubernetesversion}")),
)
MACHINE_SET = _kind("MachineSets", "MachineSetSpec")
MACHINE_SET_NODE = _kind("MachineSetNodes", "MachineSetNodeSpec")
CONFIG_PATCH = _kind("ConfigPatches", "ConfigPatchSpec")
EXTENSIONS = _kind("ExtensionsConfigurations", "ExtensionsConfigurationSpec")
MACHINE = _kind("Machines", "MachineSpec")
MACHINE_LABELS = _kind("MachineLabels", "MachineLabelsSpec")
MACHINE_CLASS = _kind("MachineClasses", "MachineClassSpec")
MACHINE_STATUS = _kind("MachineStatuses", "MachineStatusSpec")
MACHINE_SET_STATUS = _kind("MachineSetStatuses", "MachineSetStatusSpec")
CLUSTER_STATUS = _kind("ClusterStatuses", "ClusterStatusSpec")
CLUSTER_MACHINE_STATUS = _kind("ClusterMachineStatuses", "ClusterMachineStatusSpec")
TALOS_UPGRADE_STATUS = _kind("TalosUpgradeStatuses", "TalosUpgradeStatusSpec")
KUBERNETES_UPGRADE_STATUS = _kind("KubernetesUpgradeStatuses", "KubernetesUpgradeStatusSpec")
CLUSTER_BOOTSTRAP_STATUS = _kind("ClusterBootstrapStatuses", "ClusterBootstrapStatusSpec")
ROTATE = {
    "talos": _kind("RotateTalosCAs", "RotateTalosCASpec"),
    "kubernetes": _kind("RotateKubernetesCAs", "RotateKubernetesCASpec"),
}
"""By whose authority it is: each new version of one asks for another authority."""
ROTATION_STATUS = _kind("ClusterSecretsRotationStatuses", "ClusterSecretsRotationStatusSpec")
ROTATED = {of: f"{PREFIX}rotate-{of}-ca-version" for of in ROTATE}
"""Annotations of that status: the version of the request that Omni took up last."""
LINK = _kind("Links", "SiderolinkSpec")
"""A machine as it joined; without its link Omni forgets it."""
JOIN_TOKEN = _kind("JoinTokens", "JoinTokenSpec")
"""Its id is the token itself: it is not to be shown."""
JOIN_TOKEN_STATUS = _kind("JoinTokenStatuses", "JoinTokenStatusSpec")
NODE_TOKEN_STATUS = _kind("NodeUniqueTokenStatuses", "NodeUniqueTokenStatusSpec")
"""Whether a machine's own credential is on its disk or only in memory."""
INSTALL_DISK = _kind("MachineInstallDiskConfigs", "MachineInstallDiskConfigSpec")
INSTALL_DISK_API = 3
"""The API version (Omni 1.11) that has `INSTALL_DISK` and rejects ``machine.install.disk`` in patches."""
CURRENT_USER = _kind("CurrentUsers", "CurrentUserSpec", "virtual")
ROLES = ("None", "InfraProvider", "Reader", "Auditor", "Operator", "Admin")
"""From weakest to strongest (v1.10.4 ``client/pkg/access/role/role.go``)."""
TALOS_VERSION = _kind("TalosVersions", "TalosVersionSpec")
TALOS_EXTENSIONS = _kind("TalosExtensions", "TalosExtensionsSpec")
BACKUP_STORE = _kind("EtcdBackupStoreStatuses", "EtcdBackupStoreStatusSpec", "ephemeral")
"""Where Omni keeps backups of etcd, and what is wrong with that; there is one, `BACKUP_STORE_ID`."""
BACKUP_STORE_ID = "etcdbackup-store-status"
PERMISSIONS = _kind("Permissions", "PermissionsSpec", "virtual")
SYS_VERSION = ResourceType("SysVersions.system.sidero.dev", "ephemeral", "omni_specs", "SysVersionSpec")

OMNI_TYPES: Mapping[str, ResourceType] = {
    kind.name: kind
    for kind in (
        CLUSTER,
        MACHINE_SET,
        MACHINE_SET_NODE,
        CONFIG_PATCH,
        EXTENSIONS,
        MACHINE,
        MACHINE_LABELS,
        MACHINE_CLASS,
        MACHINE_STATUS,
        MACHINE_SET_STATUS,
        CLUSTER_STATUS,
        CLUSTER_MACHINE_STATUS,
        CLUSTER_BOOTSTRAP_STATUS,
        TALOS_UPGRADE_STATUS,
        KUBERNETES_UPGRADE_STATUS,
        *ROTATE.values(),
        ROTATION_STATUS,
        LINK,
        JOIN_TOKEN,
        JOIN_TOKEN_STATUS,
        NODE_TOKEN_STATUS,
        INSTALL_DISK,
        CURRENT_USER,
        TALOS_VERSION,
        TALOS_EXTENSIONS,
        BACKUP_STORE,
        PERMISSIONS,
        SYS_VERSION,
    )
}
