"""Validate writes to Omni resources.

Based on v1.10.4 ``runtime/omni/validations`` and ``client/pkg/omni/resources/omni/config_patch.go``. Each
``_check_*`` function yields one message per problem.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.image_catalog import EXTENSIONS
from meshlab.emulate.omni.machine_classes import find_version_conflict, is_valid_selector
from meshlab.emulate.omni.versions import is_supported_upgrade, read_release
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.review.compatibility import parse_version

FORBIDDEN_PATCH_FIELDS = (
    "cluster.clusterName",
    "cluster.id",
    "cluster.controlPlane.endpoint",
    "cluster.token",
    "cluster.secret",
    "cluster.aescbcEncryptionSecret",
    "cluster.secretboxEncryptionSecret",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.serviceAccount",
    "cluster.etcd.ca",
    "machine.token",
    "machine.ca",
    "machine.type",
    "machine.install.extensions",
    "machine.acceptedCAs",
)
"""Machine configuration fields that only Omni may set."""
FORBIDDEN_PATCH_KINDS = (
    "DiscoveryIdentityConfig",
    "EtcdCAConfig",
    "KubeAggregatorCAConfig",
    "KubeAPIServerCAConfig",
    "KubeClusterConfig",
    "KubeEtcdEncryptionConfig",
    "UnattendedInstallConfig",
)
"""Documents that only Omni may set (b1ea5df2 ``config_patch.go``, and the upgrade notes of 1.15.2)."""


def has_install_disks(store: ResourceStore) -> bool:
    """Return whether the emulated release selects install disks by resource (commit 80c4a455)."""
    return any(
        version.backend_api_version >= types.INSTALL_DISK_API_VERSION
        for version in store.specs(types.SYS_VERSION).values()
    )


def validate_resource(store: ResourceStore, kind: Any, resource: Any) -> None:
    """Raise `TalosRpcError` with all problems if Omni would reject this resource."""
    spec = kind.spec_class.FromString(resource.spec.proto_spec)
    check = _CHECKS.get(kind.name)
    problems = list(check(store, resource.metadata, spec)) if check else []
    problems += _check_cluster_lock(store, kind, resource.metadata)
    if problems:
        raise TalosRpcError("INVALID_ARGUMENT", f"failed to validate: {'; '.join(problems)}")


def is_cluster_locked(store: ResourceStore, cluster: str) -> bool:
    resource = store.get(types.CLUSTER, cluster)
    return resource is not None and types.ANNOTATION_CLUSTER_LOCKED in resource.metadata.annotations


def is_machine_locked(store: ResourceStore, uuid: str) -> bool:
    """Return whether a lock holds back the config changes and upgrades of a worker."""
    node = store.get(types.MACHINE_SET_NODE, uuid)
    return node is not None and types.ANNOTATION_LOCKED in node.metadata.annotations


def _check_cluster_lock(store: ResourceStore, kind: Any, metadata: Any) -> Iterator[str]:
    """Like Omni (commit b1ea5df2), accept config patches and an update that sets or removes the lock."""
    if kind is types.CLUSTER:
        cluster = metadata.id
        is_subject_to_lock = types.ANNOTATION_CLUSTER_LOCKED in metadata.annotations
    else:
        is_new_set = kind is types.MACHINE_SET and store.get(kind, metadata.id) is None
        cluster = metadata.labels.get(types.LABEL_CLUSTER, "")
        is_subject_to_lock = is_new_set or kind is types.MACHINE_SET_NODE
    if is_subject_to_lock and is_cluster_locked(store, cluster):
        yield f'writing "{metadata.id}" is not allowed: the cluster "{cluster}" is locked'


def require_unlocked(store: ResourceStore, kind: Any, metadata: Any) -> None:
    """Reject the teardown of a locked cluster, its machine sets and nodes, or a locked node."""
    if kind not in (types.CLUSTER, types.MACHINE_SET, types.MACHINE_SET_NODE):
        return
    cluster = metadata.id if kind is types.CLUSTER else metadata.labels.get(types.LABEL_CLUSTER, "")
    refusal = "failed to validate: deletion is not allowed"
    if is_cluster_locked(store, cluster):
        raise TalosRpcError("INVALID_ARGUMENT", f'{refusal}: the cluster "{cluster}" is locked')
    if types.ANNOTATION_LOCKED in metadata.annotations:
        raise TalosRpcError("INVALID_ARGUMENT", f"{refusal}: machine set node is locked")


def require_unused(store: ResourceStore, kind: Any, id: str) -> None:
    """Raise `TalosRpcError` if the resource is a machine class that a machine set still uses."""
    sets = store.specs(types.MACHINE_SET) if kind is types.MACHINE_CLASS else {}
    if dependent_sets := [name for name, spec in sets.items() if spec.machine_allocation.name == id]:
        message = f"can not delete the machine class as it is still in use by machine sets: {', '.join(dependent_sets)}"
        raise TalosRpcError("INVALID_ARGUMENT", f"failed to validate: {message}")


def _check_machine_class(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    if not spec.match_labels:
        yield "machine class should either have auto provision or match labels set"
    yield from (
        f"failed to parse matchLabels: {selector}"
        for selector in spec.match_labels
        if not is_valid_selector(selector)
    )


def _check_cluster(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    talos_release = store.spec(types.TALOS_VERSION, spec.talos_version)
    if talos_release is None:
        yield f'invalid talos version "{spec.talos_version}": resource doesn\'t exist'
    elif spec.kubernetes_version not in talos_release.compatible_kubernetes_versions:
        yield (
            f'invalid kubernetes version "{spec.kubernetes_version}": is not compatible with talos version '
            f'"{spec.talos_version}"'
        )
    if (
        spec.HasField("backup_configuration")
        and not 3600 <= spec.backup_configuration.interval.seconds <= 86400
    ):
        yield "backup interval must be greater than 1h0m0s and less than 24h0m0s"
    current_spec = store.spec(types.CLUSTER, metadata.id)
    if current_spec is None:
        return
    if parse_version(spec.talos_version)[:2] < parse_version(current_spec.talos_version)[:2]:
        yield f'downgrading from version "{current_spec.talos_version}" to "{spec.talos_version}" is not supported'
    if spec.features.disk_encryption != current_spec.features.disk_encryption:
        yield "updating disk encryption settings is not allowed"
    changes_talos = spec.talos_version != current_spec.talos_version
    changes_kubernetes = spec.kubernetes_version != current_spec.kubernetes_version
    if changes_talos and changes_kubernetes and read_release(store) >= (1, 13):  # v1.13.0 ``version.go``
        yield "the Talos and Kubernetes versions cannot be updated at the same time"
    upgrade = store.spec(types.KUBERNETES_UPGRADE_STATUS, metadata.id)
    is_revert = upgrade is not None and upgrade.last_upgrade_version == spec.kubernetes_version
    if not is_revert and not is_supported_upgrade(current_spec.kubernetes_version, spec.kubernetes_version):
        yield (
            f'kubernetes version is not supported for upgrade to "{spec.kubernetes_version}" from'
            f' "{current_spec.kubernetes_version}"'
        )


def _check_parent_cluster(store: ResourceStore, metadata: Any) -> Iterator[str]:
    name = metadata.labels.get(types.LABEL_CLUSTER, "")
    cluster = store.get(types.CLUSTER, name)
    if cluster is None:
        yield f'the cluster "{name}" does not exist'
    elif cluster.metadata.phase != "running" and store.get(store.kinds[metadata.type], metadata.id) is None:
        yield f'the cluster "{name}" is tearing down'


def _check_machine_set(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    yield from _check_parent_cluster(store, metadata)
    cluster = metadata.labels.get(types.LABEL_CLUSTER, "")
    if not {types.LABEL_CONTROL_PLANE, types.LABEL_WORKER} & set(metadata.labels):
        yield f'machine set must have either "{types.LABEL_CONTROL_PLANE}" or "{types.LABEL_WORKER}" label'
    if not metadata.id.startswith(f"{cluster}-"):
        yield f'machine set of cluster "{cluster}" ID must have "{cluster}-" as prefix'
    if (types.LABEL_CONTROL_PLANE in metadata.labels) != (metadata.id == f"{cluster}-control-planes"):
        yield f'only the machine set "{cluster}-control-planes" can, and must, be the control plane'
    parallelism = max(
        spec.update_strategy_config.rolling.max_parallelism,
        spec.upgrade_strategy_config.rolling.max_parallelism,
    )
    if types.LABEL_CONTROL_PLANE in metadata.labels and parallelism > 1:
        yield "the emulated Omni only updates control-plane nodes one at a time"
    class_name = spec.machine_allocation.name
    current_spec = store.spec(types.MACHINE_SET, metadata.id)
    if class_name and store.get(types.MACHINE_CLASS, class_name) is None:
        yield f'machine class with name "{class_name}" doesn\'t exist'
    if current_spec is not None and bool(current_spec.machine_allocation.name) != bool(class_name):
        yield "machine set may not change between manual and machine class based node management"


def _check_machine_set_node(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    yield from _check_parent_cluster(store, metadata)
    set_id = metadata.labels.get(types.LABEL_MACHINE_SET, "")
    machine_set = store.spec(types.MACHINE_SET, set_id)
    if machine_set is None:
        yield f'adding machine set node to the machine set "{set_id}" is not allowed: the machine set does not exist'
    elif machine_set.machine_allocation.name and not store.get(types.MACHINE_SET_NODE, metadata.id):
        yield f'the machine set "{set_id}" is using automated machine allocation'
    conflict = find_version_conflict(store, metadata.id, metadata.labels.get(types.LABEL_CLUSTER, ""))
    if conflict and not store.get(types.MACHINE_SET_NODE, metadata.id):
        yield conflict
    if types.ANNOTATION_LOCKED in metadata.annotations and types.LABEL_CONTROL_PLANE in metadata.labels:
        yield "locking controlplanes is not allowed"


def _check_config_patch(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    try:
        documents = [item for item in yaml_text.load_all(spec.data) if isinstance(item, Mapping)]
    except ValueError as error:
        yield str(error)
        return
    for document in documents:
        if "kind" in document:
            if document["kind"] in FORBIDDEN_PATCH_KINDS:
                yield f'the "{document["kind"]}" document is not allowed in the config patch'
            elif types.LABEL_OWN_MACHINE in metadata.labels and not _is_safe_before_install(document):
                yield (
                    f"the emulated Omni does not support {document['kind']}, which real Omni applies before "
                    "installation"
                )
            continue
        forbidden_fields = (
            (*FORBIDDEN_PATCH_FIELDS, "machine.install.disk")
            if has_install_disks(store)
            else FORBIDDEN_PATCH_FIELDS
        )
        for field in forbidden_fields:
            if read_path(document, field) is not None:
                yield f'overriding "{field}" is not allowed in the config patch'


def _is_safe_before_install(document: Mapping[str, Any]) -> bool:
    """Return whether a document has no effect in maintenance mode, other than setting the hostname.

    A user volume could claim the install disk, unless its selector refers to the system disk. Talos then waits
    until there is one (v1.13.9 ``controllers/block/internal/volumes/volumes.go``).
    """
    if document["kind"] == "UserVolumeConfig":
        return "system_disk" in str(read_path(document, "provisioning.diskSelector.match"))
    if document["kind"] == "VolumeConfig":  # system volumes are created after installation
        return True
    if document["kind"] == "NetworkRuleConfig":  # Omni connects through SideroLink, which is never filtered
        return True
    return document["kind"] in (
        "HostnameConfig",
        "KubeletConfig",
        "KubeNodeConfig",
        "KubeSpanEndpointsConfig",
        "RegistryAuthConfig",
    )


def _check_install_disk(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    if spec.disk_selector:
        yield "the emulated Omni does not support disk selectors"
    elif not spec.disk:
        yield "either disk or disk selector must be set"


def _check_rotation(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    """Reject requests during a rotation. Real Omni accepts the first request for one CA while it rotates the other."""
    status = store.spec(types.ROTATION_STATUS, metadata.id)
    if status is not None and status.phase:
        yield f'cannot modify the {metadata.type} "{metadata.id}" while a secret rotation is in progress'


def _check_extensions(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    for number, name in enumerate(spec.extensions):
        if name.removeprefix("siderolabs/") not in EXTENSIONS:
            yield f'extension "{name}" (entry {number}) is not available'


_CHECKS = {
    types.CLUSTER.name: _check_cluster,
    types.MACHINE_SET.name: _check_machine_set,
    types.MACHINE_SET_NODE.name: _check_machine_set_node,
    types.CONFIG_PATCH.name: _check_config_patch,
    types.INSTALL_DISK.name: _check_install_disk,
    types.EXTENSIONS.name: _check_extensions,
    types.MACHINE_CLASS.name: _check_machine_class,
    **{kind.name: _check_rotation for kind in types.CA_ROTATION_TYPES.values()},
}
