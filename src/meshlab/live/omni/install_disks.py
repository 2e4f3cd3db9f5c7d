"""Install disk selection: a config patch up to Omni 1.10, a ``MachineInstallDiskConfig`` from 1.11.

Source: siderolabs/omni commit 80c4a455. Without a selection, Omni chooses the disk to wipe.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.omni.template import DesiredResource

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource


def uses_resources(client: OmniClient) -> bool:
    """Return whether this Omni takes the install disk as a resource."""
    return bool(
        client.get(types.SYS_VERSION, "current").spec.backend_api_version >= types.INSTALL_DISK_API_VERSION
    )


def get_patch_machine(patch: DesiredResource | Resource) -> str:
    """Return the UUID of the machine that a patch is for, or an empty string if it is for several."""
    return patch.labels.get(types.LABEL_MACHINE) or patch.labels.get(types.LABEL_OWN_MACHINE, "")


def get_disk_selection(item: DesiredResource | Resource) -> str:
    """Return the install disk or disk selector that a resource sets, or an empty string."""
    if isinstance(item.spec, types.INSTALL_DISK.spec_class):
        return str(item.spec.disk_selector or item.spec.disk)
    install = _get_install_section(yaml_text.load_all(getattr(item.spec, "data", "")))
    return str(install.get("diskSelector") or install.get("disk") or "")


def get_user_volumes(item: DesiredResource | Resource) -> list[object]:
    """Return the ``UserVolumeConfig`` documents of a config patch."""
    documents = yaml_text.load_all(getattr(item.spec, "data", ""))
    return [
        document
        for document in documents
        if isinstance(document, dict) and document.get("kind") == "UserVolumeConfig"
    ]


def extract_disk_resources(desired_resources: Iterable[DesiredResource]) -> Iterator[DesiredResource]:
    """Move the install disk out of each machine's patch into a resource, as omnictl 1.11 writes it."""
    for item in desired_resources:
        documents = yaml_text.load_all(item.spec.data) if item.kind is types.CONFIG_PATCH else []
        disk = _get_install_section(documents).pop("disk", "")
        if not (disk and get_patch_machine(item)):
            yield item
            continue
        is_system_patch = types.LABEL_SYSTEM_PATCH in item.labels
        annotations = {types.ANNOTATION_MANAGED_BY_TEMPLATE: ""} if is_system_patch else {}
        spec = types.INSTALL_DISK.spec_class(disk=disk)
        yield DesiredResource(types.INSTALL_DISK, get_patch_machine(item), spec, annotations=annotations)
        if not is_system_patch:
            if not _get_install_section(documents):
                del _get_machine_section(documents)["install"]
            yield replace(item, spec=types.CONFIG_PATCH.spec_class(data=yaml_text.dump_all(documents)))


def release(client: OmniClient, machine: str) -> None:
    """End the template's ownership of a selection. Like omnictl, keep the selection: it belongs to the machine."""
    existing = client.find(types.INSTALL_DISK, machine) if uses_resources(client) else None
    if existing is not None and types.ANNOTATION_MANAGED_BY_TEMPLATE in existing.annotations:
        annotations = {
            key: value
            for key, value in existing.annotations.items()
            if key != types.ANNOTATION_MANAGED_BY_TEMPLATE
        }
        client.update(existing, existing.spec, annotations=annotations)


def _get_machine_section(documents: list[Any]) -> dict[str, Any]:
    return next(
        (
            document["machine"]
            for document in documents
            if isinstance(document, dict) and document.get("machine")
        ),
        {},
    )


def _get_install_section(documents: list[Any]) -> dict[str, Any]:
    return _get_machine_section(documents).get("install") or {}
