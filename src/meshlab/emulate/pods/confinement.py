"""What a real container could not do, though a process of this machine can: act as any user, be reached anywhere.

The stand-ins are stricter: what a real program would write beside its volumes, and lose, is refused.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from meshlab.emulate.pods.pod_spec import Spec
from meshlab.emulate.pods.programs import Refusal, given
from meshlab.emulate.pods.vault import expand


@dataclass(frozen=True)
class _Server:
    """By which options a program is told its data's folder, and whether, where and at which port it takes calls."""

    data: str
    port: int
    switch: str = ""
    port_by: str = ""
    address_by: str = ""


# The defaults are those of each program's help at the version of `data/programs.csv`; java-tron's, of its image's file.
_SERVERS = {
    "agave-validator": _Server("--ledger", 0, "--rpc-port", "--rpc-port", "--rpc-bind-address"),
    "geth": _Server("--datadir", 8545, "--http", "--http.port", "--http.addr"),
    "lighthouse": _Server("--datadir", 5052, "--http", "--http-port", "--http-address"),
    "FullNode": _Server("--output-directory", 8090),
}


def insist_on_rights(pod: Spec, container: Spec) -> None:
    """Refuses a container whose user could not read or write what is mounted for it.

    Volumes are root's, and `fsGroup` gives them to a group, but not a `hostPath` (Kubernetes 1.36,
    ``pkg/volume/volume_linux.go``).

    Raises
    ------
    ValueError
        It could not; in the words of the kubelet, or of the program.
    """
    of_pod = pod["spec"].get("securityContext") or {}
    context = of_pod | (container.get("securityContext") or {})
    if not context.get("runAsUser"):
        if context.get("runAsNonRoot"):
            raise ValueError("container has runAsNonRoot and image will run as root")
        return
    volumes = {one["name"]: one for one in pod["spec"].get("volumes", [])}
    for mount in container.get("volumeMounts", []):
        volume = volumes.get(mount["name"], {})
        files = volume.get("secret") or volume.get("configMap") or volume.get("projected")
        if files is not None:
            denied = not files.get("defaultMode", 0o644) & 0o004 and "fsGroup" not in of_pod
        else:
            ours = "persistentVolumeClaim" not in volume or "fsGroup" in of_pod
            denied = not mount.get("readOnly") and ("hostPath" in volume or not ours)
        if denied:
            raise ValueError(f"open {mount['mountPath']}: permission denied to user {context['runAsUser']}")


def seccomp_refusal(pod: Spec, container: Spec) -> Refusal | None:
    """Return how Agave panics under the default seccomp profile; None for a container that would start.

    Talos makes ``RuntimeDefault`` the default, and containerd 2.2 allows no io_uring call in it
    (``contrib/seccomp/seccomp_default.go``). Agave asserts that it has io_uring (``fs/src/dirs.rs``).
    """
    context = (pod["spec"].get("securityContext") or {}) | (container.get("securityContext") or {})
    profile = (context.get("seccompProfile") or {}).get("type", "RuntimeDefault")
    if given(container)[0] != "agave-validator" or profile != "RuntimeDefault" or context.get("privileged"):
        return None
    return Refusal(
        1, "thread 'main' panicked at fs/src/dirs.rs:12:9:\nassertion failed: io_uring_supported()"
    )


def insist_on_a_volume(container: Spec) -> None:
    """Refuses a chain node that is told to keep its data where no volume is mounted for writing.

    Raises
    ------
    ValueError
        It is.
    """
    program, options = given(container)
    if program not in _SERVERS:
        return
    folder = PurePosixPath(options.get(_SERVERS[program].data, "."))
    mounts = [one["mountPath"] for one in container.get("volumeMounts", []) if not one.get("readOnly")]
    if not any(folder.is_relative_to(mount) for mount in mounts):
        raise ValueError(
            f"{_SERVERS[program].data} of {program} is not on a volume: a restart would lose its data"
        )


def served(container: Spec, variables: Mapping[str, str]) -> list[int] | None:
    """Gives the port at which others can call a chain node, if any; None where its program is not known."""
    program, options = given(container)
    server = _SERVERS.get(program)
    if server is None:
        return None
    address = (
        expand(options.get(server.address_by, "127.0.0.1"), variables) if server.address_by else "0.0.0.0"
    )
    if (server.switch and server.switch not in options) or _is_own(address):
        return []
    return [int(options.get(server.port_by, server.port))]


def _is_own(address: str) -> bool:
    """Whether only the pod itself reaches what listens there; nothing listens at what is no address."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return True
