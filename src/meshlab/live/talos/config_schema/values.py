"""What may stand at each place of a machine configuration (v1.13.9 pkg/machinery/config/types, labels, kubelet)."""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from meshlab.live.talos.config_schema import selector
from meshlab.model import units

Check = Callable[[Any], str]
"""Says what is wrong with a value, without showing one that may be secret; nothing where it is fine."""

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
    """True or false, without quotes."""
    return "" if isinstance(value, bool) else "is neither true nor false"


def texts(value: Any) -> str:
    """A map of texts; numbers and the like are taken as texts."""
    if not isinstance(value, Mapping):
        return "is no map"
    wrong = [key for key, text in value.items() if isinstance(text, (Mapping, list))]
    return f"{wrong[0]} has no text" if wrong else ""


def _qualified(name: str) -> str:
    prefix, slash, rest = name.rpartition("/")
    if slash and (len(prefix) > 253 or not re.fullmatch(_DOMAIN, prefix)):
        return f"the prefix of {name!r} is no domain"
    return "" if len(rest) <= 63 and re.fullmatch(_NAME, rest) else f"the name {name!r} is invalid"


def names(value: Any) -> str:
    """Annotations of a node: names as Kubernetes takes them."""
    return texts(value) or next((told for key in value if (told := _qualified(str(key)))), "")


def labels(value: Any) -> str:
    """Labels of a node."""
    wrong = names(value)
    for text in () if wrong else value.values():
        if len(str(text)) > 63 or not re.fullmatch(f"({_NAME})?", str(text)):
            return f"the value {str(text)[:80]!r} is invalid"
    return wrong


def taints(value: Any) -> str:
    """Taints of a node: ``value:Effect`` or an effect alone."""
    wrong = names(value)
    for text in () if wrong else value.values():
        if str(text).rpartition(":")[2] not in TAINTS:
            return f"{text!r} has none of the effects {', '.join(TAINTS)}"
    return wrong


def subnets(value: Any) -> str:
    """Networks or addresses, each perhaps with a ``!`` before it."""
    for entry in value if isinstance(value, list) else ["no list"]:
        try:
            ipaddress.ip_network(str(entry).removeprefix("!"), strict=False)
        except ValueError:
            return f"{entry!r} is no subnet"
    return ""


def duration(value: Any) -> str:
    """A duration as Go writes it: ``2m30s``."""
    return "" if units.go_duration(str(value)) is not None else f"{value!r} is no duration such as 2m30s"


def encoded(value: Any) -> str:
    """A certificate or key: PEM in base64."""
    try:
        base64.b64decode(str(value), validate=True)
    except ValueError:
        return "is not base64"
    return ""


def domain(value: Any) -> str:
    """A DNS name."""
    return "" if re.fullmatch(_DOMAIN, str(value).lower()) else f"{value!r} is no DNS name"


def of_the_kubelet(value: Any) -> str:
    """Settings of the kubelet but for those that are Talos'."""
    taken = sorted(OF_TALOS & value.keys()) if isinstance(value, Mapping) else ["no map"]
    return f"{taken[0]} can't be overridden" if taken else ""


def manifests(value: Any) -> str:
    """Manifests, each with a name of its own."""
    if value and plugins(value):
        return plugins(value)
    names = [entry.get("name") for entry in value or []]
    if not all(names):
        return "a manifest has no name"
    return "two manifests have one name" if len(set(names)) < len(names) else ""


def plugins(value: Any) -> str:
    """A list of maps."""
    return (
        ""
        if isinstance(value, list) and all(isinstance(one, Mapping) for one in value)
        else "is no list of maps"
    )


def size(value: Any) -> str:
    """A size in bytes, or a share of the disk in per cent."""
    if re.fullmatch(r"\d+(\.\d+)?%", str(value)):
        return ""
    try:
        return "" if bytes_of(value) >= 0 else "is below nothing"
    except ValueError:
        return f"{value!r} is no size such as 100GiB"


def bytes_of(value: Any, otherwise: float = 0.0) -> float:
    """Gives a size in bytes; ``otherwise`` where there is none, or only a share."""
    text = str(value or "")
    if not text or text.endswith("%"):
        return otherwise
    return float(text) if text.isdigit() else units.parse(text, "size")


def disks(value: Any) -> str:
    """A selector of disks."""
    wrong = selector.problem(str(value))
    return f"{value!r} {wrong}" if wrong else ""


def ports(value: Any) -> str:
    """Ports and ranges of them."""
    for entry in value if isinstance(value, list) else [value]:
        low, _, high = str(entry).partition("-")
        if not (low.isdigit() and (high or low).isdigit() and int(low) <= int(high or low) <= 65535):
            return f"{entry!r} is no port and no range of ports"
    return ""


def endpoints(value: Any) -> str:
    """Addresses with ports."""
    for entry in value if isinstance(value, list) else [value]:
        address, colon, port = str(entry).rpartition(":")
        if not colon or subnets([address.strip("[]")]) or ports([port]):
            return f"{entry!r} is no address with a port"
    return ""


def sources(value: Any) -> str:
    """Rules about where calls come from."""
    for rule in value if isinstance(value, list) else []:
        if isinstance(rule, Mapping) and (wrong := subnets([rule.get("subnet")])):
            return wrong
    return ""


def one_of(*words: str) -> Check:
    """One of these words."""
    return lambda value: "" if value in words else f"{value!r} is none of {', '.join(words)}"


def given(value: Any) -> str:
    """Something."""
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
"""Of the v1alpha1 document, by dotted path."""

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
"""Of the other documents, by kind."""


def problems(document: Mapping[str, Any], kind: str) -> Iterator[str]:
    """Gives what is wrong with the values of a document, each with its path; what is not there is not wrong."""
    for path, check in (KINDS.get(kind, {}) if kind else MAIN).items():
        value = _at(document, path)
        if value is not None and (wrong := check(value)):
            yield f"{kind}{'.' if kind else ''}{path}: {wrong}"


def _at(document: Mapping[str, Any], path: str) -> Any:
    value: Any = document
    for part in path.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value
