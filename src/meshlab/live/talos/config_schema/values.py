"""Validators for machine config values (Talos v1.13.9 pkg/machinery/config/types, labels, kubelet)."""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from meshlab.live.talos.config_schema import selector
from meshlab.model import units

Check = Callable[[Any], str]
"""Returns an error message, or an empty string for a valid value. It never quotes a possible secret."""

_DOMAIN = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
_NAME = r"([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
TAINTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
OF_TALOS = frozenset(
    (
        "apiVersion",
        "authentication",
        "authorization",
        "cgroupRoot",
        "kind",
        "kubeletCgroups",
        "port",
        "protectKernelDefaults",
        "resolvConf",
        "rotateCertificates",
        "systemCgroups",
        "staticPodPath",
        "seccompDefault",
    )
)
"""Settings of the kubelet that a configuration may not change."""


def boolean(value: Any) -> str:
    """Require an unquoted true or false."""
    return "" if isinstance(value, bool) else "is neither true nor false"


def texts(value: Any) -> str:
    """Require a mapping of scalars, which Talos reads as strings."""
    if not isinstance(value, Mapping):
        return "is no map"
    invalid_keys = [key for key, text in value.items() if isinstance(text, (Mapping, list))]
    return f"{invalid_keys[0]} has no text" if invalid_keys else ""


def _qualified(name: str) -> str:
    prefix, slash, rest = name.rpartition("/")
    if slash and (len(prefix) > 253 or not re.fullmatch(_DOMAIN, prefix)):
        return f"the prefix of {name!r} is no domain"
    return "" if len(rest) <= 63 and re.fullmatch(_NAME, rest) else f"the name {name!r} is invalid"


def names(value: Any) -> str:
    """Require keys that are Kubernetes qualified names."""
    return texts(value) or next((error for key in value if (error := _qualified(str(key)))), "")


def labels(value: Any) -> str:
    """Require valid Kubernetes label keys and values."""
    error = names(value)
    for text in () if error else value.values():
        if len(str(text)) > 63 or not re.fullmatch(f"({_NAME})?", str(text)):
            return f"the value {str(text)[:80]!r} is invalid"
    return error


def taints(value: Any) -> str:
    """Require values of the form ``value:Effect`` or ``Effect``."""
    error = names(value)
    for text in () if error else value.values():
        if str(text).rpartition(":")[2] not in TAINTS:
            return f"{text!r} has none of the effects {', '.join(TAINTS)}"
    return error


def subnets(value: Any) -> str:
    """Require CIDRs or addresses, optionally negated with ``!``."""
    for entry in value if isinstance(value, list) else ["no list"]:
        try:
            ipaddress.ip_network(str(entry).removeprefix("!"), strict=False)
        except ValueError:
            return f"{entry!r} is no subnet"
    return ""


def duration(value: Any) -> str:
    """Require a Go duration such as ``2m30s``."""
    return "" if units.go_duration(str(value)) is not None else f"{value!r} is no duration such as 2m30s"


def encoded(value: Any) -> str:
    """Require base64, as used for certificates and keys."""
    try:
        base64.b64decode(str(value), validate=True)
    except ValueError:
        return "is not base64"
    return ""


def domain(value: Any) -> str:
    """Require a DNS name."""
    return "" if re.fullmatch(_DOMAIN, str(value).lower()) else f"{value!r} is no DNS name"


def of_the_kubelet(value: Any) -> str:
    """Reject kubelet settings that Talos reserves."""
    reserved = sorted(OF_TALOS & value.keys()) if isinstance(value, Mapping) else ["no map"]
    return f"{reserved[0]} can't be overridden" if reserved else ""


def manifests(value: Any) -> str:
    """Require manifests with unique names."""
    if value and plugins(value):
        return plugins(value)
    names = [entry.get("name") for entry in value or []]
    if not all(names):
        return "a manifest has no name"
    return "two manifests have one name" if len(set(names)) < len(names) else ""


def plugins(value: Any) -> str:
    """Require a list of mappings."""
    return (
        ""
        if isinstance(value, list) and all(isinstance(entry, Mapping) for entry in value)
        else "is no list of maps"
    )


def size(value: Any) -> str:
    """Require a byte size or a percentage of the disk."""
    if re.fullmatch(r"\d+(\.\d+)?%", str(value)):
        return ""
    try:
        return "" if bytes_of(value) >= 0 else "is below nothing"
    except ValueError:
        return f"{value!r} is no size such as 100GiB"


def bytes_of(value: Any, otherwise: float = 0.0) -> float:
    """Parse a size. Return `default` if it is unset or a percentage."""
    text = str(value or "")
    if not text or text.endswith("%"):
        return otherwise
    return float(text) if text.isdigit() else units.parse(text, "size")


def disks(value: Any) -> str:
    """Require a valid CEL disk selector."""
    error = selector.problem(str(value))
    return f"{value!r} {error}" if error else ""


def ports(value: Any) -> str:
    """Require ports or port ranges."""
    for entry in value if isinstance(value, list) else [value]:
        low, _, high = str(entry).partition("-")
        if not (low.isdigit() and (high or low).isdigit() and int(low) <= int(high or low) <= 65535):
            return f"{entry!r} is no port and no range of ports"
    return ""


def endpoints(value: Any) -> str:
    """Require ``address:port`` pairs."""
    for entry in value if isinstance(value, list) else [value]:
        address, colon, port = str(entry).rpartition(":")
        if not colon or subnets([address.strip("[]")]) or ports([port]):
            return f"{entry!r} is no address with a port"
    return ""


def sources(value: Any) -> str:
    """Require a valid source subnet in each rule."""
    for rule in value if isinstance(value, list) else []:
        if isinstance(rule, Mapping) and (error := subnets([rule.get("subnet")])):
            return error
    return ""


def one_of(*words: str) -> Check:
    """Return a validator that accepts only `choices`."""
    return lambda value: "" if value in words else f"{value!r} is none of {', '.join(words)}"


def given(value: Any) -> str:
    """Require a non-empty value."""
    return "" if value else "is empty"


MAIN: Mapping[str, Check] = {
    **dict.fromkeys(
        (
            "debug",
            "persist",
            "cluster.allowSchedulingOnControlPlanes",
            "cluster.apiServer.disablePodSecurityPolicy",
            "cluster.coreDNS.disabled",
            "cluster.discovery.enabled",
            "cluster.externalCloudProvider.enabled",
            "cluster.proxy.disabled",
            "machine.features.apidCheckExtKeyUsage",
            "machine.features.diskQuotaSupport",
            "machine.features.hostDNS.enabled",
            "machine.features.hostDNS.forwardKubeDNSToHost",
            "machine.features.kubePrism.enabled",
            "machine.features.rbac",
            "machine.install.grubUseUKICmdline",
            "machine.install.legacyBIOSSupport",
            "machine.install.wipe",
            "machine.kubelet.defaultRuntimeSeccompProfileEnabled",
            "machine.kubelet.disableManifestsDirectory",
            "machine.network.kubespan.enabled",
            "machine.time.disabled",
        ),
        boolean,
    ),
    **dict.fromkeys(("machine.env", "machine.sysctls", "machine.sysfs"), texts),
    **dict.fromkeys(
        (
            "cluster.etcd.advertisedSubnets",
            "cluster.etcd.listenSubnets",
            "cluster.network.podSubnets",
            "cluster.network.serviceSubnets",
            "machine.kubelet.nodeIP.validSubnets",
        ),
        subnets,
    ),
    **{
        f"{place}.{part}": encoded
        for place in ("machine.ca", "cluster.ca", "cluster.aggregatorCA", "cluster.etcd.ca")
        for part in ("crt", "key")
    },
    "cluster.serviceAccount.key": encoded,
    "cluster.apiServer.admissionControl": plugins,
    "cluster.inlineManifests": manifests,
    "cluster.network.dnsDomain": domain,
    "machine.kubelet.extraConfig": of_the_kubelet,
    "machine.nodeAnnotations": names,
    "machine.nodeLabels": labels,
    "machine.nodeTaints": taints,
    "machine.time.bootTimeout": duration,
}
"""Validators for the v1alpha1 document, by dotted path."""

_SIZES = {
    "provisioning.minSize": size,
    "provisioning.maxSize": size,
    "provisioning.diskSelector.match": disks,
}
KINDS: Mapping[str, Mapping[str, Check]] = {
    "KubeSpanEndpointsConfig": {"extraAnnouncedEndpoints": endpoints},
    "NetworkDefaultActionConfig": {"ingress": one_of("accept", "block")},
    "NetworkRuleConfig": {
        "portSelector.ports": ports,
        "portSelector.protocol": one_of("tcp", "udp", "icmp", "icmpv6"),
        "ingress": sources,
    },
    "UserVolumeConfig": _SIZES,
    "VolumeConfig": _SIZES,
    "WatchdogTimerConfig": {"device": given, "timeout": duration},
}
"""Validators for the other documents, by kind and dotted path."""


def problems(document: Mapping[str, Any], kind: str) -> Iterator[str]:
    """Yield an error for each invalid value in a document. Absent keys are skipped."""
    for path, check in (KINDS.get(kind, {}) if kind else MAIN).items():
        value = _at(document, path)
        if value is not None and (error := check(value)):
            yield f"{kind}{'.' if kind else ''}{path}: {error}"


def _at(document: Mapping[str, Any], path: str) -> Any:
    value: Any = document
    for part in path.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value
