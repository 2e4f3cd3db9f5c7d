"""Write v1alpha1 settings as the documents that replace them in Talos 1.14. `config_layout.folding` does the reverse.

Source: v1.14.1 pkg/machinery/config/generate/kubernetes.go.
"""

from collections.abc import Collection, Mapping
from copy import deepcopy
from typing import Any

from meshlab.live.talos.config_layout.folding import (
    CONTROL_PLANE_KINDS,
    CONTROL_PLANE_ROLE,
    DEPENDENT_FIELDS,
    FIELDS,
    REPLACED_FIELDS,
    Document,
    decode_pem,
    find_v1alpha1,
)
from meshlab.live.talos.config_layout.key_paths import pop_path, read_path, write_path
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.settings import DISCOVERY_ENDPOINT

OMNI_KINDS = frozenset(REPLACED_FIELDS) - {"UnattendedInstallConfig"}
"""The kinds that Omni generates for a cluster created with Talos 1.14 (Omni b1ea5df2, `machineconfig.go`)."""
_KINDS_THAT_MOVE_TOGETHER = (
    {"KubeNetworkConfig", "KubeFlannelCNIConfig"},
    {"KubeletConfig", "KubeCredentialProviderConfig"},
    {"KubeAPIServerConfig", "KubeAdmissionControlConfig", "KubeAuditPolicyConfig", "KubeAuthorizerConfig"},
)
"""Kinds that replace parts of the same v1alpha1 section."""
_DELETE = {"$patch": "delete"}


def split_kubernetes_cas(section: Mapping[str, Any]) -> Document:
    """Convert `ca` and `acceptedCAs` to the content of a `KubeAPIServerCAConfig`."""
    certificate = decode_pem(section["ca"]["crt"])
    accepted = [decode_pem(entry["crt"]) for entry in section.get("acceptedCAs") or ()]
    if not section["ca"].get("key"):
        return {"acceptedCAs": [certificate, *accepted]}
    issuing = {"cert": certificate, "key": decode_pem(section["ca"]["key"])}
    return {"issuingCA": issuing} | ({"acceptedCAs": accepted} if accepted else {})


class _Splitter:
    """Moves v1alpha1 fields into documents, in a copy of a config or patch."""

    def __init__(self, documents: list[Any], kinds: Collection[str]) -> None:
        self.documents = deepcopy(documents)
        self.main: Document = find_v1alpha1(self.documents)
        self.kinds = set(kinds).union(*(group for group in _KINDS_THAT_MOVE_TOGETHER if group & set(kinds)))
        self.kinds |= {dependent for kind, (_, dependent) in DEPENDENT_FIELDS.items() if kind in kinds}

    def take(self, kind: str, path: str) -> Any:
        """Remove and return a field if `kind` is being moved. Otherwise return None."""
        return pop_path(self.main, path) if kind in self.kinds else None

    def get_document(self, kind: str, name: str | None = None) -> Document:
        """Return a document, which is added if it does not exist."""
        for document in self.documents:
            if (document.get("kind"), document.get("name")) == (kind, name):
                return document  # type: ignore[no-any-return]
        added = {"apiVersion": "v1alpha1", "kind": kind} | ({"name": name} if name else {})
        self.documents.append(added)
        return added

    def move_fields(self) -> None:
        """Move the fields that mean the same in a config and in a patch."""
        for kind, fields in FIELDS.items():
            for field in fields:
                if (value := self.take(kind, field.path)) is not None:
                    write_path(self.get_document(kind), field.key, field.to_document(value))
        for plugin in self.take("KubeAdmissionControlConfig", "cluster.apiServer.admissionControl") or ():
            self.get_document("KubeAdmissionControlConfig", plugin["name"]).update(plugin)
        # The documents have no switches for these: both are always true.
        self.take("KubeletConfig", "machine.kubelet.disableManifestsDirectory")
        self.take("KubeAPIServerConfig", "cluster.apiServer.disablePodSecurityPolicy")


def split_v1alpha1(documents: list[Any], kinds: Collection[str]) -> list[Document]:
    """Move the settings of a complete config into Talos 1.14 documents, so that patches of these kinds apply.

    Fields without a counterpart, such as `machine.kubelet.extraMounts`, stay in the v1alpha1 document.
    """
    splitter = _Splitter(documents, kinds)
    main, take, get_document = splitter.main, splitter.take, splitter.get_document
    is_control_plane = read_path(main, "machine.type") != "worker"
    endpoint = read_path(main, "cluster.controlPlane.endpoint")
    if "KubeFlannelCNIConfig" in splitter.kinds and read_path(main, "cluster.network") is not None:
        _split_cni(splitter, is_control_plane)
    splitter.move_fields()
    if "KubeNodeConfig" in splitter.kinds:
        node = get_document("KubeNodeConfig")
        schedulable = take("KubeNodeConfig", "cluster.allowSchedulingOnControlPlanes")
        if is_control_plane:
            node.setdefault("labels", {})[CONTROL_PLANE_ROLE] = ""
        if is_control_plane and not schedulable:
            node.setdefault("taints", {})[CONTROL_PLANE_ROLE] = "NoSchedule"
    discovery = take("DiscoveryServiceConfig", "cluster.discovery")
    if read_path(discovery, "enabled") and not read_path(discovery, "registries.service.disabled"):
        url = read_path(discovery, "registries.service.endpoint") or DISCOVERY_ENDPOINT
        get_document("DiscoveryServiceConfig", "default")["endpoint"] = url
    if read_path(prism := take("KubePrismConfig", "machine.features.kubePrism"), "enabled"):
        get_document("KubePrismConfig")["port"] = prism["port"]
    if authority := take("KubeAPIServerCAConfig", "cluster.ca"):
        section = {"ca": authority, "acceptedCAs": pop_path(main, "cluster.acceptedCAs")}
        get_document("KubeAPIServerCAConfig").update(split_kubernetes_cas(section))
    if install := take("UnattendedInstallConfig", "machine.install.disk"):
        selector = f'disk.dev_path == "{install}"'
        write_path(get_document("UnattendedInstallConfig"), "provisioning.diskSelector.match", selector)
    take("UnattendedInstallConfig", "machine.install.grubUseUKICmdline")  # always true for the document
    if is_control_plane:
        _complete_control_plane(splitter, endpoint)
    return splitter.documents


def _split_cni(splitter: _Splitter, is_control_plane: bool) -> None:
    cni = pop_path(splitter.main, "cluster.network.cni") or {}
    if is_control_plane and cni.get("name", "flannel") == "flannel":
        backend = {"backendType": "vxlan", "backendPort": 4789}
        splitter.get_document("KubeFlannelCNIConfig").update(backend | (cni.get("flannel") or {}))
    for number, url in enumerate(cni.get("urls") or () if is_control_plane else (), 1):
        splitter.get_document("KubeExternalManifestConfig", f"custom-cni-{number}")["url"] = url


def _complete_control_plane(splitter: _Splitter, endpoint: str) -> None:
    """Write out what the v1alpha1 form implies on a control-plane node."""
    if secret := splitter.take("KubeEtcdEncryptionConfig", "cluster.secretboxEncryptionSecret"):
        # Stored Secrets name their key, so `key2` must not change.
        provider = {"secretbox": {"keys": [{"name": "key2", "secret": secret}]}}
        resource = {"providers": [provider], "resources": ["secrets"]}
        splitter.get_document("KubeEtcdEncryptionConfig")["config"] = {"resources": [resource]}
    if "KubeServiceAccountConfig" in splitter.kinds:
        write_path(splitter.get_document("KubeServiceAccountConfig"), "issuer.issuerURL", endpoint)
    if "KubeAPIServerConfig" in splitter.kinds:
        # With its own document, the API server needs these too, and its probes use the health endpoints.
        conditions = [{"path": path} for path in ("/livez", "/readyz", "/healthz")]
        authentication = {"anonymous": {"conditions": conditions, "enabled": True}, "jwt": []}
        splitter.get_document("KubeAuthenticationConfig").setdefault("configuration", authentication)
        for authorizer in ("Node", "RBAC"):
            splitter.get_document("KubeAuthorizerConfig", authorizer.lower())["type"] = authorizer
    if "KubeCoreDNSConfig" in splitter.kinds:
        splitter.get_document("KubeCoreDNSConfig").setdefault("enabled", True)


def adapt_patch(documents: list[Any], initial_version: str) -> list[Document]:
    """Rewrite one of meshlab's v1alpha1 patches for an Omni cluster that was created with this Talos version.

    Omni generates a cluster's configs in the layout of that version, also after upgrades.
    """
    if not get_nearest_minor(initial_version).generates_kubernetes_documents:
        return documents
    splitter = _Splitter(documents, OMNI_KINDS)
    main, get_document = splitter.main, splitter.get_document
    cni = pop_path(main, "cluster.network.cni") or {}
    discovery = pop_path(main, "cluster.discovery") or {}
    splitter.move_fields()
    if cni.get("name", "flannel") != "flannel":
        get_document("KubeFlannelCNIConfig").update(_DELETE)
    elif cni.get("flannel"):
        get_document("KubeFlannelCNIConfig").update(cni["flannel"])
    if discovery.get("enabled") is False:
        get_document("DiscoveryServiceConfig", "default").update(_DELETE)
    elif url := read_path(discovery, "registries.service.endpoint"):
        get_document("DiscoveryServiceConfig", "default")["endpoint"] = url
    if pop_path(main, "cluster.allowSchedulingOnControlPlanes"):
        get_document("KubeNodeConfig").setdefault("taints", {})[CONTROL_PLANE_ROLE] = dict(_DELETE)
    return [document for document in splitter.documents if document]


def adapt_cluster_patches(
    shared: list[Any], control_plane: list[Any], initial_version: str
) -> tuple[list[Document], list[Document]]:
    """Adapt the patches for all nodes and for the control plane. Documents that workers reject move to the second."""
    shared, control_plane = (adapt_patch(patch, initial_version) for patch in (shared, control_plane))
    moved = [document for document in shared if document.get("kind") in CONTROL_PLANE_KINDS]
    return [document for document in shared if document not in moved], [*control_plane, *moved]
