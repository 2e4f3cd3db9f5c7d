"""Interpret a pod spec on the host: container kinds, pod addresses, environment variables and mounts."""

import hashlib
import ipaddress
import math
import re
from collections.abc import Iterable, Mapping
from enum import StrEnum
from pathlib import Path, PurePosixPath
from typing import Any

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.emulate.pods.chain.table import CLIENT_BY_KIND
from meshlab.emulate.pods.vault import expand

Spec = dict[str, Any]
"""A Kubernetes object or a part of one, as JSON."""


class ContainerKind(StrEnum):
    """The implementation that the emulator runs for a container. Each chain client adds a kind of its own."""

    VAULT = "vault"
    PLACEHOLDER = "placeholder"


_IMAGES: dict[str, tuple[str, ...]] = {
    ContainerKind.VAULT: ("vault", "vault-enterprise", "openbao", "openbao-ubi", "bao"),
    **{kind: client.images for kind, client in CLIENT_BY_KIND.items()},
}


def classify_image(image: str) -> str:
    """Return the container kind, based on the last component of the image name."""
    name = image.rpartition("/")[2].partition("@")[0].partition(":")[0].lower()
    for kind, names in _IMAGES.items():
        if name in names:
            return kind
    return ContainerKind.PLACEHOLDER


def is_openbao(image: str) -> bool:
    """Return whether a Vault pod's image is OpenBao rather than HashiCorp Vault."""
    return "bao" in image.rpartition("/")[2].partition(":")[0].lower()


def pod_key(pod: Spec) -> str:
    """The pod's "namespace/name"."""
    metadata = pod["metadata"]
    return f"{metadata.get('namespace', 'default')}/{metadata['name']}"


class PodAddresses:
    """Assigns each pod a stable cluster address, derived from its name rather than the start order.

    Parameters
    ----------
    network
        The pod CIDR. Addresses ending in .0 and .255 are skipped.
    machines
        The machines' addresses. They salt the hash, so that two clusters with the same pod network get different
        pod addresses and can run side by side.
    """

    def __init__(self, network: str = "10.244.0.0/16", machines: Iterable[str] = ()) -> None:
        self._salt = min(machines, default="")
        self._network = ipaddress.IPv4Network(network)
        self._addresses_by_pod: dict[str, str] = {}

    def get_address(self, key: str) -> str:
        """Return the address for "namespace/name", assigning one on first use."""
        if key not in self._addresses_by_pod:
            used_addresses = set(self._addresses_by_pod.values())
            start = int.from_bytes(hashlib.sha256((self._salt + key).encode()).digest()[:4], "big")
            self._addresses_by_pod[key] = next(
                address for address in self._list_candidates(start) if address not in used_addresses
            )
        return self._addresses_by_pod[key]

    def _list_candidates(self, start: int) -> list[str]:
        size = self._network.num_addresses
        addresses = (self._network[(start + i) % size] for i in range(min(size, 1024)))
        return [str(address) for address in addresses if address.packed[3] not in (0, 255)]


def build_environment(
    pod: Spec, container: Spec, *, address: str, host_address: str, config: Mapping[str, Mapping[str, bytes]]
) -> dict[str, str]:
    """Return the container's environment, expanding ``$(NAME)`` in order like the kubelet.

    Raise `ValueError` if a required ConfigMap or Secret value is missing.
    """
    fields = {
        "metadata.name": pod["metadata"]["name"],
        "metadata.namespace": pod["metadata"].get("namespace", "default"),
        "metadata.uid": pod["metadata"].get("uid", ""),
        "spec.nodeName": pod["spec"].get("nodeName", ""),
        "spec.serviceAccountName": pod["spec"].get("serviceAccountName", "default"),
        "status.podIP": address,
        "status.hostIP": host_address,
    }
    variables = {"HOSTNAME": str(pod["spec"].get("hostname") or pod["metadata"]["name"])}
    for entry in container.get("env", []):
        name = entry["name"]
        source = entry.get("valueFrom")
        if source is None:
            variables[name] = expand(str(entry.get("value", "")), variables)
        elif "fieldRef" in source:
            variables[name] = str(fields.get(source["fieldRef"]["fieldPath"], ""))
        elif "resourceFieldRef" in source:
            variables[name] = str(_read_resource(container, source["resourceFieldRef"]))
        else:
            value = _resolve_reference(source, config)
            if value is not None:
                variables[name] = value
            elif not _is_optional(source):
                raise ValueError(f"variable {name} of container {container['name']} has no value: {source}")
    return variables


def _read_resource(container: Spec, reference: Spec) -> int:
    """Return a request or limit in units of the divisor. An unset limit is 0; a kubelet would use the node's size."""
    section, _, resource = reference["resource"].partition(".")
    amount = ((container.get("resources") or {}).get(section) or {}).get(resource, 0)
    divisor = parse_kubernetes_quantity(str(reference.get("divisor", 1))) or 1
    return math.ceil((parse_kubernetes_quantity(str(amount)) or 0) / divisor)


def _resolve_reference(source: Spec, config: Mapping[str, Mapping[str, bytes]]) -> str | None:
    for kind in ("secretKeyRef", "configMapKeyRef"):
        if kind in source:
            value = config.get(source[kind].get("name", ""), {}).get(source[kind].get("key", ""))
            return None if value is None else value.decode()
    return None


def _is_optional(source: Spec) -> bool:
    return any(isinstance(reference, dict) and reference.get("optional") for reference in source.values())


def safe_join(folder: Path, path: str) -> Path:
    """Join a pod-supplied path to a directory. Raise `ValueError` if it could escape the directory."""
    parts = PurePosixPath(path).parts
    if not parts or parts[0] == "/" or ".." in parts or "\0" in path:
        raise ValueError(f"path {path!r} must stay inside its parent directory")
    return folder.joinpath(*parts)


def resolve_mounts(
    container: Spec, folders: Mapping[str, Path], variables: Mapping[str, str]
) -> list[tuple[str, Path]]:
    """Return (mount path, host path) pairs, longest mount path first.

    ``subPathExpr`` is expanded with `variables`. Raise `ValueError` if a subPath escapes its volume.
    """
    mounts = []
    for mount in container.get("volumeMounts", []):
        folder = folders.get(mount["name"])
        if folder is not None:
            sub_path = mount.get("subPath") or expand(mount.get("subPathExpr", ""), variables)
            mounts.append(
                (mount["mountPath"].rstrip("/"), safe_join(folder, sub_path) if sub_path else folder)
            )
    return sorted(mounts, key=lambda pair: len(pair[0]), reverse=True)


def prepare_working_directory(container: Spec, mounts: list[tuple[str, Path]], scratch: Path) -> Path:
    """Mirror the container's ``workingDir`` with symlinks to its volumes, so that relative paths work in every pod."""
    if "workingDir" not in container:
        return scratch
    folder = scratch / "w"
    folder.mkdir(exist_ok=True)
    for path, host_path in mounts:
        mount = PurePosixPath(path)
        if mount.parent == PurePosixPath(container["workingDir"]) and mount.name != "..":
            (folder / mount.name).unlink(missing_ok=True)
            (folder / mount.name).symlink_to(host_path)
    return folder


def rewrite_mount_paths(text: str, mounts: list[tuple[str, Path]]) -> str:
    """Replace mount paths in a text with their host paths, in a single pass."""
    if not mounts:
        return text
    host_paths = dict(mounts)
    pattern = "|".join(re.escape(path) for path, _ in mounts)
    return re.sub(rf"(?<![\w/.-])({pattern})(?![\w.-])", lambda match: str(host_paths[match[1]]), text)


def resolve_host_path(path: str, mounts: list[tuple[str, Path]]) -> Path | None:
    """Return the host path for a container path, or None if it is outside all mounted volumes."""
    container_path = PurePosixPath(path)
    if ".." in container_path.parts:
        return None
    for mount_path, folder in mounts:
        if container_path == PurePosixPath(mount_path) or PurePosixPath(mount_path) in container_path.parents:
            return folder / container_path.relative_to(mount_path)
    return None


def are_inside_volumes(host_paths: tuple[Path, ...], mounts: list[tuple[str, Path]]) -> bool:
    """Return whether all paths are inside the mounted volumes after resolving symlinks."""
    volumes = [folder.resolve() for _, folder in mounts]
    return all(
        any(host_path.resolve().is_relative_to(volume) for volume in volumes) for host_path in host_paths
    )


def list_declared_ports(container: Spec) -> list[tuple[str, int]]:
    """Return the name and number of each TCP port that a container declares."""
    ports = container.get("ports", [])
    return [
        (port.get("name", ""), int(port["containerPort"]))
        for port in ports
        if port.get("protocol", "TCP") == "TCP"
    ]
