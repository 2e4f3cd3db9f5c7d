"""Enforce container restrictions that a local process lacks: file permissions, seccomp and listen addresses.

The emulator is stricter in one respect: it rejects a data directory outside a volume, whose contents a real
container would lose.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from meshlab.emulate.pods.command_validation import StartupFailure, parse_command
from meshlab.emulate.pods.pod_spec import Spec
from meshlab.emulate.pods.vault import expand


@dataclass(frozen=True)
class _ServerOptions:
    """A blockchain client's default RPC port, and the names of its data directory and RPC options."""

    data_option: str
    default_port: int
    enable_option: str = ""
    """The option that turns RPC on. Empty if it is always on."""
    port_option: str = ""
    address_option: str = ""


# Defaults come from each program's help at the version in `data/programs.csv`, and for java-tron from the
# configuration file in its image.
_SERVERS = {
    "agave-validator": _ServerOptions("--ledger", 0, "--rpc-port", "--rpc-port", "--rpc-bind-address"),
    "geth": _ServerOptions("--datadir", 8545, "--http", "--http.port", "--http.addr"),
    "lighthouse": _ServerOptions("--datadir", 5052, "--http", "--http-port", "--http-address"),
    "FullNode": _ServerOptions("--output-directory", 8090),
}


def check_volume_permissions(pod: Spec, container: Spec) -> None:
    """Raise `ValueError`, with the kubelet's or program's message, if the container's user cannot access a mount.

    Volumes belong to root. `fsGroup` grants group access, except to a `hostPath` (Kubernetes 1.36,
    ``pkg/volume/volume_linux.go``).
    """
    pod_context = pod["spec"].get("securityContext") or {}
    context = pod_context | (container.get("securityContext") or {})
    if not context.get("runAsUser"):
        if context.get("runAsNonRoot"):
            raise ValueError("container has runAsNonRoot and image will run as root")
        return
    volumes = {entry["name"]: entry for entry in pod["spec"].get("volumes", [])}
    for mount in container.get("volumeMounts", []):
        volume = volumes.get(mount["name"], {})
        files = volume.get("secret") or volume.get("configMap") or volume.get("projected")
        if files is not None:
            # 0o004 is the read permission for other users.
            denied = not files.get("defaultMode", 0o644) & 0o004 and "fsGroup" not in pod_context
        else:
            writable = "persistentVolumeClaim" not in volume or "fsGroup" in pod_context
            denied = not mount.get("readOnly") and ("hostPath" in volume or not writable)
        if denied:
            raise ValueError(f"open {mount['mountPath']}: permission denied to user {context['runAsUser']}")


def check_seccomp(pod: Spec, container: Spec) -> StartupFailure | None:
    """Return how Agave panics under the default seccomp profile; None for a container that would start.

    Talos makes ``RuntimeDefault`` the default, and containerd 2.2 allows no io_uring call in it
    (``contrib/seccomp/seccomp_default.go``). Agave asserts that it has io_uring (``fs/src/dirs.rs``).
    """
    context = (pod["spec"].get("securityContext") or {}) | (container.get("securityContext") or {})
    profile = (context.get("seccompProfile") or {}).get("type", "RuntimeDefault")
    if (
        parse_command(container)[0] != "agave-validator"
        or profile != "RuntimeDefault"
        or context.get("privileged")
    ):
        return None
    return StartupFailure(
        1, "thread 'main' panicked at fs/src/dirs.rs:12:9:\nassertion failed: io_uring_supported()"
    )


def require_data_volume(container: Spec) -> None:
    """Raise `ValueError` if a blockchain node's data directory is not on a writable volume."""
    program, options = parse_command(container)
    if program not in _SERVERS:
        return
    folder = PurePosixPath(options.get(_SERVERS[program].data_option, "."))
    mounts = [entry["mountPath"] for entry in container.get("volumeMounts", []) if not entry.get("readOnly")]
    if not any(folder.is_relative_to(mount) for mount in mounts):
        raise ValueError(
            f"{_SERVERS[program].data_option} of {program} is not on a volume: a restart would lose its data"
        )


def list_exposed_ports(container: Spec, variables: Mapping[str, str]) -> list[int] | None:
    """Return the RPC ports that other pods can reach, or None for an unknown program."""
    program, options = parse_command(container)
    server = _SERVERS.get(program)
    if server is None:
        return None
    address = (
        expand(options.get(server.address_option, "127.0.0.1"), variables)
        if server.address_option
        else "0.0.0.0"
    )
    if (server.enable_option and server.enable_option not in options) or _is_local_only(address):
        return []
    return [int(options.get(server.port_option, server.default_port))]


def _is_local_only(address: str) -> bool:
    """Return whether a listen address is loopback or invalid, and so unreachable from outside the pod."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return True
