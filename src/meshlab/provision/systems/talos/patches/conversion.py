"""Convert a patch to the config layout that Omni generates for its machine.

Omni keeps the layout of the Talos version that a cluster was created with: v1alpha1 fields up to 1.13, and documents
from 1.14 on. It accepts a patch in the other layout, and Talos then rejects the merged config. Only the settings that
Talos would reject are moved, so a patch that works stays as it is.

To *split* is to move v1alpha1 fields into documents, and to *fold* is the reverse. A `Field` pairs a `path` in v1alpha1
with a `key` in its document. `REPLACED_FIELDS` has the v1alpha1 paths that each kind replaces.

Sources: Omni b1ea5df2 ``client/pkg/machineconfig``; Talos v1.14.1 ``V1Alpha1ConflictValidate`` of each document.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from meshlab.base.parsing import strip_positions
from meshlab.live.talos.config_layout.folding import (
    CONTROL_PLANE_KINDS,
    FIELDS,
    REPLACED_FIELDS,
    Field,
    list_replacing_kinds,
)
from meshlab.live.talos.config_layout.key_paths import pop_path, read_path, write_path
from meshlab.live.talos.config_schema.documents import OMNI_KINDS
from meshlab.live.talos.config_schema.keys import KEYS_BY_DOCUMENT_KIND
from meshlab.live.talos.config_schema.minors import get_minor, get_nearest_minor
from meshlab.live.talos.config_schema.validation import AUTHORIZER_EXAMPLE
from meshlab.live.talos.patch import (
    Document,
    PatchError,
    get_document_name,
    get_typed_value,
    is_deletion,
    merge_values,
)
from meshlab.model.spec.patch_reading import Patch

_KINDS = OMNI_KINDS - {"CRIBaseRuntimeSpecConfig", "ImageCacheConfig", "KubeTalosAPIAccessConfig"}
"""The kinds whose settings Omni generates in one of the layouts. For the other three, either form works."""
_NAMES = {"DiscoveryServiceConfig": "default"}
_DELETION = {"$patch": "delete"}


def _list_addresses(servers: Any) -> Any:
    return [{"address": server} for server in servers] if isinstance(servers, list) else servers


_FIELDS: Mapping[str, tuple[Field, ...]] = {
    **FIELDS,
    "DiscoveryServiceConfig": (Field("cluster.discovery.registries.service.endpoint", "endpoint"),),
    "KubeFlannelCNIConfig": (Field("cluster.network.cni.flannel.extraArgs", "extraArgs"),),
    "KubePrismConfig": (Field("machine.features.kubePrism.port", "port"),),
}
_RESOLVER_FIELDS = (
    Field("machine.network.nameservers", "nameservers", _list_addresses),
    Field("machine.network.searchDomains", "searchDomains.domains"),
    Field("machine.network.disableSearchDomain", "searchDomains.disableDefault"),
)
"""These conflict with the generated `ResolverConfig`. Their document works in both layouts."""
_SWITCHES = (
    ("machine.features.kubePrism.enabled", False, "KubePrismConfig"),
    ("cluster.discovery.enabled", False, "DiscoveryServiceConfig"),
    ("cluster.discovery.registries.service.disabled", True, "DiscoveryServiceConfig"),
)
"""A field, the value that turns a feature off, and the document whose deletion does the same."""
_COMPONENT_SWITCHES = (
    ("cluster.proxy.disabled", True, "KubeProxyConfig"),
    ("cluster.coreDNS.disabled", True, "KubeCoreDNSConfig"),
)
"""Likewise, but these documents also have the key `enabled`."""
_ALWAYS_TRUE = (
    "machine.kubelet.disableManifestsDirectory",
    "cluster.apiServer.disablePodSecurityPolicy",
    "cluster.discovery.registries.kubernetes.disabled",
)
_NO_VOLUMES_HINT = "remove it, and the flags that name its files"
_ALTERNATIVES = {
    "machine.kubelet.extraMounts": (
        "remove it. The kubelet mounts user volumes at /var/mnt/NAME, such as"
        " `{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, volumeType: directory}`"
    ),
    "machine.kubelet.disableManifestsDirectory": "remove it, and list static pods in machine.pods",
    "cluster.apiServer.authorizationConfig": f"write each webhook as a document like `{AUTHORIZER_EXAMPLE}`",
    "cluster.apiServer.extraVolumes": _NO_VOLUMES_HINT,
    "cluster.controllerManager.extraVolumes": _NO_VOLUMES_HINT,
    "cluster.scheduler.extraVolumes": _NO_VOLUMES_HINT,
    "cluster.discovery.registries.kubernetes.disabled": "remove it: only the discovery service is supported",
}
"""The v1alpha1 fields that the documents lack, with what to write instead."""


def convert_patch(patch: Patch, initial_version: str, talos_version: str, *, is_worker: bool) -> Patch:
    """Return a patch for a machine that runs `talos_version`, in a cluster created with `initial_version`.

    Raises
    ------
    InputError
        The layout has no equivalent of a setting.
    """
    kinds = _KINDS - CONTROL_PLANE_KINDS if is_worker else _KINDS
    kinds -= get_minor(talos_version).unsupported_documents
    has_documents = get_nearest_minor(initial_version).generates_kubernetes_documents
    documents = [strip_positions(document) for document in patch.documents]
    originals = list(patch.originals)
    for index, document in enumerate(tuple(documents)):
        try:
            moved = list(_split(document, kinds) if has_documents else _fold(document, kinds))
        except _NoEquivalent as error:
            layout = f"Omni's config for a cluster created with Talos {initial_version}"
            message = f"{error.setting} cannot be set in {layout}"
            raise patch.make_error(index, tuple(error.path.split(".")), message, error.hint) from None
        for addition in moved:
            if not _merge_into(documents, addition):
                documents.append(addition)
                originals.append(patch.originals[index])
    return replace(patch, documents=tuple(documents), originals=tuple(originals))


class _NoEquivalent(Exception):
    """The setting at `path` of a document exists only in the other layout."""

    def __init__(self, path: str, hint: str, kind: str = "") -> None:
        self.path = path
        self.hint = hint
        self.setting = f"{kind}.{path}".removeprefix(".")


def _merge_into(documents: list[Document], addition: Document) -> bool:
    """Merge a document into the one of the same name, if there is one. Talos rejects a patch that has two."""
    for index, document in enumerate(documents):
        if document and get_document_name(document) == get_document_name(addition):
            with suppress(PatchError):  # Validation reports a value of the wrong type.
                documents[index] = merge_values(document, addition, addition.get("kind", ""))
                return True
    return False


def _build_document(kind: str, content: Mapping[str, Any]) -> Document:
    name = {"name": _NAMES[kind]} if kind in _NAMES else {}
    return {"apiVersion": "v1alpha1", "kind": kind, **name, **content}


def _split(main: Document, kinds: Collection[str]) -> Iterator[Document]:
    """Remove from a v1alpha1 document the fields that documents of these kinds replace, and yield those documents."""
    if "kind" in main:
        return
    yield from _split_fields(main, kinds)
    yield from _split_switches(main)
    is_control_plane = "KubeAPIServerConfig" in kinds
    yield from _split_cni(main, is_control_plane)
    if is_control_plane:
        yield from _split_admission_plugins(main)
    _remove_leftovers(main, kinds)


def _split_fields(main: Document, kinds: Collection[str]) -> Iterator[Document]:
    for kind in sorted(kinds):
        fields = _FIELDS.get(kind, ())
        if kind == "ResolverConfig":
            fields = (*fields, *_RESOLVER_FIELDS)
        content: Document = {}
        for field in fields:
            if (value := pop_path(main, field.path)) is not None:
                write_path(content, field.key, value if is_deletion(value) else field.to_document(value))
        if content:
            yield _build_document(kind, content)


def _split_switches(main: Document) -> Iterator[Document]:
    """Yield the deletion of a feature's document if the patch deletes its section, or turns the feature off."""
    for path, off_value, kind in _SWITCHES:
        section = REPLACED_FIELDS[kind][0]
        if is_deletion(read_path(main, section)):
            pop_path(main, section)
            yield _build_document(kind, _DELETION)
        elif get_typed_value(pop_path(main, path)) is off_value:
            yield _build_document(kind, _DELETION)


def _remove_leftovers(main: Document, kinds: Collection[str]) -> None:
    """Remove what has no effect from the replaced sections, and refuse the settings that no document has."""
    replaced = tuple(path for kind in kinds for path in REPLACED_FIELDS[kind])
    for path in _ALWAYS_TRUE:
        if path.startswith(replaced) and get_typed_value(read_path(main, path)) is True:
            pop_path(main, path)
    for path, hint in _ALTERNATIVES.items():
        if path.startswith(replaced) and pop_path(main, path) not in (None, []):
            raise _NoEquivalent(path, hint)
    for path in replaced:  # Talos also rejects an empty section.
        if _is_empty(read_path(main, path)):
            pop_path(main, path)


def _is_empty(value: Any) -> bool:
    return value is None or (isinstance(value, Mapping) and all(map(_is_empty, value.values())))


def _split_cni(main: Document, is_control_plane: bool) -> Iterator[Document]:
    """Yield the manifests of a custom CNI. Its name agrees with the spec, which meshlab's own patch applies."""
    urls = read_path(pop_path(main, "cluster.network.cni"), "urls")
    if not is_control_plane or not isinstance(urls, list):
        return
    for number, url in enumerate(urls, 1):
        yield _build_document("KubeExternalManifestConfig", {"name": f"custom-cni-{number}", "url": url})


def _split_admission_plugins(main: Document) -> Iterator[Document]:
    path = "cluster.apiServer.admissionControl"
    plugins = read_path(main, path)
    if is_deletion(plugins):
        plugins = [{"name": "PodSecurity", **_DELETION}]  # the only plugin that Talos generates
    if isinstance(plugins, list) and all(read_path(plugin, "name") for plugin in plugins):
        pop_path(main, path)
        yield from (_build_document("KubeAdmissionControlConfig", plugin) for plugin in plugins)


def _fold(document: Document, kinds: Collection[str]) -> Iterator[Document]:
    """Remove from a document of one of these kinds what v1alpha1 fields set, and yield a document with those fields."""
    kind = document.get("kind", "")
    if kind not in kinds or not list_replacing_kinds([document]):
        return
    main: Document = {}
    if kind == "KubeAdmissionControlConfig":
        plugin = {key: document.pop(key) for key in ("name", "configuration", "$patch") if key in document}
        write_path(main, "cluster.apiServer.admissionControl", [plugin])
    elif is_deletion(document):
        for path, off_value, switched_kind in (*_SWITCHES, *_COMPONENT_SWITCHES):
            if switched_kind == kind and document.get("name") == _NAMES.get(kind):
                write_path(main, path, off_value)
        if main:
            document.clear()
    elif document.get("name") == _NAMES.get(kind):
        document.pop("name", None)
        for field in _FIELDS.get(kind, ()):
            if (value := pop_path(document, field.key)) is not None:
                write_path(main, field.path, value if is_deletion(value) else field.to_v1alpha1(value))
    remaining = [key for key in document if key not in ("apiVersion", "kind")]
    if not remaining:
        document.clear()
    elif kind != "ResolverConfig" and remaining[0] in (KEYS_BY_DOCUMENT_KIND[kind] or ()):
        hint = f"remove it: Omni keeps that layout after upgrades, so use the fields of {REPLACED_FIELDS[kind][0]}"
        raise _NoEquivalent(remaining[0], hint, kind)
    if main:
        yield main
