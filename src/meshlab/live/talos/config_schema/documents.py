"""Convert between the v1alpha1 fields of a machine config and the documents that replace them in Talos 1.14.

Talos 1.14 accepts either form of a setting, but rejects a config that has both. meshlab generates and reads the
v1alpha1 form, and converts at the edges. Source: v1.14.1 pkg/machinery/config (`generate/kubernetes.go`, and
`V1Alpha1ConflictValidate` of each type).
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.config_schema.key_paths import pop_path, read_path, write_path
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.settings import DISCOVERY_ENDPOINT

Document = dict[str, Any]

CONTROL_PLANE_ROLE = "node-role.kubernetes.io/control-plane"
_DELETE = {"$patch": "delete"}
_DEVICE_SELECTOR_PATTERN = re.compile(r'disk\.dev_path == "([^"]+)"')

REPLACED_FIELDS: Mapping[str, tuple[str, ...]] = {
    "CRIBaseRuntimeSpecConfig": ("machine.baseRuntimeSpecOverrides",),
    "DiscoveryIdentityConfig": ("cluster.id", "cluster.secret"),
    "DiscoveryServiceConfig": ("cluster.discovery",),
    "ImageCacheConfig": ("machine.features.imageCache",),
    "KubeAdmissionControlConfig": ("cluster.apiServer.admissionControl",),
    "KubeAggregatorCAConfig": ("cluster.aggregatorCA",),
    "KubeAPIServerCAConfig": ("cluster.ca",),
    "KubeAPIServerConfig": ("cluster.apiServer", "cluster.controlPlane.localAPIServerPort"),
    "KubeAuditPolicyConfig": ("cluster.apiServer.auditPolicy",),
    "KubeAuthorizerConfig": ("cluster.apiServer.admissionControl",),
    "KubeClusterConfig": ("cluster.clusterName", "cluster.controlPlane.endpoint"),
    "KubeControllerManagerConfig": ("cluster.controllerManager", "machine.controlPlane.controllerManager"),
    "KubeCoreDNSConfig": ("cluster.coreDNS",),
    "KubeCredentialProviderConfig": ("machine.kubelet",),
    "KubeEtcdEncryptionConfig": ("cluster.secretboxEncryptionSecret", "cluster.aescbcEncryptionSecret"),
    "KubeFlannelCNIConfig": ("cluster.network",),
    "KubeletConfig": ("machine.kubelet",),
    "KubeNetworkConfig": ("cluster.network",),
    "KubeNodeConfig": (
        "cluster.allowSchedulingOnControlPlanes",
        "machine.kubelet.nodeIP",
        "machine.kubelet.registerWithFQDN",
        "machine.kubelet.skipNodeRegistration",
        "machine.nodeAnnotations",
        "machine.nodeLabels",
        "machine.nodeTaints",
    ),
    "KubePrismConfig": ("machine.features.kubePrism",),
    "KubeProxyConfig": ("cluster.proxy",),
    "KubeSchedulerConfig": ("cluster.scheduler", "machine.controlPlane.scheduler"),
    "KubeServiceAccountConfig": ("cluster.serviceAccount",),
    "KubeTalosAPIAccessConfig": ("machine.features.kubernetesTalosAPIAccess",),
    "ResolverConfig": ("machine.features.hostDNS",),
    "UnattendedInstallConfig": ("machine.install",),
}
"""The v1alpha1 fields that may not be set together with each kind of document."""

CONTROL_PLANE_KINDS = frozenset(
    {
        "KubeAdmissionControlConfig",
        "KubeAggregatorCAConfig",
        "KubeAPIServerConfig",
        "KubeAuditPolicyConfig",
        "KubeAuthenticationConfig",
        "KubeAuthorizerConfig",
        "KubeControllerManagerConfig",
        "KubeCoreDNSConfig",
        "KubeEtcdEncryptionConfig",
        "KubeFlannelCNIConfig",
        "KubeProxyConfig",
        "KubeSchedulerConfig",
        "KubeServiceAccountConfig",
        "KubeTalosAPIAccessConfig",
    }
)
"""Documents that a worker rejects."""

OMNI_KINDS = frozenset(REPLACED_FIELDS) - {"UnattendedInstallConfig"}
"""The kinds that Omni generates for a cluster created with Talos 1.14 (Omni b1ea5df2, `machineconfig.go`)."""


def _keep(value: Any) -> Any:
    return value


def _negate(value: Any) -> bool:
    return not value


def _decode_pem(value: Any) -> str:
    return base64.b64decode(str(value)).decode()


def _encode_pem(value: Any) -> str:
    return base64.b64encode(str(value).encode()).decode()


@dataclass(frozen=True)
class _Field:
    """A v1alpha1 field at `path` that has the counterpart `key` in a document."""

    path: str
    key: str
    to_document: Callable[[Any], Any] = _keep
    to_v1alpha1: Callable[[Any], Any] = _keep


def _same_names(section: str, names: str) -> tuple[_Field, ...]:
    return tuple(_Field(f"{section}.{name}", name) for name in names.split())


def _enabled(section: str) -> _Field:
    return _Field(f"{section}.disabled", "enabled", _negate, _negate)


def _pem(path: str, key: str) -> _Field:
    return _Field(path, key, _decode_pem, _encode_pem)


_FIELDS: Mapping[str, tuple[_Field, ...]] = {
    "DiscoveryIdentityConfig": (_Field("cluster.id", "clusterID"), _Field("cluster.secret", "clusterSecret")),
    "KubeAggregatorCAConfig": (
        _pem("cluster.aggregatorCA.crt", "issuingCA.cert"),
        _pem("cluster.aggregatorCA.key", "issuingCA.key"),
    ),
    "KubeAPIServerConfig": (
        *_same_names("cluster.apiServer", "image extraArgs env resources"),
        _Field("cluster.apiServer.certSANs", "certExtraSANs"),
        _Field("cluster.controlPlane.localAPIServerPort", "apiPort"),
    ),
    "KubeAuditPolicyConfig": (_Field("cluster.apiServer.auditPolicy", "configuration"),),
    "KubeClusterConfig": (
        _Field("cluster.clusterName", "clusterName"),
        _Field("cluster.controlPlane.endpoint", "endpoint"),
    ),
    "KubeControllerManagerConfig": (
        *_same_names("cluster.controllerManager", "image extraArgs env resources"),
        _enabled("machine.controlPlane.controllerManager"),
    ),
    "KubeCoreDNSConfig": (_Field("cluster.coreDNS.image", "image"), _enabled("cluster.coreDNS")),
    "KubeCredentialProviderConfig": (_Field("machine.kubelet.credentialProviderConfig", "configuration"),),
    "KubeletConfig": (
        *_same_names("machine.kubelet", "image extraArgs clusterDNS defaultRuntimeSeccompProfileEnabled"),
        _Field("machine.kubelet.extraConfig", "config"),
    ),
    "KubeNetworkConfig": _same_names("cluster.network", "dnsDomain podSubnets serviceSubnets"),
    "KubeNodeConfig": (
        *_same_names("machine.kubelet", "nodeIP registerWithFQDN skipNodeRegistration"),
        _Field("machine.nodeLabels", "labels"),
        _Field("machine.nodeAnnotations", "annotations"),
        _Field("machine.nodeTaints", "taints"),
    ),
    "KubeProxyConfig": (*_same_names("cluster.proxy", "image mode extraArgs"), _enabled("cluster.proxy")),
    "KubeSchedulerConfig": (
        *_same_names("cluster.scheduler", "image extraArgs env resources config"),
        _enabled("machine.controlPlane.scheduler"),
    ),
    "KubeServiceAccountConfig": (_pem("cluster.serviceAccount.key", "issuer.privateKey"),),
    "ResolverConfig": (_Field("machine.features.hostDNS", "hostDNS"),),
    "UnattendedInstallConfig": (
        _Field("machine.install.image", "installer.image"),
        _Field("machine.install.wipe", "provisioning.wipe"),
    ),
}
"""Fields that convert one to one. The functions below handle the others."""

_KINDS_THAT_MOVE_TOGETHER = (
    {"KubeNetworkConfig", "KubeFlannelCNIConfig"},
    {"KubeletConfig", "KubeCredentialProviderConfig"},
    {"KubeAPIServerConfig", "KubeAdmissionControlConfig", "KubeAuditPolicyConfig", "KubeAuthorizerConfig"},
)
"""Kinds that replace parts of the same v1alpha1 section."""
_DEPENDENT_FIELDS = {
    "DiscoveryIdentityConfig": ("cluster.discovery.enabled", "DiscoveryServiceConfig"),
    "KubeClusterConfig": ("cluster.serviceAccount", "KubeServiceAccountConfig"),
}
"""For a kind: a v1alpha1 field that reads the fields that the kind replaces, and the kind that must replace it too."""


def find_document_key(path: str) -> tuple[str, str] | None:
    """Return the kind and key that replace a v1alpha1 field without changing its value, if there are any.

    >>> find_document_key("machine.kubelet.image")
    ('KubeletConfig', 'image')
    """
    for kind, fields in _FIELDS.items():
        for field in fields:
            if field.path == path and field.to_document is _keep:
                return kind, field.key
    return None


def list_replacing_kinds(documents: Iterable[Any]) -> set[str]:
    """Return the kinds of those documents that replace v1alpha1 fields."""
    return {
        document["kind"]
        for document in documents
        if isinstance(document, Mapping)
        and str(document.get("kind")) in REPLACED_FIELDS
        and (document["kind"] != "ResolverConfig" or document.get("hostDNS"))
    }


def iter_conflicts(documents: list[Any]) -> Iterator[tuple[str, str]]:
    """Yield each kind of document, with each v1alpha1 field that is set although it cannot be used with it."""
    main = _find_v1alpha1(documents)
    for kind in sorted(list_replacing_kinds(documents)):
        for path in REPLACED_FIELDS[kind]:
            if read_path(main, path) not in (None, "", []):
                yield kind, path
        if kind in _DEPENDENT_FIELDS and read_path(main, path := _DEPENDENT_FIELDS[kind][0]):
            yield kind, path


def _find_v1alpha1(documents: Iterable[Any]) -> Any:
    return next((item for item in documents if isinstance(item, Mapping) and "kind" not in item), {})


def fold_documents(documents: list[Any]) -> list[Any]:
    """Return a config whose v1alpha1 document also has the settings of the Talos 1.14 documents. For reading only."""
    original = _find_v1alpha1(documents)
    kinds = list_replacing_kinds(documents)
    if not kinds or not original:
        return documents
    main = deepcopy(dict(original))
    if "KubeNetworkConfig" in kinds:
        write_path(main, "cluster.network.cni.name", "flannel" if "KubeFlannelCNIConfig" in kinds else "none")
    for document in documents:
        if isinstance(document, Mapping) and (kind := str(document.get("kind"))) in kinds:
            for field in _FIELDS.get(kind, ()):
                if (value := read_path(document, field.key)) is not None:
                    write_path(main, field.path, field.to_v1alpha1(deepcopy(value)))
            _fold_irregular_fields(main, document)
    return [main if document is original else document for document in documents]


def _fold_irregular_fields(main: Document, document: Mapping[str, Any]) -> None:
    match document["kind"]:
        case "DiscoveryServiceConfig" if read_path(main, "cluster.discovery") is None:
            registries = {"service": {"endpoint": document.get("endpoint")}}
            write_path(main, "cluster.discovery", {"enabled": True, "registries": registries})
        case "KubeAPIServerCAConfig":
            for key, value in fold_kubernetes_cas(document).items():
                write_path(main, f"cluster.{key}", value)
        case "KubeEtcdEncryptionConfig":
            for provider in ("secretbox", "aescbc"):
                key = next(_iter_encryption_keys(document, provider), None)
                write_path(main, f"cluster.{provider}EncryptionSecret", key)
        case "KubeFlannelCNIConfig":
            for key in ("extraArgs", "kubeNetworkPoliciesEnabled"):
                write_path(main, f"cluster.network.cni.flannel.{key}", document.get(key))
        case "KubeNodeConfig" if read_path(main, "machine.type") != "worker":
            labels, taints = (read_path(main, f"machine.{key}") for key in ("nodeLabels", "nodeTaints"))
            if isinstance(labels, dict):
                labels.pop(CONTROL_PLANE_ROLE, None)
            tainted = isinstance(taints, dict) and taints.pop(CONTROL_PLANE_ROLE, None) is not None
            write_path(main, "cluster.allowSchedulingOnControlPlanes", not tainted)
        case "KubePrismConfig":
            write_path(main, "machine.features.kubePrism", {"enabled": True, "port": document.get("port")})
        case "KubeTalosAPIAccessConfig":
            access = {key: document.get(key) for key in ("allowedRoles", "allowedKubernetesNamespaces")}
            write_path(main, "machine.features.kubernetesTalosAPIAccess", {"enabled": True, **access})
        case "UnattendedInstallConfig":
            selector = read_path(document, "provisioning.diskSelector")
            if device := _DEVICE_SELECTOR_PATTERN.fullmatch(str(read_path(selector, "match"))):
                write_path(main, "machine.install.disk", device[1])
            else:
                write_path(main, "machine.install.diskSelector", selector)


def _get_list(value: Any, path: str) -> list[Any]:
    items = read_path(value, path)
    return items if isinstance(items, list) else []


def _iter_encryption_keys(document: Mapping[str, Any], provider: str) -> Iterator[Any]:
    for resource in _get_list(document, "config.resources"):
        for entry in _get_list(resource, "providers"):
            for key in _get_list(entry, f"{provider}.keys"):
                yield read_path(key, "secret")


def fold_kubernetes_cas(document: Mapping[str, Any]) -> Document:
    """Convert a `KubeAPIServerCAConfig` to `ca` and `acceptedCAs`. On a worker, the first accepted CA becomes `ca`."""
    issuing = read_path(document, "issuingCA.cert")
    certificates = [*([issuing] if issuing else []), *_get_list(document, "acceptedCAs")]
    entries = [{"crt": _encode_pem(certificate)} for certificate in certificates]
    if not entries:
        return {}
    if key := read_path(document, "issuingCA.key"):
        entries[0]["key"] = _encode_pem(key)
    return {"ca": entries[0]} | ({"acceptedCAs": entries[1:]} if entries[1:] else {})


def split_kubernetes_cas(section: Mapping[str, Any]) -> Document:
    """Convert `ca` and `acceptedCAs` to the content of a `KubeAPIServerCAConfig`."""
    certificate = _decode_pem(section["ca"]["crt"])
    accepted = [_decode_pem(entry["crt"]) for entry in section.get("acceptedCAs") or ()]
    if not section["ca"].get("key"):
        return {"acceptedCAs": [certificate, *accepted]}
    issuing = {"cert": certificate, "key": _decode_pem(section["ca"]["key"])}
    return {"issuingCA": issuing} | ({"acceptedCAs": accepted} if accepted else {})


class _Splitter:
    """Moves v1alpha1 fields into documents, in a copy of a config or patch."""

    def __init__(self, documents: list[Any], kinds: Collection[str]) -> None:
        self.documents = deepcopy(documents)
        self.main: Document = _find_v1alpha1(self.documents)
        self.kinds = set(kinds).union(*(group for group in _KINDS_THAT_MOVE_TOGETHER if group & set(kinds)))
        self.kinds |= {dependent for kind, (_, dependent) in _DEPENDENT_FIELDS.items() if kind in kinds}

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
        for kind, fields in _FIELDS.items():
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
