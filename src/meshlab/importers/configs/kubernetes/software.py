"""Recognise known software in pod specs: workload profiles, the CNI and the control plane's address ranges."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mappings, as_string, as_strings
from meshlab.importers.configs.kubernetes.objects import Index
from meshlab.importers.configs.normalize import normalize_cidr, normalize_name
from meshlab.model.profiles import MAIN_NETWORKS, PROFILES

_CNIS = {"cilium": "cilium", "calico-node": "calico", "kube-flannel": "flannel", "kube-flannel-ds": "flannel"}
_SNAPSHOT_SCRIPT = re.compile(r"/keeper\.sh \w+ 1 \d+ \d+ (\d{1,9}) ")
_FLAGS = {"--cluster-cidr": "pods", "--service-cluster-ip-range": "services"}
_SERVER_COMMANDS = [pattern for profile in PROFILES.values() for pattern in profile.server_commands]
_TOOL_COMMANDS = [pattern for profile in PROFILES.values() for pattern in profile.tool_commands]
_SERVER_COMMAND_PATTERN = re.compile("|".join(_SERVER_COMMANDS))
_TOOL_COMMAND_PATTERN = re.compile("|".join([*_TOOL_COMMANDS, "^sleep ", "sleep infinity"]))
_TOOL_NAME = re.compile(r"(?:^|-)(?:agent|exporter|unseal\w*|backup|cli|toolbox)(?:-|$)")


def detect_profile(spec: Mapping[str, Any]) -> tuple[str, str]:
    """Return the profile of a pod (or an empty string) and its main image.

    An agent or command-line tool that only shares the server's image has no profile.
    """
    containers = as_mappings(spec.get("containers"))
    images = [as_string(container.get("image")).partition("@")[0] for container in containers]
    for container, image in zip(containers, images, strict=True):
        command = " ".join(_arguments(container)).strip()
        tool = _TOOL_COMMAND_PATTERN.search(command) or _TOOL_NAME.search(as_string(container.get("name")))
        if (role := _role(image)) and (not tool or _SERVER_COMMAND_PATTERN.search(command)):
            return role, image
    return "", next(iter(images), "")


def _role(image: str) -> str:
    name = image.rpartition("/")[2].partition(":")[0]
    return next((role for role, profile in PROFILES.items() if name in profile.images), "")


def detect_chain_network(role: str, spec: Mapping[str, Any]) -> str:
    """Return the network that a blockchain node's image or arguments select; empty for mainnet."""
    containers = as_mappings(spec.get("containers"))
    server = next(c for c in containers if _role(as_string(c.get("image")).partition("@")[0]) == role)
    command = " ".join((as_string(server.get("image")), *_arguments(server)))
    for pattern in PROFILES[role].network_patterns:
        if (match := re.search(pattern, command, re.IGNORECASE)) and match[1].lower() not in MAIN_NETWORKS:
            return normalize_name(match[1]) or "other"
    return ""


def snapshot_interval(spec: Mapping[str, Any]) -> float:
    """Return the snapshot interval in seconds of a Vault pod that meshlab deployed, or 0."""
    matches = (
        _SNAPSHOT_SCRIPT.search(" ".join(_arguments(container)))
        for container in as_mappings(spec.get("containers"))
    )
    return next((float(match[1]) for match in matches if match and int(match[1]) >= 60), 0.0)


def detect_cni(index: Index) -> str:
    """Return the CNI whose DaemonSet is among the objects, or an empty string."""
    names = [daemon_set.name for daemon_set in index.get_records("DaemonSet")]
    pods = (pod for pod in index.get_records("Pod") if pod.name.startswith(tuple(_CNIS)))
    names += [pod.owner[2] if pod.owner else pod.name.rpartition("-")[0] for pod in pods]
    return next((_CNIS[name] for name in names if name in _CNIS), "")


def detect_cidrs(index: Index) -> dict[str, str]:
    """Return the pod and service CIDRs from the arguments of the control plane's static pods."""
    cidrs: dict[str, str] = {}
    for pod in index.get_records("Pod"):
        if pod.name.startswith(("kube-controller-manager", "kube-apiserver")):
            for container in as_mappings(pod.get("spec", "containers")):
                for argument in " ".join(_arguments(container)).split():
                    flag, _, value = argument.partition("=")
                    if flag in _FLAGS and (cidr := normalize_cidr(value.partition(",")[0])):
                        cidrs.setdefault(_FLAGS[flag], cidr)
    return cidrs


def _arguments(container: Mapping[str, Any]) -> list[str]:
    return [*as_strings(container.get("command")), *as_strings(container.get("args"))]
