"""Validators for machine config values (Talos v1.13.9 pkg/machinery/config/types, labels, kubelet)."""

import base64
import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from meshlab.base import units
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.config_schema import selector

ValueCheck = Callable[[Any], str]
"""Returns an error message, or an empty string for a valid value. It never quotes a possible secret."""

_DOMAIN_PATTERN = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
_NAME_PATTERN = r"([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
TAINT_EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
RESERVED_KUBELET_KEYS = frozenset(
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


def check_boolean(value: Any) -> str:
    """Require an unquoted true or false."""
    return "" if isinstance(value, bool) else "is neither true nor false"


def check_string_map(value: Any) -> str:
    """Require a mapping of scalars, which Talos reads as strings."""
    if not isinstance(value, Mapping):
        return "is no map"
    invalid_keys = [key for key, text in value.items() if isinstance(text, (Mapping, list))]
    return f"{invalid_keys[0]} has no text" if invalid_keys else ""


def _check_qualified_name(name: str) -> str:
    prefix, slash, rest = name.rpartition("/")
    if slash and (len(prefix) > 253 or not re.fullmatch(_DOMAIN_PATTERN, prefix)):
        return f"the prefix of {name!r} is no domain"
    return "" if len(rest) <= 63 and re.fullmatch(_NAME_PATTERN, rest) else f"the name {name!r} is invalid"


def check_annotations(value: Any) -> str:
    """Require keys that are Kubernetes qualified names."""
    return check_string_map(value) or next(
        (error for key in value if (error := _check_qualified_name(str(key)))), ""
    )


def check_labels(value: Any) -> str:
    """Require valid Kubernetes label keys and values."""
    error = check_annotations(value)
    for text in () if error else value.values():
        if len(str(text)) > 63 or not re.fullmatch(f"({_NAME_PATTERN})?", str(text)):
            return f"the value {str(text)[:80]!r} is invalid"
    return error


def check_taints(value: Any) -> str:
    """Require values of the form ``value:Effect`` or ``Effect``."""
    error = check_annotations(value)
    for text in () if error else value.values():
        if str(text).rpartition(":")[2] not in TAINT_EFFECTS:
            return f"{text!r} has none of the effects {', '.join(TAINT_EFFECTS)}"
    return error


def check_subnets(value: Any) -> str:
    """Require CIDRs or addresses, optionally negated with ``!``."""
    # For a non-list, the placeholder fails to parse and so produces the error.
    for entry in value if isinstance(value, list) else ["no list"]:
        try:
            ipaddress.ip_network(str(entry).removeprefix("!"), strict=False)
        except ValueError:
            return f"{entry!r} is no subnet"
    return ""


def check_duration(value: Any) -> str:
    """Require a Go duration such as ``2m30s``."""
    return (
        "" if units.parse_go_duration(str(value)) is not None else f"{value!r} is no duration such as 2m30s"
    )


def check_base64(value: Any) -> str:
    """Require base64, as used for certificates and keys."""
    try:
        base64.b64decode(str(value), validate=True)
    except ValueError:
        return "is not base64"
    return ""


def check_domain(value: Any) -> str:
    """Require a DNS name."""
    return "" if re.fullmatch(_DOMAIN_PATTERN, str(value).lower()) else f"{value!r} is no DNS name"


def check_kubelet_config(value: Any) -> str:
    """Reject kubelet settings that Talos reserves."""
    reserved = sorted(RESERVED_KUBELET_KEYS & value.keys()) if isinstance(value, Mapping) else ["no map"]
    return f"{reserved[0]} can't be overridden" if reserved else ""


def check_manifests(value: Any) -> str:
    """Require manifests with unique names."""
    if value and check_mapping_list(value):
        return check_mapping_list(value)
    names = [entry.get("name") for entry in value or []]
    if not all(names):
        return "a manifest has no name"
    return "two manifests have one name" if len(set(names)) < len(names) else ""


def check_mapping_list(value: Any) -> str:
    """Require a list of mappings."""
    return (
        ""
        if isinstance(value, list) and all(isinstance(entry, Mapping) for entry in value)
        else "is no list of maps"
    )


def check_size(value: Any) -> str:
    """Require a byte size or a percentage of the disk."""
    if re.fullmatch(r"\d+(\.\d+)?%", str(value)):
        return ""
    try:
        return "" if parse_size_bytes(value) >= 0 else "is below nothing"
    except ValueError:
        return f"{value!r} is no size such as 100GiB"


def parse_size_bytes(value: Any, default: float = 0.0) -> float:
    """Parse a size. Return `default` if it is unset or a percentage."""
    text = str(value or "")
    if not text or text.endswith("%"):
        return default
    return float(text) if text.isdigit() else units.parse_with_unit(text, "size")


def check_disk_selector(value: Any) -> str:
    """Require a valid CEL disk selector."""
    error = selector.check_selector(str(value))
    return f"{value!r} {error}" if error else ""


def check_ports(value: Any) -> str:
    """Require ports or port ranges."""
    if not isinstance(value, list):
        return "must be a list"
    for entry in value:
        low, _, high = str(entry).partition("-")
        if not (low.isdecimal() and (high or low).isdecimal() and int(low) <= int(high or low) <= 65535):
            return f"{entry!r} is no port and no range of ports"
    return ""


def check_endpoints(value: Any) -> str:
    """Require ``address:port`` pairs."""
    for entry in value if isinstance(value, list) else [value]:
        address, colon, port = str(entry).rpartition(":")
        if not colon or check_subnets([address.strip("[]")]) or check_ports([port]):
            return f"{entry!r} is no address with a port"
    return ""


def check_ingress_rules(value: Any) -> str:
    """Require a source subnet in each rule, and a valid exception if it has one."""
    if not isinstance(value, list) or not all(isinstance(rule, Mapping) for rule in value):
        return "must be a list of mappings with a subnet"
    for subnet in (
        *(rule.get("subnet") for rule in value),
        *filter(None, (rule.get("except") for rule in value)),
    ):
        if error := check_subnets([subnet]):
            return error
        if "/" not in subnet or subnet.startswith("!"):
            return f"{subnet!r} is not in CIDR notation"
    return ""


def one_of(*choices: str) -> ValueCheck:
    """Return a validator that accepts only `choices`."""
    return lambda value: "" if value in choices else f"{value!r} is none of {', '.join(choices)}"


def check_not_empty(value: Any) -> str:
    """Require a non-empty value."""
    return "" if value else "is empty"


V1ALPHA1_CHECKS: Mapping[str, ValueCheck] = {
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
        check_boolean,
    ),
    **dict.fromkeys(("machine.env", "machine.sysctls", "machine.sysfs"), check_string_map),
    **dict.fromkeys(
        (
            "cluster.etcd.advertisedSubnets",
            "cluster.etcd.listenSubnets",
            "cluster.network.podSubnets",
            "cluster.network.serviceSubnets",
            "machine.kubelet.nodeIP.validSubnets",
        ),
        check_subnets,
    ),
    **{
        f"{place}.{part}": check_base64
        for place in ("machine.ca", "cluster.ca", "cluster.aggregatorCA", "cluster.etcd.ca")
        for part in ("crt", "key")
    },
    "cluster.serviceAccount.key": check_base64,
    "cluster.apiServer.admissionControl": check_mapping_list,
    "cluster.inlineManifests": check_manifests,
    "cluster.network.dnsDomain": check_domain,
    "machine.kubelet.extraConfig": check_kubelet_config,
    "machine.nodeAnnotations": check_annotations,
    "machine.nodeLabels": check_labels,
    "machine.nodeTaints": check_taints,
    "machine.time.bootTimeout": check_duration,
}
"""Validators for the v1alpha1 document, by dotted path."""

_PROVISIONING_CHECKS = {
    "provisioning.minSize": check_size,
    "provisioning.maxSize": check_size,
    "provisioning.diskSelector.match": check_disk_selector,
}
CHECKS_BY_KIND: Mapping[str, Mapping[str, ValueCheck]] = {
    "KubeSpanEndpointsConfig": {"extraAnnouncedEndpoints": check_endpoints},
    "NetworkDefaultActionConfig": {"ingress": one_of("accept", "block")},
    "NetworkRuleConfig": {
        "portSelector.ports": check_ports,
        "portSelector.protocol": one_of("tcp", "udp", "icmp", "icmpv6"),
        "ingress": check_ingress_rules,
    },
    "UserVolumeConfig": _PROVISIONING_CHECKS,
    "VolumeConfig": _PROVISIONING_CHECKS,
    "WatchdogTimerConfig": {"device": check_not_empty, "timeout": check_duration},
}
"""Validators for the other documents, by kind and dotted path."""


def check_values(document: Mapping[str, Any], kind: str) -> Iterator[str]:
    """Yield an error for each invalid value, skipping absent keys. `kind` is empty for the v1alpha1 document."""
    for path, check in (CHECKS_BY_KIND.get(kind, {}) if kind else V1ALPHA1_CHECKS).items():
        value = read_path(document, path)
        if value is not None and (error := check(value)):
            yield f"{kind}{'.' if kind else ''}{path}: {error}"
