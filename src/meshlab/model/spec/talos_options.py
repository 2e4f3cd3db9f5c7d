"""The Talos options that a spec sets for the cluster, a group or a machine: patches, installer image and extensions.

A patch is an `InlinePatch`, or the name of a file relative to the spec. Files are read only by a plan or a review.
"""

import copy
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any

from meshlab.base.folders import stage_folder
from meshlab.model.components import Machine, MachineGroup
from meshlab.model.spec.inline_patch import PRIVATE_HEADER, InlinePatch, iter_patch_owners
from meshlab.model.topology import Topology

PRIVATE_FOLDER = "private-patches"
UNSAVED_PATCH = f"{PRIVATE_FOLDER}/not-saved.yaml"

Scope = Topology | MachineGroup | Machine


@dataclass(frozen=True)
class TalosOptions:
    """The options that are in effect for one machine. `installer_image` is empty if the spec sets none."""

    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()


def list_scopes(topology: Topology, machine: Machine) -> tuple[Scope, ...]:
    """Return the cluster, the machine's groups in spec order, and the machine."""
    groups = (group for group in topology.get_components(MachineGroup) if machine.name in group.machines)
    return (topology, *groups, machine)


def resolve_talos_options(topology: Topology, machine: Machine) -> TalosOptions:
    """Return a machine's options. Patches and extensions accumulate, and the most specific installer image wins.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> cluster = replace(reference(), extensions=("siderolabs/iscsi-tools",))
    >>> resolve_talos_options(cluster, cluster.machine("worker-1")).extensions
    ('siderolabs/iscsi-tools',)
    """
    scopes = list_scopes(topology, machine)
    extensions = (
        *list_cluster_extensions(topology),
        *(name for scope in scopes for name in scope.extensions),
    )
    images = [scope.installer_image for scope in scopes if scope.installer_image]
    return TalosOptions(
        patches=tuple(patch for scope in scopes for patch in scope.patches),
        installer_image=images[-1] if images else "",
        extensions=tuple(dict.fromkeys(extensions)),
    )


def list_cluster_extensions(topology: Topology) -> tuple[str, ...]:
    """Return the extensions of all machines: those of the top level and those of `orchestrator`."""
    omni_extensions = topology.orchestrator.extensions if topology.orchestrator else ()
    return tuple(dict.fromkeys((*omni_extensions, *topology.extensions)))


def without_patches(topology: Topology) -> Topology:
    """Return a copy that is safe to store or display: inline patches can contain secrets."""
    return map_patches(topology, lambda patches: ())


def with_relative_patch_paths(topology: Topology, folder: Path) -> Topology:
    """Return a copy whose patch files are named relative to `folder`. An import finds them by absolute paths."""

    def relocate(patch: str) -> str:
        if isinstance(patch, InlinePatch):
            return patch
        return os.path.relpath(Path(topology.origin).parent / Path(patch).expanduser(), folder)

    return map_patches(topology, lambda patches: tuple(map(relocate, patches)))


def without_private_patches(topology: Topology) -> Topology:
    """Return a copy with `UNSAVED_PATCH` in place of each imported patch that may contain secrets."""
    return _replace_private_patches(topology, lambda text: UNSAVED_PATCH)


def save_private_patches(topology: Topology, folder: Path) -> Topology:
    """Write the imported patches that may contain secrets below `folder`, and return a copy that names the files.

    Only the owner can read them, Git ignores them, and no existing file is replaced.
    """
    private_folder = folder / PRIVATE_FOLDER

    def save(text: str) -> str:
        with stage_folder(private_folder, private=True) as stage:
            if not (private_folder / ".gitignore").exists():
                stage.write(".gitignore", "*\n")
            files = (private_folder / f"patch-{number}.yaml" for number in count(1))
            file = next(file for file in files if not file.exists() or file.read_bytes() == text.encode())
            stage.write(file.name, text, private=True)
            stage.commit()
        return f"{PRIVATE_FOLDER}/{file.name}"

    return _replace_private_patches(topology, save)


def _replace_private_patches(topology: Topology, name_file: Callable[[str], str]) -> Topology:
    def convert(patch: str) -> str:
        if isinstance(patch, InlinePatch) and patch.text.startswith(PRIVATE_HEADER):
            return name_file(patch.text)
        return patch

    return map_patches(topology, lambda patches: tuple(map(convert, patches)))


def map_patches(topology: Topology, convert: Callable[[tuple[str, ...]], tuple[str, ...]]) -> Topology:
    """Return a copy in which `convert` has replaced the patches of the cluster, and of each group and machine."""
    components = tuple(
        replace(component, patches=convert(component.patches))
        if isinstance(component, Machine | MachineGroup) and component.patches
        else component
        for component in topology.components
    )
    return replace(topology, components=components, patches=convert(topology.patches))


def relocate_patch_paths(spec: dict[str, Any], origin: str, folder: Path) -> dict[str, Any]:
    """Return the data of a spec with its patch file names relative to the folder in which it will be saved."""

    def relocate(patch: str) -> str:
        is_inline = "\n" in patch
        if is_inline or patch.startswith(("/", "~")):
            return patch
        return os.path.relpath(Path(origin).parent / patch, folder)

    relocated = copy.deepcopy(spec)
    for owner in iter_patch_owners(relocated):
        owner["patches"] = [relocate(patch) for patch in owner["patches"]]
    return relocated
