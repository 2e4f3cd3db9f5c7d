"""Validate a machine config at least as strictly as the specified Talos minor version."""

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Any, Literal
from urllib.parse import urlsplit

from meshlab.base.errors import MeshlabError
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import CONTROL_PLANE_KINDS, iter_conflicts, list_replacing_kinds
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.config_schema import keys, values
from meshlab.live.talos.config_schema.minors import TalosMinor, explain_version_mismatch, get_minor
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.settings import TALOS_VERSION

Mode = Literal["metal", "cloud"]

KNOWN_ROLES = {
    "os:admin",
    "os:operator",
    "os:reader",
    "os:etcd:backup",
    "os:meta:writer",
    "os:image:verifier",
    "os:impersonator",
}
_KUBERNETES_COMPONENTS = (
    "machine.kubelet",
    "cluster.apiServer",
    "cluster.controllerManager",
    "cluster.scheduler",
)
_COMPONENTS_WITH_EXTRA_ARGS = (*_KUBERNETES_COMPONENTS, "cluster.proxy", "cluster.etcd")
_FIELDS_OF_EARLIER_DOCUMENTS = (
    ("ResolverConfig", "machine.network.nameservers", "nameservers: [{address: 192.0.2.53}]"),
    ("ResolverConfig", "machine.network.searchDomains", "searchDomains: {domains: [example.com]}"),
    ("ResolverConfig", "machine.network.disableSearchDomain", "searchDomains: {disableDefault: true}"),
    ("TimeSyncConfig", "machine.time.servers", "ntp: {servers: [192.0.2.123]}"),
    ("TimeSyncConfig", "machine.time.disabled", "enabled: false"),
    ("TimeSyncConfig", "machine.time.bootTimeout", "bootTimeout: 2m"),
)
"""A document that predates Talos 1.14, a v1alpha1 field that conflicts with it, and that setting in the document."""
_AUTHENTICATION_EXAMPLE = (
    "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {anonymous: {enabled: true, conditions:"
    " [{path: /livez}, {path: /readyz}, {path: /healthz}]}, jwt: [{issuer: {url: 'https://issuer.example', audiences:"
    " [kubernetes]}, claimMappings: {username: {claim: email, prefix: ''}}}]}}"
)
AUTHORIZER_EXAMPLE = (
    "{apiVersion: v1alpha1, kind: KubeAuthorizerConfig, name: policy, type: Webhook, webhook: {timeout: 3s,"
    " subjectAccessReviewVersion: v1, failurePolicy: NoOpinion, connectionInfo: {type: KubeConfigFile,"
    " kubeConfigFile: /path/to/kubeconfig}}}"
)
_DENIED_API_SERVER_FLAGS = {
    ("anonymous-auth", "oidc-", "authentication-config"): _AUTHENTICATION_EXAMPLE,
    ("authorization-config", "authorization-mode", "authorization-webhook-"): AUTHORIZER_EXAMPLE,
}
"""The prefixes that `KubeAPIServerConfig` denies (v1.14.1 types/k8s/apiserver.go), with what replaces them."""
_ALL_KINDS = keys.KEYS_BY_DOCUMENT_KIND.keys() | keys.UNCHECKED_DOCUMENT_KINDS


class ConfigError(MeshlabError, ValueError):
    """A machine config is invalid. `problems` lists all errors and contains no secrets."""

    def __init__(self, problems: list[str]) -> None:
        super().__init__("machine configuration: " + "; ".join(problems))
        self.problems = problems


def validate(text: str | Secret[str], *, mode: Mode = "metal", version: str = TALOS_VERSION) -> ConfigView:
    """Parse and validate a machine config, and return a view of it.

    Parameters
    ----------
    mode
        ``metal`` needs a disk to install to; on ``cloud`` the machine boots from an installed image.
    version
        The Talos version to validate for.

    Raises
    ------
    ConfigError
        With every problem found, each with the path of the key.
    """
    try:
        loaded = yaml_text.load_all(text.reveal() if isinstance(text, Secret) else text)
    except ValueError as error:
        raise ConfigError([str(error)]) from None
    documents = [document for document in loaded if document is not None]
    minor = get_minor(version)
    problems = list(_check_structure(documents, minor.unsupported_documents))
    if problems:
        raise ConfigError(problems)
    view = ConfigView(documents)
    problems = [
        *_check_version_features(view, minor),
        *_check_replacing_documents(documents, view),
        *_check_earlier_documents(view),
        *_check_api_server_flags(view),
        *_check_images(view, version),
        *_check_semantics(view, mode, minor),
    ]
    if problems:
        raise ConfigError(problems)
    return view


def is_known_kind(kind: str) -> bool:
    """Return whether any supported Talos version has this kind of document."""
    return kind in _ALL_KINDS


def _check_structure(documents: list[Any], unsupported_kinds: Set[str]) -> Iterator[str]:
    seen: set[tuple[str, str, str]] = set()
    for number, document in enumerate(documents, 1):
        if not isinstance(document, Mapping):
            yield f"document {number}: not a mapping"
            continue
        version = str(document.get("apiVersion") or document.get("version") or "")
        kind = str(document.get("kind") or "")
        if document.get("version") == "v1alpha1" and not kind:
            identity = ("v1alpha1", "", "")
            yield from _check_keys(document, keys.V1ALPHA1, "")
            yield from values.check_values(document, "")
        elif not kind or not version:
            yield f"document {number}: has neither `version: v1alpha1` nor `apiVersion` and `kind`"
            continue
        else:
            identity = (version, kind, str(document.get("name") or ""))
            yield from _check_document(document, version, kind, unsupported_kinds)
        if identity in seen:
            yield f"document {number}: a second {' '.join(part for part in identity if part)}"
        seen.add(identity)
    if ("v1alpha1", "", "") not in seen:
        yield "no v1alpha1 document (`version: v1alpha1`)"


def _check_document(
    document: Mapping[str, Any], version: str, kind: str, unsupported_kinds: Set[str]
) -> Iterator[str]:
    known_kinds = _ALL_KINDS - unsupported_kinds
    if version != "v1alpha1" or kind not in known_kinds:
        yield f"{kind!r} {version!r}: not registered{_format_suggestion(kind, sorted(known_kinds))}"
        return
    table = keys.KEYS_BY_DOCUMENT_KIND.get(kind)
    if table is not None:
        yield from _check_keys(document, {"apiVersion": None, "kind": None} | table, kind)
    yield from values.check_values(document, kind)


def _check_keys(value: Any, table: Any, path: str) -> Iterator[str]:
    if table is None or value is None:
        return
    if isinstance(table, list):
        if not isinstance(value, list):
            yield f"{path}: a list is expected"
            return
        for index, element in enumerate(value):
            yield from _check_keys(element, table[0], f"{path}[{index}]")
        return
    if not isinstance(value, Mapping):
        yield f"{path}: a mapping is expected"
        return
    for key, child in value.items():
        key_path = f"{path}.{key}" if path else str(key)
        if key not in table:
            yield f"unknown key {key_path}{_format_suggestion(str(key), table)}"
        else:
            yield from _check_keys(child, table[key], key_path)


def _check_version_features(view: ConfigView, release: TalosMinor) -> Iterator[str]:
    talos = "Talos {}.{}".format(*release.number)
    for path in sorted(release.unsupported_keys):
        kind, _, key = path.partition(".")
        candidates = [
            view.get_value(path),
            *(read_path(document, key) for document in view.get_documents(kind)),
        ]
        if any(value is not None for value in candidates):
            yield f"unknown key {path} (it came after {talos})"
    if not release.allows_list_arguments:
        for component in _COMPONENTS_WITH_EXTRA_ARGS:
            arguments = view.get_value(f"{component}.extraArgs")
            for name, value in arguments.items() if isinstance(arguments, Mapping) else ():
                if isinstance(value, list):
                    yield f"{component}.extraArgs.{name}: {talos} takes one value, not a list"


def _check_replacing_documents(documents: list[Any], view: ConfigView) -> Iterator[str]:
    """Check the documents that replace v1alpha1 fields. Their values are reported under the v1alpha1 paths."""
    for kind, path in iter_conflicts(documents):
        yield f"{kind}: {path} is there too; use either the v1alpha1 fields or the documents that replace them"
    if view.role == "worker":
        for kind in sorted(CONTROL_PLANE_KINDS):
            if view.document(kind):
                yield f"{kind}: only on a control plane"
    if list_replacing_kinds(documents):
        yield from values.check_values(view.main, "")


def _check_earlier_documents(view: ConfigView) -> Iterator[str]:
    for kind, path, setting in _FIELDS_OF_EARLIER_DOCUMENTS:
        if view.document(kind) and view.get_value(path):
            yield f"{path}: {kind} is there too; write it as `{{apiVersion: v1alpha1, kind: {kind}, {setting}}}`"
    for volume in view.get_documents("VolumeConfig"):
        path = f"machine.systemDiskEncryption.{str(volume.get('name')).lower()}"
        if volume.get("encryption") and view.get_value(path):
            yield f"VolumeConfig.encryption: {path} is there too, from a patch or `disk-encryption`; keep one of them"


def _check_api_server_flags(view: ConfigView) -> Iterator[str]:
    arguments = read_path(view.document("KubeAPIServerConfig"), "extraArgs")
    flags = [str(flag) for flag in arguments] if isinstance(arguments, Mapping) else []
    for prefixes, example in _DENIED_API_SERVER_FLAGS.items():
        if denied := [flag for flag in flags if flag.startswith(prefixes)]:
            yield f"KubeAPIServerConfig.extraArgs: {', '.join(denied)} cannot be set; use a document like `{example}`"


def _check_images(view: ConfigView, talos: str) -> Iterator[str]:
    # A worker runs only the first component, the kubelet.
    for component in _KUBERNETES_COMPONENTS if view.role == "controlplane" else _KUBERNETES_COMPONENTS[:1]:
        image = str(view.get_value(f"{component}.image") or "").partition("@")[0]
        tag = image.rpartition("/")[2].partition(":")[2]
        if tag and (reason := explain_version_mismatch(talos, tag)):
            yield f"{component}.image: {reason}"


def _format_suggestion(word: str, candidates: Iterable[str]) -> str:
    close_matches = difflib.get_close_matches(word, list(candidates), n=1)
    return f" (did you mean {close_matches[0]}?)" if close_matches else ""


def _check_semantics(view: ConfigView, mode: Mode, minor: TalosMinor) -> Iterator[str]:
    if view.main.get("persist") is False:
        yield "persist: must not be false"
    if view.role not in ("controlplane", "worker"):
        yield f"machine.type: {view.role!r} is neither controlplane nor worker"
    yield from _check_machine(view, mode)
    yield from _check_cluster(view)
    yield from _check_role(view)
    yield from _check_extra_documents(view, minor)


def _check_machine(view: ConfigView, mode: Mode) -> Iterator[str]:
    if not view.get_value("machine.token"):
        yield "machine.token: is missing"
    if not view.get_value("machine.ca.crt"):
        yield "machine.ca.crt: is missing"
    install = view.get_value("machine.install") or {}
    if mode == "metal" and not (install.get("disk") or install.get("diskSelector")):
        yield "machine.install.disk: is missing (or give machine.install.diskSelector)"
    if install.get("extraKernelArgs") and install.get("grubUseUKICmdline"):
        yield "machine.install.extraKernelArgs: cannot be used with grubUseUKICmdline: true"
    host_dns = view.get_value("machine.features.hostDNS") or {}
    if host_dns.get("forwardKubeDNSToHost") and not host_dns.get("enabled"):
        yield "machine.features.hostDNS.forwardKubeDNSToHost: needs hostDNS.enabled"
    for label in view.get_value("machine.nodeLabels") or {}:
        # A control-plane node sets its labels with an administrator's certificate.
        if view.role == "worker" and str(label).split("/")[0].endswith("node-role.kubernetes.io"):
            yield f"machine.nodeLabels: {label} is refused by the API server (NodeRestriction)"


def _check_cluster(view: ConfigView) -> Iterator[str]:
    endpoint = view.get_value("cluster.controlPlane.endpoint")
    if not isinstance(endpoint, str) or not urlsplit(endpoint).hostname:
        yield "cluster.controlPlane.endpoint: is not a URL with a host"
    cni = view.get_value("cluster.network.cni") or {}
    name = cni.get("name", "flannel")
    if name not in ("flannel", "custom", "none"):
        yield f"cluster.network.cni.name: {name!r} is none of flannel, custom, none"
    if cni.get("urls") and name != "custom":
        yield "cluster.network.cni.urls: only with name custom"
    if cni.get("flannel") and name != "flannel":
        yield "cluster.network.cni.flannel: only with name flannel"
    if view.discovery_enabled:
        for key in ("cluster.id", "cluster.secret"):
            if not view.get_value(key):
                yield f"{key}: is needed for discovery"
        service = view.get_value("cluster.discovery.registries.service.endpoint")
        if service and urlsplit(str(service)).path not in ("", "/"):
            yield "cluster.discovery.registries.service.endpoint: the URL must have no path"


def _check_role(view: ConfigView) -> Iterator[str]:
    if view.role == "controlplane":
        for key in ("machine.ca.key", "cluster.ca.key", "cluster.etcd.ca.key", "cluster.serviceAccount.key"):
            if not view.get_value(key):
                yield f"{key}: is needed on a control plane"
    if view.role == "worker":
        for key in ("machine.ca.key", "cluster.ca.key", "cluster.etcd", "cluster.aggregatorCA.key"):
            if view.get_value(key):
                yield f"{key}: must not be on a worker"
    access = view.get_value("machine.features.kubernetesTalosAPIAccess") or {}
    if access.get("enabled"):
        if view.role != "controlplane":
            yield "machine.features.kubernetesTalosAPIAccess: only on a control plane"
        for role in set(access.get("allowedRoles") or ()) - KNOWN_ROLES:
            yield f"machine.features.kubernetesTalosAPIAccess.allowedRoles: unknown role {role}"


def _check_extra_documents(view: ConfigView, minor: TalosMinor) -> Iterator[str]:
    kubespan = view.kubespan
    if view.document("KubeSpanConfig") and view.get_value("machine.network.kubespan"):
        yield "KubeSpanConfig: machine.network.kubespan is there too; keep one of them"
    if kubespan.get("enabled"):
        if not view.discovery_enabled:
            yield "KubeSpanConfig: needs cluster.discovery.enabled"
        for key in ("cluster.id", "cluster.secret"):
            if not view.get_value(key):
                yield f"KubeSpanConfig: needs {key}"
    mtu = kubespan.get("mtu")
    # 1280 bytes is the minimum MTU of IPv6.
    if mtu is not None and (not isinstance(mtu, int) or mtu < 1280):
        yield f"KubeSpanConfig.mtu: {mtu} is below 1280"
    hostname = view.document("HostnameConfig") or {}
    if hostname.get("hostname") and hostname.get("auto") == "stable":
        yield "HostnameConfig: give either hostname or auto: stable"
    if hostname.get("hostname") and view.get_value("machine.network.hostname"):
        yield "HostnameConfig: machine.network.hostname is there too; keep one of them"
    for volume in view.get_documents("UserVolumeConfig"):
        yield from _check_user_volume(volume, minor)
    for volume in view.get_documents("VolumeConfig"):
        if volume.get("name") not in minor.system_volumes:
            yield f"VolumeConfig {volume.get('name')!r}: the name must be one of {', '.join(minor.system_volumes)}"


def _check_user_volume(volume: Mapping[str, Any], minor: TalosMinor) -> Iterator[str]:
    name = str(volume.get("name") or "")
    if not re.fullmatch(r"[A-Za-z0-9-]{1,34}", name):
        yield f"UserVolumeConfig {name!r}: the name must be 1-34 letters, digits and dashes"
    kind = volume.get("volumeType", "partition")
    if kind not in ("partition", "disk", "directory"):
        yield f"UserVolumeConfig {name}: volumeType {kind!r} is none of partition, disk, directory"
    provisioning = volume.get("provisioning") or {}
    if kind == "directory":
        for key in ("provisioning", "encryption", "filesystem", "mount"):
            if volume.get(key):
                yield f"UserVolumeConfig {name}: a directory takes no {key}"
    elif not (provisioning.get("diskSelector") or {}).get("match"):
        yield f"UserVolumeConfig {name}: provisioning.diskSelector.match is missing"
    elif kind == "partition" and not (provisioning.get("minSize") or provisioning.get("maxSize")):
        yield f"UserVolumeConfig {name}: provisioning needs minSize or maxSize"
    min_bytes = values.parse_size_bytes(provisioning.get("minSize"))
    max_bytes = values.parse_size_bytes(provisioning.get("maxSize"), float("inf"))
    if min_bytes > max_bytes:
        yield f"UserVolumeConfig {name}: minSize is greater than maxSize"
    if (volume.get("filesystem") or {}).get("type", "xfs") not in minor.filesystems:
        yield f"UserVolumeConfig {name}: filesystem.type is none of {', '.join(minor.filesystems)}"
