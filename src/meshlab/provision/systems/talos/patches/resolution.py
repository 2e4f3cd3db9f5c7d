"""Resolve a machine's patches for a plan: read them, check them against the spec and summarize what they set.

A patch is a list of Talos config documents that the user supplies for the cluster, a group or one machine. Its
`originals` are those documents as they were written, for errors that point to a line.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from meshlab.base.parsing import strip_positions
from meshlab.live import yaml_text
from meshlab.live.talos.config_layout.key_paths import pop_path, read_path
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.disk_selector import check_selector
from meshlab.live.talos.patch import Document, get_typed_value, is_deletion
from meshlab.live.talos.volume_formats import VOLUME_ID_PREFIXES
from meshlab.model import Machine
from meshlab.model.spec.patch_reading import Patch, read_patch
from meshlab.model.spec.talos_options import list_scopes
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.machine_settings import (
    DiskSettings,
    PatchReference,
)
from meshlab.provision.systems.talos.node_metadata import select_taints
from meshlab.provision.systems.talos.patches.conflicts import check_static_addresses, reconcile
from meshlab.provision.systems.talos.patches.managed import list_managed_settings
from meshlab.provision.systems.talos.patches.references import PatchDigest


@dataclass(frozen=True, repr=False)
class MachinePatches:
    """The patches of one machine as they are applied, and the values in them that a plan depends on.

    Attributes
    ----------
    references
        Each patch that is not empty, as a step names it.
    install_disk, disk_selector
        Where the patches install Talos. The selector takes precedence.
    data_volumes
        The partition labels of the patches' own volumes that may be placed on a data disk.
    """

    patches: tuple[Patch, ...] = ()
    references: tuple[PatchReference, ...] = ()
    install_disk: str = ""
    disk_selector: Mapping[str, str] = field(default_factory=dict)
    data_volumes: tuple[str, ...] = ()


def read_machine_patches(builder: PlanBuilder, machine: Machine) -> list[Patch]:
    """Return a machine's patches as the user wrote them. Each is read once per plan."""
    topology = builder.topology
    patches = []
    for scope in list_scopes(topology, machine):
        owner = "the cluster" if scope is topology else scope.name
        for number, entry in enumerate(scope.patches, 1):
            key = ("patch", owner, number)
            if key not in builder.cache:
                builder.cache[key] = read_patch(entry, topology.origin, owner, number)
            patches.append(builder.cache[key])
    return patches


def list_patch_documents(builder: PlanBuilder, machine: Machine) -> list[Document]:
    """Return all documents of a machine's patches, in order. They can contain secrets."""
    return [document for patch in read_machine_patches(builder, machine) for document in patch.documents]


def resolve_patches(builder: PlanBuilder, machine: Machine, disk_layout: DiskSettings) -> MachinePatches:
    """Return the patches of a machine whose disks, before patching, have the settings `disk_layout`.

    Raises
    ------
    InputError
        A patch cannot be read or contradicts the spec.
    """
    key = ("machine patches", machine)
    if key not in builder.cache:
        written = read_machine_patches(builder, machine)
        builder.cache[key] = _resolve(builder, machine, written, disk_layout) if written else MachinePatches()
    resolved: MachinePatches = builder.cache[key]
    return resolved


def _resolve(
    builder: PlanBuilder, machine: Machine, written: Sequence[Patch], disk_layout: DiskSettings
) -> MachinePatches:
    topology = builder.topology
    settings = list_managed_settings(topology, machine, disk_layout, omni=builder.mode == "omni")
    patches = [
        _adapt(builder, machine, patch, disk_layout) for patch in reconcile(written, settings, machine.name)
    ]
    if machine.address:
        check_static_addresses(patches, machine)
    if builder.omni_layout_version:
        from meshlab.provision.systems.talos.patches.conversion import convert_patch

        # Omni keeps the config layout of the Talos version that the cluster was created with.
        versions = builder.omni_layout_version, topology.versions.talos
        patches = [convert_patch(patch, *versions, is_worker=machine.role == "worker") for patch in patches]
    disks = [read_path(document, "machine.install.disk") for patch in written for document in patch.documents]
    last_install_disk = next((disk for disk in reversed(disks) if disk), "")
    references = [
        PatchReference(
            source=patch.label, digest=_compute_digest(builder, patch), shared=index < len(topology.patches)
        )
        for index, patch in enumerate(patches)
        if any(patch.documents)
    ]
    return MachinePatches(
        patches=tuple(patches),
        references=tuple(references),
        install_disk=str(last_install_disk),
        disk_selector=_read_disk_selector(patches),
        data_volumes=_list_data_volumes(patches),
    )


def _compute_digest(builder: PlanBuilder, patch: Patch) -> PatchDigest:
    text = yaml_text.dump_all([document for document in patch.documents if document])
    if ("patch digest", text) not in builder.cache:
        builder.cache["patch digest", text] = PatchDigest.compute(text, builder.topology.name)
    digest: PatchDigest = builder.cache["patch digest", text]
    return digest


def _adapt(builder: PlanBuilder, machine: Machine, patch: Patch, disk_layout: DiskSettings) -> Patch:
    """Rewrite the parts of a patch that would clash with the form in which meshlab writes its own settings."""
    documents = [strip_positions(document) for document in patch.documents]
    originals = list(patch.originals)
    volumes = {volume.name: volume for volume in disk_layout.user_volumes}
    own_taint_keys = {_get_taint_key(taint) for taint in select_taints(machine, builder.topology)}
    has_kubespan_document = get_minor(builder.topology.versions.talos).has_kubespan_document
    for document, original in zip(tuple(documents), patch.originals, strict=True):
        if document.get("kind") == "UserVolumeConfig" and (volume := volumes.get(str(document.get("name")))):
            # Talos would clear these two if the patch did not repeat them.
            document["provisioning"] = {
                "diskSelector": {"match": volume.disk_match},
                "minSize": volume.min_size,
            }
        kubelet = read_path(document, "machine.kubelet.extraConfig") or read_path(document, "config")
        if machine.role == "worker" and isinstance(taints := read_path(kubelet, "registerWithTaints"), list):
            taints[:] = [taint for taint in taints if read_path(taint, "key") not in own_taint_keys]
        kubespan = pop_path(document, "machine.network.kubespan") if has_kubespan_document else None
        if isinstance(kubespan, dict):
            documents.append({"apiVersion": "v1alpha1", "kind": "KubeSpanConfig", **kubespan})
            originals.append(original)
    return replace(patch, documents=tuple(documents), originals=tuple(originals))


def _get_taint_key(taint: str) -> str:
    key_and_value, _, _effect = taint.partition(":")
    key, _, _value = key_and_value.partition("=")
    return key


def _read_disk_selector(patches: Sequence[Patch]) -> dict[str, str]:
    path = ("machine", "install", "diskSelector")
    selector: dict[str, str] = {}
    for patch in patches:
        for index, document in enumerate(patch.documents):
            value = read_path(document, ".".join(path))
            if is_deletion(value):
                selector = {}
            elif value is not None:
                if problem := check_selector(value):
                    raise patch.make_error(index, path, f"machine.install.diskSelector {problem}")
                selector |= {key: str(text) for key, text in value.items() if text}
    return selector


def _list_data_volumes(patches: Sequence[Patch]) -> tuple[str, ...]:
    labels = (
        f"{VOLUME_ID_PREFIXES[document['kind']]}{document.get('name')}"
        for patch in patches
        for document in patch.documents
        if document.get("kind") in VOLUME_ID_PREFIXES
        and read_path(document, "provisioning.diskSelector.match") not in (None, "system_disk")
    )
    return tuple(dict.fromkeys(labels))


def sets_time_servers(builder: PlanBuilder) -> bool:
    """Return whether patches name the time servers of every machine, so that meshlab need not."""
    return all(
        any(map(_names_time_servers, list_patch_documents(builder, machine)))
        for machine in builder.topology.machines
    )


def _names_time_servers(document: Document) -> bool:
    path = "ntp.servers" if "kind" in document else "machine.time.servers"
    return bool(read_path(document, path))


def disables_kubespan(builder: PlanBuilder) -> bool:
    """Return whether a patch explicitly turns KubeSpan off."""
    for machine in builder.topology.machines:
        for document in list_patch_documents(builder, machine):
            is_own_document = document.get("kind") == "KubeSpanConfig"
            section = document if is_own_document else read_path(document, "machine.network.kubespan")
            if is_deletion(section) or get_typed_value(read_path(section, "enabled")) is False:
                return True
    return False


def installs_cni(builder: PlanBuilder) -> bool:
    """Return whether the control plane's patches give Talos manifests that contain or name the spec's CNI."""
    cni = builder.topology.versions.cni
    words = {"cilium": ("cilium",), "calico": ("calico", "tigera")}.get(cni, ("daemonset",))
    for machine in builder.topology.control_plane:
        for document in list_patch_documents(builder, machine):
            manifests = [read_path(document, f"cluster.{key}Manifests") for key in ("inline", "extra")]
            if document.get("kind") in ("KubeInlineManifestConfig", "KubeExternalManifestConfig"):
                manifests.append(document)
            text = str(manifests).lower()
            if read_path(document, "cluster.network.cni.urls") or any(word in text for word in words):
                return True
    return False
