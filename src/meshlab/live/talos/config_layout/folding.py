"""The documents that replace v1alpha1 fields in Talos 1.14, and reading them as those fields.

Talos 1.14 accepts either form of a setting, but rejects a config that has both. meshlab generates and reads the
v1alpha1 form, and converts at the edges. Source: v1.14.1 pkg/machinery/config (`generate/kubernetes.go`, and
`V1Alpha1ConflictValidate` of each type).
"""

import base64
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from meshlab.base.parsing import PlainScalar
from meshlab.base.parsing.coercion import as_list
from meshlab.live.talos.config_layout.key_paths import read_path, write_path

Document = dict[str, Any]

CONTROL_PLANE_ROLE = "node-role.kubernetes.io/control-plane"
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


def _keep(value: Any) -> Any:
    return value


def _negate(value: Any) -> bool:
    return not (value.value if isinstance(value, PlainScalar) else value)


def decode_pem(value: Any) -> str:
    """Convert PEM from base64, as v1alpha1 stores it, to the plain text of the documents."""
    return base64.b64decode(str(value)).decode()


def _encode_pem(value: Any) -> str:
    return base64.b64encode(str(value).encode()).decode()


@dataclass(frozen=True)
class Field:
    """A v1alpha1 field at `path` that has the counterpart `key` in a document."""

    path: str
    key: str
    to_document: Callable[[Any], Any] = _keep
    to_v1alpha1: Callable[[Any], Any] = _keep


def _same_names(section: str, names: str) -> tuple[Field, ...]:
    return tuple(Field(f"{section}.{name}", name) for name in names.split())


def _enabled(section: str) -> Field:
    return Field(f"{section}.disabled", "enabled", _negate, _negate)


def _pem(path: str, key: str) -> Field:
    return Field(path, key, decode_pem, _encode_pem)


FIELDS: Mapping[str, tuple[Field, ...]] = {
    "DiscoveryIdentityConfig": (Field("cluster.id", "clusterID"), Field("cluster.secret", "clusterSecret")),
    "KubeAggregatorCAConfig": (
        _pem("cluster.aggregatorCA.crt", "issuingCA.cert"),
        _pem("cluster.aggregatorCA.key", "issuingCA.key"),
    ),
    "KubeAPIServerConfig": (
        *_same_names("cluster.apiServer", "image extraArgs env resources"),
        Field("cluster.apiServer.certSANs", "certExtraSANs"),
        Field("cluster.controlPlane.localAPIServerPort", "apiPort"),
    ),
    "KubeAuditPolicyConfig": (Field("cluster.apiServer.auditPolicy", "configuration"),),
    "KubeClusterConfig": (
        Field("cluster.clusterName", "clusterName"),
        Field("cluster.controlPlane.endpoint", "endpoint"),
    ),
    "KubeControllerManagerConfig": (
        *_same_names("cluster.controllerManager", "image extraArgs env resources"),
        _enabled("machine.controlPlane.controllerManager"),
    ),
    "KubeCoreDNSConfig": (Field("cluster.coreDNS.image", "image"), _enabled("cluster.coreDNS")),
    "KubeCredentialProviderConfig": (Field("machine.kubelet.credentialProviderConfig", "configuration"),),
    "KubeletConfig": (
        *_same_names("machine.kubelet", "image extraArgs clusterDNS defaultRuntimeSeccompProfileEnabled"),
        Field("machine.kubelet.extraConfig", "config"),
    ),
    "KubeNetworkConfig": _same_names("cluster.network", "dnsDomain podSubnets serviceSubnets"),
    "KubeNodeConfig": (
        *_same_names("machine.kubelet", "nodeIP registerWithFQDN skipNodeRegistration"),
        Field("machine.nodeLabels", "labels"),
        Field("machine.nodeAnnotations", "annotations"),
        Field("machine.nodeTaints", "taints"),
    ),
    "KubeProxyConfig": (*_same_names("cluster.proxy", "image mode extraArgs"), _enabled("cluster.proxy")),
    "KubeSchedulerConfig": (
        *_same_names("cluster.scheduler", "image extraArgs env resources config"),
        _enabled("machine.controlPlane.scheduler"),
    ),
    "KubeServiceAccountConfig": (_pem("cluster.serviceAccount.key", "issuer.privateKey"),),
    "ResolverConfig": (Field("machine.features.hostDNS", "hostDNS"),),
    "UnattendedInstallConfig": (
        Field("machine.install.image", "installer.image"),
        Field("machine.install.wipe", "provisioning.wipe"),
    ),
}
"""Fields that convert one to one. Folding and splitting each have code for the others."""

DEPENDENT_FIELDS = {
    "DiscoveryIdentityConfig": ("cluster.discovery.enabled", "DiscoveryServiceConfig"),
    "KubeClusterConfig": ("cluster.serviceAccount", "KubeServiceAccountConfig"),
}
"""For a kind: a v1alpha1 field that reads the fields that the kind replaces, and the kind that must replace it too."""


def find_document_key(path: str) -> tuple[str, str] | None:
    """Return the kind and key that replace a v1alpha1 field without changing its value, if there are any.

    >>> find_document_key("machine.kubelet.image")
    ('KubeletConfig', 'image')
    """
    for kind, fields in FIELDS.items():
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
    main = find_v1alpha1(documents)
    for kind in sorted(list_replacing_kinds(documents)):
        for path in REPLACED_FIELDS[kind]:
            if read_path(main, path) not in (None, "", []):
                yield kind, path
        if kind in DEPENDENT_FIELDS and read_path(main, path := DEPENDENT_FIELDS[kind][0]):
            yield kind, path


def find_v1alpha1(documents: Iterable[Any]) -> Any:
    """Return the v1alpha1 document of a config or patch; empty if there is none."""
    return next((item for item in documents if isinstance(item, Mapping) and "kind" not in item), {})


def fold_documents(documents: list[Any]) -> list[Any]:
    """Return a config whose v1alpha1 document also has the settings of the Talos 1.14 documents. For reading only."""
    original = find_v1alpha1(documents)
    kinds = list_replacing_kinds(documents)
    if not kinds or not original:
        return documents
    main = deepcopy(dict(original))
    if "KubeNetworkConfig" in kinds:
        write_path(main, "cluster.network.cni.name", "flannel" if "KubeFlannelCNIConfig" in kinds else "none")
    for document in documents:
        if isinstance(document, Mapping) and (kind := str(document.get("kind"))) in kinds:
            for field in FIELDS.get(kind, ()):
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
                secret = next(_iter_encryption_keys(document, provider), None)
                write_path(main, f"cluster.{provider}EncryptionSecret", secret)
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


def _iter_encryption_keys(document: Mapping[str, Any], provider: str) -> Iterator[Any]:
    for resource in as_list(read_path(document, "config.resources")):
        for entry in as_list(read_path(resource, "providers")):
            for key in as_list(read_path(entry, f"{provider}.keys")):
                yield read_path(key, "secret")


def fold_kubernetes_cas(document: Mapping[str, Any]) -> Document:
    """Convert a `KubeAPIServerCAConfig` to `ca` and `acceptedCAs`. On a worker, the first accepted CA becomes `ca`."""
    issuing = read_path(document, "issuingCA.cert")
    certificates = [*([issuing] if issuing else []), *as_list(read_path(document, "acceptedCAs"))]
    entries = [{"crt": _encode_pem(certificate)} for certificate in certificates]
    if not entries:
        return {}
    if key := read_path(document, "issuingCA.key"):
        entries[0]["key"] = _encode_pem(key)
    return {"ca": entries[0]} | ({"acceptedCAs": entries[1:]} if entries[1:] else {})
