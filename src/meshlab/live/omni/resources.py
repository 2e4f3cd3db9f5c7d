"""The Omni resource types, labels and annotations that meshlab uses."""

from collections.abc import Mapping

from meshlab.live.talos.resources import ResourceType

PREFIX = "omni.sidero.dev/"
LABEL_CLUSTER = f"{PREFIX}cluster"
LABEL_CLUSTER_UUID = f"{PREFIX}cluster-uuid"
LABEL_MACHINE_SET = f"{PREFIX}machine-set"
LABEL_MACHINE = f"{PREFIX}cluster-machine"
"""Marks a patch that applies to one machine in one cluster."""
LABEL_OWN_MACHINE = f"{PREFIX}machine"
"""Marks a patch that applies to a machine in any cluster."""
LABEL_CONTROL_PLANE = f"{PREFIX}role-controlplane"
LABEL_WORKER = f"{PREFIX}role-worker"
LABEL_SYSTEM_PATCH = f"{PREFIX}system-patch"
LABEL_BY_CLASS = f"{PREFIX}managed-by-machine-set-node-controller"
"""Marks a node that Omni allocated from a machine class."""
ANNOTATION_MANAGED_BY_TEMPLATE = f"{PREFIX}managed-by-cluster-templates"
ANNOTATION_CLUSTER_LOCKED = f"{PREFIX}cluster-locked"
ANNOTATION_LOCKED = f"{PREFIX}locked"


def _define_type(
    plural: str, message: str, namespace: str = "default", columns: tuple[tuple[str, str], ...] = ()
) -> ResourceType:
    """Define a type whose spec is the protobuf `message`. `columns` are (title, JSONPath) pairs for tables."""
    return ResourceType(f"{plural}.omni.sidero.dev", namespace, "omni_specs", message, columns=columns)


CLUSTER = _define_type(
    "Clusters",
    "ClusterSpec",
    columns=(("Talos Version", "{.talosversion}"), ("Kubernetes Version", "{.kubernetesversion}")),
)
MACHINE_SET = _define_type("MachineSets", "MachineSetSpec")
MACHINE_SET_NODE = _define_type("MachineSetNodes", "MachineSetNodeSpec")
CONFIG_PATCH = _define_type("ConfigPatches", "ConfigPatchSpec")
EXTENSIONS = _define_type("ExtensionsConfigurations", "ExtensionsConfigurationSpec")
MACHINE = _define_type("Machines", "MachineSpec")
MACHINE_LABELS = _define_type("MachineLabels", "MachineLabelsSpec")
MACHINE_CLASS = _define_type("MachineClasses", "MachineClassSpec")
MACHINE_STATUS = _define_type("MachineStatuses", "MachineStatusSpec")
MACHINE_SET_STATUS = _define_type("MachineSetStatuses", "MachineSetStatusSpec")
CLUSTER_STATUS = _define_type("ClusterStatuses", "ClusterStatusSpec")
CLUSTER_MACHINE_STATUS = _define_type("ClusterMachineStatuses", "ClusterMachineStatusSpec")
CONFIG_STATUS = _define_type("ClusterMachineConfigStatuses", "ClusterMachineConfigStatusSpec")
"""Has the hash of the config that a machine runs. If a config needs a reboot, the hash changes after it."""
TALOS_UPGRADE_STATUS = _define_type("TalosUpgradeStatuses", "TalosUpgradeStatusSpec")
KUBERNETES_UPGRADE_STATUS = _define_type("KubernetesUpgradeStatuses", "KubernetesUpgradeStatusSpec")
CLUSTER_BOOTSTRAP_STATUS = _define_type("ClusterBootstrapStatuses", "ClusterBootstrapStatusSpec")
CA_ROTATION_TYPES = {
    "talos": _define_type("RotateTalosCAs", "RotateTalosCASpec"),
    "kubernetes": _define_type("RotateKubernetesCAs", "RotateKubernetesCASpec"),
}
"""Rotation requests by CA. Each new resource version triggers a rotation."""
ROTATION_STATUS = _define_type("ClusterSecretsRotationStatuses", "ClusterSecretsRotationStatusSpec")
ROTATION_VERSION_ANNOTATIONS = {ca: f"{PREFIX}rotate-{ca}-ca-version" for ca in CA_ROTATION_TYPES}
"""Annotations on `ROTATION_STATUS` with the last request version that Omni accepted, by CA."""
LINK = _define_type("Links", "SiderolinkSpec")
"""A machine's SideroLink connection. Deleting it removes the machine from Omni."""
JOIN_TOKEN = _define_type("JoinTokens", "JoinTokenSpec")
"""The resource ID is the secret token and must not be displayed."""
JOIN_TOKEN_STATUS = _define_type("JoinTokenStatuses", "JoinTokenStatusSpec")
NODE_TOKEN_STATUS = _define_type("NodeUniqueTokenStatuses", "NodeUniqueTokenStatusSpec")
"""Whether a machine's own credential is on its disk or only in memory."""
INSTALL_DISK = _define_type("MachineInstallDiskConfigs", "MachineInstallDiskConfigSpec")
INSTALL_DISK_API_VERSION = 3
"""The API version (Omni 1.11) that has `INSTALL_DISK` and rejects ``machine.install.disk`` in patches."""
CURRENT_USER = _define_type("CurrentUsers", "CurrentUserSpec", "virtual")
ROLES = ("None", "InfraProvider", "Reader", "Auditor", "Operator", "Admin")
"""From weakest to strongest (v1.10.4 ``client/pkg/access/role/role.go``)."""
TALOS_VERSION = _define_type("TalosVersions", "TalosVersionSpec")
TALOS_EXTENSIONS = _define_type("TalosExtensions", "TalosExtensionsSpec")
BACKUP = _define_type("EtcdBackups", "EtcdBackupSpec", "external")
"""A file in the backup store. It can be listed only by `LABEL_CLUSTER`."""
BACKUP_STATUS = _define_type("EtcdBackupStatuses", "EtcdBackupStatusSpec", "metrics")
BACKUP_STORE = _define_type("EtcdBackupStoreStatuses", "EtcdBackupStoreStatusSpec", "ephemeral")
"""The location and errors of the etcd backup store. A singleton with the ID `BACKUP_STORE_ID`."""
BACKUP_STORE_ID = "etcdbackup-store-status"
PERMISSIONS = _define_type("Permissions", "PermissionsSpec", "virtual")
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
        CONFIG_STATUS,
        CLUSTER_BOOTSTRAP_STATUS,
        TALOS_UPGRADE_STATUS,
        KUBERNETES_UPGRADE_STATUS,
        *CA_ROTATION_TYPES.values(),
        ROTATION_STATUS,
        LINK,
        JOIN_TOKEN,
        JOIN_TOKEN_STATUS,
        NODE_TOKEN_STATUS,
        INSTALL_DISK,
        CURRENT_USER,
        TALOS_VERSION,
        TALOS_EXTENSIONS,
        BACKUP,
        BACKUP_STATUS,
        BACKUP_STORE,
        PERMISSIONS,
        SYS_VERSION,
    )
}
