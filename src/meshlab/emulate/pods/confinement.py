"""Enforce container restrictions that a local process lacks: file permissions, seccomp and listen addresses.

The emulator is stricter in one respect: it rejects a data directory outside a volume, whose contents a real
container would lose.
"""

import ipaddress
from collections.abc import Mapping
from pathlib import PurePosixPath

from meshlab.emulate.pods.chain.table import CLIENT_BY_PROGRAM
from meshlab.emulate.pods.command_validation import StartupFailure, parse_command
from meshlab.emulate.pods.pod_spec import Spec
from meshlab.emulate.pods.vault import expand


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
    """Return how a client fails under the default seccomp profile; None for a container that would start.

    Talos makes ``RuntimeDefault`` the default, and containerd 2.2 allows no io_uring call in it
    (``contrib/seccomp/seccomp_default.go``). Agave asserts that it has io_uring (``fs/src/dirs.rs``).
    """
    context = (pod["spec"].get("securityContext") or {}) | (container.get("securityContext") or {})
    profile = (context.get("seccompProfile") or {}).get("type", "RuntimeDefault")
    client = CLIENT_BY_PROGRAM.get(parse_command(container)[0])
    if client is None or not client.seccomp_error or profile != "RuntimeDefault" or context.get("privileged"):
        return None
    return StartupFailure(1, client.seccomp_error)


def require_data_volume(container: Spec) -> None:
    """Raise `ValueError` if a blockchain node's data directory is not on a writable volume."""
    program, options = parse_command(container)
    if program not in CLIENT_BY_PROGRAM:
        return
    data_option = CLIENT_BY_PROGRAM[program].data_option
    folder = PurePosixPath(options.get(data_option, "."))
    mounts = [entry["mountPath"] for entry in container.get("volumeMounts", []) if not entry.get("readOnly")]
    if not any(folder.is_relative_to(mount) for mount in mounts):
        raise ValueError(f"{data_option} of {program} is not on a volume: a restart would lose its data")


def list_exposed_ports(container: Spec, variables: Mapping[str, str]) -> list[int] | None:
    """Return the RPC ports that other pods can reach, or None for an unknown program."""
    program, options = parse_command(container)
    server = CLIENT_BY_PROGRAM.get(program)
    if server is None:
        return None
    address = (
        expand(options.get(server.address_option, "127.0.0.1"), variables)
        if server.address_option
        else "0.0.0.0"
    )
    if (server.enable_option and server.enable_option not in options) or _is_local_only(address):
        return []
    return [int(options.get(server.port_option, server.rpc_port))]


def _is_local_only(address: str) -> bool:
    """Return whether a listen address is loopback or invalid, and so unreachable from outside the pod."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return True
