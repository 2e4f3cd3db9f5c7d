"""What Omni refuses to write (v1.10.4 runtime/omni/validations, client/pkg/omni/resources/omni/config_patch.go)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.image_catalog import EXTENSIONS
from meshlab.emulate.omni.classes import understood, version_conflict
from meshlab.emulate.omni.offered import may_follow
from meshlab.emulate.talos.api.errors import Fault
from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.review.versions.compatibility import numbers

FORBIDDEN = (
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
    "machine.token",
    "machine.ca",
    "machine.type",
    "machine.install.extensions",
    "machine.acceptedCAs",
)
"""What Omni alone sets in a machine's configuration."""


def has_install_disks(store: ResourceStore) -> bool:
    """Return whether the emulated release selects install disks by resource (commit 80c4a455)."""
    return any(
        one.backend_api_version >= types.INSTALL_DISK_API for one in store.specs(types.SYS_VERSION).values()
    )


def insist(store: ResourceStore, kind: Any, resource: Any) -> None:
    """Let a resource pass that Omni would write.

    Raises
    ------
    Fault
        It would not; the text says why.
    """
    spec = kind.spec_class.FromString(resource.spec.proto_spec)
    check = _CHECKS.get(kind.name)
    problems = list(check(store, resource.metadata, spec)) if check else []
    problems += _cluster_lock(store, kind, resource.metadata)
    if problems:
        raise Fault("INVALID_ARGUMENT", f"failed to validate: {'; '.join(problems)}")


def _locked(store: ResourceStore, cluster: str) -> bool:
    found = store.get(types.CLUSTER, cluster)
    return found is not None and types.CLUSTER_LOCKED in found.metadata.annotations


def _cluster_lock(store: ResourceStore, kind: Any, metadata: Any) -> Iterator[str]:
    """Like Omni (commit b1ea5df2), accept config patches and an update that removes the lock."""
    if kind is types.CLUSTER:
        cluster = metadata.id
        refused = types.CLUSTER_LOCKED in metadata.annotations
    else:
        new_set = kind is types.MACHINE_SET and store.get(kind, metadata.id) is None
        cluster = metadata.labels.get(types.LABEL_CLUSTER, "")
        refused = new_set or kind is types.MACHINE_SET_NODE
    if refused and _locked(store, cluster):
        yield f'writing "{metadata.id}" is not allowed: the cluster "{cluster}" is locked'


def require_unlocked(store: ResourceStore, kind: Any, metadata: Any) -> None:
    """Raise `Fault` instead of tearing down a locked cluster, its machine sets and nodes, or a locked node."""
    if kind not in (types.CLUSTER, types.MACHINE_SET, types.MACHINE_SET_NODE):
        return
    cluster = metadata.id if kind is types.CLUSTER else metadata.labels.get(types.LABEL_CLUSTER, "")
    refusal = "failed to validate: deletion is not allowed"
    if _locked(store, cluster):
        raise Fault("INVALID_ARGUMENT", f'{refusal}: the cluster "{cluster}" is locked')
    if types.LOCKED in metadata.annotations:
        raise Fault("INVALID_ARGUMENT", f"{refusal}: machine set node is locked")


def insist_on_unused(store: ResourceStore, kind: Any, id: str) -> None:
    """Let a resource be destroyed unless it is a class that a machine set takes from.

    Raises
    ------
    Fault
        It is.
    """
    sets = store.specs(types.MACHINE_SET) if kind is types.MACHINE_CLASS else {}
    if using := [name for name, spec in sets.items() if spec.machine_allocation.name == id]:
        said = f"can not delete the machine class as it is still in use by machine sets: {', '.join(using)}"
        raise Fault("INVALID_ARGUMENT", f"failed to validate: {said}")


def _machine_class(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    if not spec.match_labels:
        yield "machine class should either have auto provision or match labels set"
    yield from (f"failed to parse matchLabels: {one}" for one in spec.match_labels if not understood(one))


def _cluster(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    known = store.spec(types.TALOS_VERSION, spec.talos_version)
    if known is None:
        yield f'invalid talos version "{spec.talos_version}": resource doesn\'t exist'
    elif spec.kubernetes_version not in known.compatible_kubernetes_versions:
        yield (
            f'invalid kubernetes version "{spec.kubernetes_version}": is not compatible with talos version '
            f'"{spec.talos_version}"'
        )
    if (
        spec.HasField("backup_configuration")
        and not 3600 <= spec.backup_configuration.interval.seconds <= 86400
    ):
        yield "backup interval must be greater than 1h0m0s and less than 24h0m0s"
    there = store.spec(types.CLUSTER, metadata.id)
    if there is None:
        return
    if numbers(spec.talos_version)[:2] < numbers(there.talos_version)[:2]:
        yield f'downgrading from version "{there.talos_version}" to "{spec.talos_version}" is not supported'
    upgrade = store.spec(types.KUBERNETES_UPGRADE_STATUS, metadata.id)
    given_up = upgrade is not None and upgrade.last_upgrade_version == spec.kubernetes_version
    if not given_up and not may_follow(there.kubernetes_version, spec.kubernetes_version):
        yield (
            f'kubernetes version is not supported for upgrade to "{spec.kubernetes_version}" from'
            f' "{there.kubernetes_version}"'
        )


def _of_cluster(store: ResourceStore, metadata: Any) -> Iterator[str]:
    name = metadata.labels.get(types.LABEL_CLUSTER, "")
    cluster = store.get(types.CLUSTER, name)
    if cluster is None:
        yield f'the cluster "{name}" does not exist'
    elif cluster.metadata.phase != "running" and store.get(_kind(store, metadata), metadata.id) is None:
        yield f'the cluster "{name}" is tearing down'


def _kind(store: ResourceStore, metadata: Any) -> Any:
    return store.kinds[metadata.type]


def _machine_set(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    yield from _of_cluster(store, metadata)
    cluster = metadata.labels.get(types.LABEL_CLUSTER, "")
    if not {types.LABEL_CONTROL_PLANE, types.LABEL_WORKER} & set(metadata.labels):
        yield f'machine set must have either "{types.LABEL_CONTROL_PLANE}" or "{types.LABEL_WORKER}" label'
    if not metadata.id.startswith(f"{cluster}-"):
        yield f'machine set of cluster "{cluster}" ID must have "{cluster}-" as prefix'
    if (types.LABEL_CONTROL_PLANE in metadata.labels) != (metadata.id == f"{cluster}-control-planes"):
        yield f'only the machine set "{cluster}-control-planes" can, and must, be the control plane'
    at_once = max(
        spec.update_strategy_config.rolling.max_parallelism,
        spec.upgrade_strategy_config.rolling.max_parallelism,
    )
    if types.LABEL_CONTROL_PLANE in metadata.labels and at_once > 1:
        yield "the emulated Omni only updates control-plane nodes one at a time"
    chosen = spec.machine_allocation.name
    before = store.spec(types.MACHINE_SET, metadata.id)
    if chosen and store.get(types.MACHINE_CLASS, chosen) is None:
        yield f'machine class with name "{chosen}" doesn\'t exist'
    if before is not None and bool(before.machine_allocation.name) != bool(chosen):
        yield "machine set may not change between manual and machine class based node management"


def _machine_set_node(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    yield from _of_cluster(store, metadata)
    wanted = metadata.labels.get(types.LABEL_MACHINE_SET, "")
    machine_set = store.spec(types.MACHINE_SET, wanted)
    if machine_set is None:
        yield f'adding machine set node to the machine set "{wanted}" is not allowed: the machine set does not exist'
    elif machine_set.machine_allocation.name and not store.get(types.MACHINE_SET_NODE, metadata.id):
        yield f'the machine set "{wanted}" is using automated machine allocation'
    conflict = version_conflict(store, metadata.id, metadata.labels.get(types.LABEL_CLUSTER, ""))
    if conflict and not store.get(types.MACHINE_SET_NODE, metadata.id):
        yield conflict
    if types.LOCKED in metadata.annotations and types.LABEL_CONTROL_PLANE in metadata.labels:
        yield "locking controlplanes is not allowed"


def _config_patch(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    try:
        documents = [one for one in yaml_text.load_all(spec.data) if isinstance(one, Mapping)]
    except ValueError as error:
        yield str(error)
        return
    for document in documents:
        if "kind" in document:
            if types.LABEL_OWN_MACHINE in metadata.labels and not _waits_for_the_cluster(document):
                yield (
                    f"the emulated Omni does not support {document['kind']}, which real Omni applies before "
                    "installation"
                )
            continue
        for field in (*FORBIDDEN, "machine.install.disk") if has_install_disks(store) else FORBIDDEN:
            if _at(document, field) is not None:
                yield f'overriding "{field}" is not allowed in the config patch'


def _waits_for_the_cluster(document: Mapping[str, Any]) -> bool:
    """Whether a document does nothing to a machine in maintenance but to name it.

    A volume could take the very disk that is to be installed on, unless its selector asks for the system disk: Talos
    then waits until there is one (v1.13.9 ``controllers/block/internal/volumes/volumes.go``).
    """
    if document["kind"] == "UserVolumeConfig":
        return "system_disk" in str(_at(document, "provisioning.diskSelector.match"))
    if document["kind"] == "VolumeConfig":  # of the system, made after the installation
        return True
    return document["kind"] in ("HostnameConfig", "KubeSpanEndpointsConfig", "RegistryAuthConfig")


def _install_disk(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    if spec.disk_selector:
        yield "the emulated Omni does not support disk selectors"
    elif not spec.disk:
        yield "either disk or disk selector must be set"


def _rotation(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    """Stricter: Omni takes the first request for an authority while it rotates the other one."""
    status = store.spec(types.ROTATION_STATUS, metadata.id)
    if status is not None and status.phase:
        yield f'cannot modify the {metadata.type} "{metadata.id}" while a secret rotation is in progress'


def _extensions(store: ResourceStore, metadata: Any, spec: Any) -> Iterator[str]:
    for number, name in enumerate(spec.extensions):
        if name.removeprefix("siderolabs/") not in EXTENSIONS:
            yield f'extension "{name}" (entry {number}) is not available'


def _at(document: Any, path: str) -> Any:
    for part in path.split("."):
        document = document.get(part) if isinstance(document, Mapping) else None
    return document


_CHECKS = {
    types.CLUSTER.name: _cluster,
    types.MACHINE_SET.name: _machine_set,
    types.MACHINE_SET_NODE.name: _machine_set_node,
    types.CONFIG_PATCH.name: _config_patch,
    types.INSTALL_DISK.name: _install_disk,
    types.EXTENSIONS.name: _extensions,
    types.MACHINE_CLASS.name: _machine_class,
    **{kind.name: _rotation for kind in types.ROTATE.values()},
}
