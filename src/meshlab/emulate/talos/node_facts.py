"""What the kubelet of an emulated machine says of its node, and where the machine's paths are on this disk."""

from __future__ import annotations

from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from meshlab.emulate.kubernetes.node.kubelet import NodeFacts
from meshlab.emulate.talos.node_apply import CONTROL_PLANE, NodeSpec
from meshlab.live.talos.settings import KUBERNETES_VERSION
from meshlab.model.kept_back import kept_back

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host


def node_facts(machine: Host, cores: int) -> NodeFacts:
    """Gives the node as its kubelet registers it; what the configuration says of it comes by `NodeApply`.

    A control plane has its taint from the beginning, so that nothing is put there meanwhile (Talos,
    ``kubelet_spec.go``). What the system's own pods would ask for is not for pods either: they do not run here.
    """
    config = machine.config
    assert config is not None
    hardware = machine.hardware
    labels = {"node.kubernetes.io/instance-type": hardware.instance_type} if hardware.instance_type else {}
    kept_free = CONTROL_PLANE in NodeSpec.of(config).taints and config.is_control_plane
    registered = config.at("machine.kubelet.extraConfig.registerWithTaints") or []
    taints = [(f"{one['key']}={one.get('value', '')}".removesuffix("="), one["effect"]) for one in registered]
    own_cores, own_memory = kept_back(config.is_control_plane)
    disk = max((disk.size for disk in hardware.disks), default=100 * 10**9)
    return NodeFacts(
        machine.hostname,
        hardware.address,
        labels=labels,
        taints=(*taints, *([(CONTROL_PLANE, "NoSchedule")] if kept_free else [])),
        capacity={
            "cpu": str(cores),
            "memory": f"{hardware.memory_bytes // 1024}Ki",
            "ephemeral-storage": f"{disk // 1024}Ki",
            "pods": "110",
        },
        allocatable={
            "cpu": f"{round(1000 * (cores - own_cores))}m",
            "memory": f"{(hardware.memory_bytes - own_memory) // 1024:.0f}Ki",
        },
        provider_id=hardware.provider_id,
        boot_id=machine.boot_id,
        kubelet_version=config.kubernetes_version or KUBERNETES_VERSION,
        os_image=f"Talos ({machine.talos_version})",
    )


def folder_of(machine: Host, path: str) -> Path:
    """Gives the directory on this disk for a path of the machine: user volumes, ``/var``, else below EPHEMERAL.

    Raises
    ------
    ValueError
        The path has ``..`` in it: a machine's disk is not left.
    """
    parts = PurePosixPath(path).parts
    if ".." in parts:
        raise ValueError(f"{path} must not contain '..'")
    if parts[:3] == ("/", "var", "mnt") and len(parts) > 3:
        return machine.disk.user_volume(parts[3]).joinpath(*parts[4:])
    rest = parts[2:] if parts[:2] == ("/", "var") else parts[1:]
    return machine.disk.ephemeral.joinpath(*rest)
